//! The budget lane of each node: how current its replica is, and which answers it gives.

use std::collections::BTreeSet;
use std::time::Duration;

use clicktally_budget::{
    BudgetDecision, BudgetFacts, BudgetRules, BudgetVerdict, CLOCK_DIFFERENCE_MAX, RECENT_MINUTES,
};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::{CampaignId, NodeId};

use super::event::{Event, IndexFor, Life, NodeEvent};
use super::world::World;
use clicktally_chaos::checks::ct5_budget::{self, Answer, SeenSpend};
use clicktally_chaos::checks::ct6_fail_closed::{self, Allowed, AnswerSight};

const FRESHEN_EVERY_MS: u64 = 500;
const ASK_EVERY_MS: u64 = 900;
/// What drift may add, and a tick.
const SLACK_MS: u64 = 100;

/// An answer, and the node's wall clock when it gave it.
pub(super) struct Answered {
    pub(super) verdict: BudgetVerdict,
    pub(super) wall_ms: UnixMillis,
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl World {
    pub(super) fn freshen(&mut self, life: Life) {
        self.agenda.after(FRESHEN_EVERY_MS, Event::To(life, NodeEvent::Freshen));
        let asked_at_ms = millis(self.nodes[&life.node].clock.monotonic(self.now_ms()));
        self.ask_index(life, IndexFor::Freshness { asked_at_ms });
    }

    pub(super) fn proven_fresh(&mut self, life: Life, asked_at_ms: u64, committed: u64) {
        let node = self.nodes.get_mut(&life.node).expect("a living node");
        if node.memory.fresh.is_none_or(|(known_ms, _)| known_ms < asked_at_ms) {
            node.memory.fresh = Some((asked_at_ms, committed));
        }
    }

    /// How long the oldest uncounted click has been waiting in a partition that lost nothing, or for the mirror.
    fn uncounted_for_ms(&self) -> u64 {
        let now_ms = self.log_ms();
        let waiting = self.consensus.state.shards().iter().filter_map(|(&shard, entry)| {
            let next = usize::try_from(entry.committed_offset).ok()?;
            let is_whole = !self.log.is_lost(shard);
            self.log.held(shard).get(next).filter(|_| is_whole).map(|record| now_ms - record.arrival_ms)
        });
        waiting.chain(self.region.waiting_ms().map(|accepted_ms| now_ms - accepted_ms)).max().unwrap_or(0)
    }

    pub(super) fn ask_budget(&mut self, life: Life) {
        self.agenda.after(ASK_EVERY_MS, Event::To(life, NodeEvent::AskBudget));
        let campaign_id = 1 + self.budget.below(4);
        self.answer_budget(life, campaign_id);
    }

    /// What a node says about a campaign; `None` if it knows none. Checks the answer.
    pub(super) fn answer_budget(&mut self, life: Life, campaign_id: CampaignId) -> Option<Answered> {
        let (now_ms, log_ms) = (self.now_ms(), self.log_ms());
        let spooled_for_ms = self.spooled_since_ms.map_or(0, |since_ms| now_ms - since_ms);
        let voters: BTreeSet<NodeId> = self.nodes.keys().copied().collect();
        let node = self.nodes.get_mut(&life.node).expect("a living node");
        node.ask_log_time(now_ms, log_ms);
        let log_now_ms = node.log_reached(now_ms);
        let (now, wall_ms) = (node.clock.monotonic(now_ms), node.clock.wall_ms(now_ms));
        let difference_ms = node.memory.log_time.map_or(0, |known| known.difference_ms(now, wall_ms));
        let monotonic_ms = millis(node.clock.monotonic(now_ms));
        let (state, applied) = (&node.memory.replica.state, node.memory.replica.applied);
        let campaign = state.campaign(campaign_id)?;
        let staleness = node.memory.fresh.map(|(at_ms, _)| Duration::from_millis(monotonic_ms - at_ms));
        let complete_to_ms = state.complete_to_everywhere_ms();
        let (velocity, seen) = node.memory.velocities.entry(campaign_id).or_default();
        let recent = state.windows().values().rev().take(RECENT_MINUTES);
        velocity.look_back(recent.map(|window| window.spend_of_campaign(campaign_id)));
        let unwritten_for = Duration::from_millis(spooled_for_ms);
        let charged_micros = campaign.spend_micros + state.given_back(campaign_id).micros;
        velocity.observe(complete_to_ms, unwritten_for, charged_micros);
        let velocity_micros = velocity.rate().micros_per_second;
        // Nothing is complete after a topic is adopted. Budgets pause then, and forget their samples.
        if complete_to_ms == 0 {
            *seen = SeenSpend::default();
        }
        let seen_to_ms = complete_to_ms.saturating_sub(spooled_for_ms);
        self.watch.found(seen.check_rate(campaign_id, seen_to_ms, charged_micros, velocity_micros));
        let rules = BudgetRules::default();
        let at_ms = log_now_ms.map_or(wall_ms, |reached| reached.0);
        let delivery = state.delivery_facts(campaign, at_ms, state.complete_to_ms());
        let verdict = rules.decide(&BudgetFacts {
            budget_micros: campaign.terms.budget_micros,
            cost_per_click_micros: campaign.terms.cost_per_click_micros,
            spend_micros: state.spent_micros(campaign),
            leased_micros: state.leased_micros(campaign_id),
            tolerance_micros: campaign.terms.tolerance_micros,
            delivery,
            staleness,
            hears_majority: node.memory.heartbeats.view(now).hears_majority(&voters, rules.cut_off_max),
            complete_to_ms,
            unwritten_for,
            log_now_ms,
            clock_difference_ms: difference_ms.unsigned_abs(),
            velocity_micros,
            now_ms: wall_ms,
        });
        let answered = Answered { verdict, wall_ms };
        let staleness_ms = staleness.map(millis);
        let answer = Answer {
            campaign: campaign_id,
            answered_at_ms: wall_ms,
            expires_at_ms: verdict.expires_at_ms,
            budget_micros: campaign.terms.budget_micros,
            cost_per_click_micros: campaign.terms.cost_per_click_micros,
            tolerance_micros: campaign.terms.tolerance_micros,
            spend_micros: state.spent_micros(campaign),
            daily_budget_micros: delivery.daily_budget_micros,
            left_today_micros: delivery.left_today_micros,
            leased_micros: state.leased_micros(campaign_id),
            velocity_micros_per_s: velocity_micros,
            blind_ms: log_ms.saturating_sub(complete_to_ms).max(staleness_ms.unwrap_or(u64::MAX / 2)),
        };
        if verdict.decision == BudgetDecision::Pause {
            if verdict.reason == "dollars_at_risk" {
                // The node's idea of the log's time may drift ahead of the truth.
                let blind_ms = answer.blind_ms.max(spooled_for_ms).max(at_ms.saturating_sub(complete_to_ms));
                self.watch.found(ct5_budget::check_pause(&Answer { blind_ms, ..answer }));
            }
            return Some(answered);
        }
        let committed_then = node.memory.fresh.map_or(u64::MAX, |(_, committed)| committed);
        let others = node.memory.heard_at_ms.iter().filter(|(other, _)| **other != life.node);
        let heard_ago_ms: Vec<u64> = others.map(|(_, at_ms)| now_ms - at_ms).collect();
        let uncounted_for_ms = self.uncounted_for_ms().max(spooled_for_ms);
        let clock_off_ms = wall_ms.abs_diff(log_ms);
        let sight =
            AnswerSight { node: life.node, staleness_ms, committed_then, applied, uncounted_for_ms, clock_off_ms };
        let allowed = Allowed {
            staleness_ms: millis(rules.staleness_max),
            uncounted_ms: millis(rules.counting_lag_max + rules.staleness_max) + SLACK_MS,
            clock_off_ms: millis(CLOCK_DIFFERENCE_MAX) + SLACK_MS,
        };
        self.watch.positive_answers += 1;
        self.watch.found(ct5_budget::check_answer(&answer));
        self.watch.found(ct6_fail_closed::check(&sight, &allowed));
        self.watch.found(ct6_fail_closed::check_cut_off(&sight, &heard_ago_ms, voters.len()));
        Some(answered)
    }
}
