//! An ad server. It shows ads by the answers that it keeps, and now and then reaches no node.

use std::collections::BTreeMap;

use clicktally_budget::compact::CompactAnswer;
use clicktally_budget::{BudgetAnswer, BudgetDecision, KeptAnswer, RiskInputs};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::{CampaignId, NodeId};

use super::budget_work::Answered;
use super::node_clock::NodeClock;
use super::world::World;
use crate::random::Stream;
use clicktally_chaos::checks::ct6_fail_closed::{self, Heard, Shown};

/// A slow clock keeps answers longer than it should.
const DRIFT_PPM: i64 = -900;

/// An answer of a node, and when the node gave it (milliseconds since the start of the run).
#[derive(Debug, Clone, Copy)]
struct Kept {
    answer: KeptAnswer,
    given_at_ms: u64,
}

#[derive(Debug)]
pub(super) struct AdServer {
    clock: NodeClock,
    kept: BTreeMap<CampaignId, Kept>,
    cut_off_until_ms: u64,
}

impl AdServer {
    pub(super) fn new() -> AdServer {
        AdServer { clock: NodeClock::new(DRIFT_PPM, 0), kept: BTreeMap::new(), cut_off_until_ms: 0 }
    }
}

/// A page has room for an ad of some campaign. If a node is asked, it answers now: the question was sent before, and
/// the answer arrives later.
pub(super) fn show_an_ad(world: &mut World, random: &mut Stream) {
    let campaign_id = random.between(1, 4);
    let now_ms = world.now_ms();
    let (asked_ms, answered_ms) = (now_ms - random.between(1, 50), now_ms + random.between(1, 50));
    let cut_off_ms = if random.permille(100) { random.between(1_000, 30_000) } else { 0 };
    let node = random.pick(&world.running()).copied();
    let ad_server = &mut world.ad_server;
    ad_server.cut_off_until_ms = ad_server.cut_off_until_ms.max(now_ms + cut_off_ms);
    let is_cut_off = ad_server.cut_off_until_ms > now_ms;
    let clock = ad_server.clock.clone();
    let last = ad_server.kept.get(&campaign_id).map(|kept| kept.answer);
    let (decision, shown_ms) = match last.and_then(|last| last.holds_at(clock.monotonic(asked_ms))) {
        Some(decision) => (decision, asked_ms),
        None => {
            let is_late = is_broken("answer-ages-from-arrival");
            let asked_at = clock.monotonic(if is_late { answered_ms } else { asked_ms });
            let fresh = node.filter(|_| !is_cut_off).and_then(|node| world.ask_node(node, campaign_id));
            let fresh = fresh.and_then(|answer| answer.kept(1, asked_at)?.pop());
            if let Some(answer) = fresh {
                world.ad_server.kept.insert(campaign_id, Kept { answer, given_at_ms: now_ms });
            }
            (KeptAnswer::decide(last, fresh, clock.monotonic(answered_ms)), answered_ms)
        }
    };
    world.judge_ad_server(campaign_id, decision, shown_ms);
}

impl World {
    /// The answer as it travels.
    fn ask_node(&mut self, node: NodeId, campaign_id: CampaignId) -> Option<CompactAnswer> {
        let Answered { verdict, wall_ms } = self.answer_budget(self.nodes[&node].life(), campaign_id)?;
        let answer = BudgetAnswer {
            campaign_id,
            decision: verdict.decision,
            remaining: None,
            at_risk: None,
            risk_inputs: RiskInputs::default(),
            as_of_ms: 0,
            staleness: None,
            expires_at_ms: verdict.expires_at_ms,
            grace: verdict.grace,
            reason: verdict.reason,
        };
        Some(CompactAnswer::of(&[answer], wall_ms))
    }

    fn judge_ad_server(&mut self, campaign: CampaignId, decision: BudgetDecision, shown_ms: u64) {
        let heard = self.ad_server.kept.get(&campaign).map(|Kept { answer, given_at_ms }| {
            let age_ms = shown_ms.saturating_sub(*given_at_ms);
            Heard {
                serve_permille: answer.decision.serve_permille(),
                // What the clock is slow by, and a tick.
                age_ms: age_ms.saturating_sub(age_ms / 1_000 + 1),
                valid_for_ms: answer.valid_for.as_millis(),
                grace_ms: answer.grace.as_millis(),
            }
        });
        let shown = Shown { campaign, serve_permille: decision.serve_permille(), heard };
        self.watch.found(ct6_fail_closed::check_ad_server(&shown));
    }
}
