//! One campaign's budget, for as long as ad servers ask about it.
//!
//! This actor has no mailbox: it owns its state, and `BudgetDesk` locks it for one check at a time. A mailbox would
//! cost each campaign some kilobytes and each check a thread switch (docs/decisions/042-budget-checks.md).

use std::sync::Arc;
use std::time::Duration;

use clicktally_budget::{
    BudgetAnswer, BudgetFacts, BudgetRules, DeliveryFacts, LastDecision, LastDecisions, RiskInputs, SpendVelocity,
};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::log_time::LogMillis;
use clicktally_proto::money::{Currency, Micros, Money};
use clicktally_state::group_state::GroupState;
use clicktally_state::windows::Window;

/// An actor that gets no check for this long is evicted; the next check creates a new one.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// How often the spend of the recent minutes is read again: once for each new minute.
const LOOK_BACK_EVERY: Duration = Duration::from_secs(60);
/// How long an answer is reused, with its original expiry, unless the replica has applied an entry since. Ad servers
/// cache answers for longer than that.
const ANSWERED_AGAIN: Duration = Duration::from_millis(100);
/// Cap on the displayed money at risk, above what any campaign can lose. An unknown blind time would otherwise show as
/// an infinite amount.
const AT_RISK_SHOWN_MAX: Micros = 1_000_000_000_000;

/// The facts that all campaigns of a group share while one request is answered.
///
/// They are read before the campaigns. So the campaigns' data is at least as fresh as these facts report, and the
/// answers expire too early rather than too late.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Moment {
    pub(super) staleness: Option<Duration>,
    pub(super) hears_majority: bool,
    /// The index of the last log entry that the replica has applied.
    pub(super) applied: u64,
    /// The spend has every click that any region accepted before this time.
    pub(super) complete_to_ms: UnixMillis,
    /// The spend has every click that reached this cluster's own Kafka before this time. Pacing follows this time.
    pub(super) counted_to_ms: UnixMillis,
    pub(super) unwritten_for: Duration,
    pub(super) log_now_ms: Option<LogMillis>,
    pub(super) clock_difference_ms: u64,
    pub(super) now_ms: UnixMillis,
    /// Monotonic time.
    pub(super) now: Duration,
}

/// What a replica knows of one campaign.
#[derive(Debug, Clone, Copy)]
pub(super) struct Known {
    currency: Currency,
    budget_micros: Micros,
    cost_per_click_micros: Micros,
    tolerance_micros: Micros,
    /// What counts against the budget.
    spent_micros: Micros,
    /// Everything that the stream has ever charged, from which the spend rate is measured. Credits and free clicks must
    /// not lower that rate, and late bills must not raise it.
    charged_micros: Micros,
    leased_micros: Micros,
    delivery: DeliveryFacts,
}

impl Known {
    /// A dummy campaign with unspent budget, which only a cluster-wide reason can pause.
    pub(super) fn unspent() -> Known {
        Known {
            currency: Currency::USD,
            budget_micros: 1_000_000,
            cost_per_click_micros: 1,
            tolerance_micros: 0,
            spent_micros: 0,
            charged_micros: 0,
            leased_micros: 0,
            delivery: DeliveryFacts::default(),
        }
    }

    pub(super) fn of(state: &GroupState, campaign_id: CampaignId, moment: &Moment) -> Option<Known> {
        let campaign = state.campaign(campaign_id)?;
        // The wall clock is a harmless fallback: without Kafka's time, every answer is *pause* anyway.
        let at_ms = moment.log_now_ms.map_or(moment.now_ms, |reached| reached.0);
        Some(Known {
            currency: campaign.terms.currency,
            budget_micros: campaign.terms.budget_micros,
            cost_per_click_micros: campaign.terms.cost_per_click_micros,
            tolerance_micros: campaign.terms.tolerance_micros,
            spent_micros: state.spent_micros(campaign),
            charged_micros: campaign.spend_micros.saturating_add(state.given_back(campaign_id).micros),
            leased_micros: state.leased_micros(campaign_id),
            delivery: state.delivery_facts(campaign, at_ms, moment.counted_to_ms),
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct BudgetActor {
    velocity: SpendVelocity,
    looked_back_at: Option<Duration>,
    last: Option<Answered>,
    decisions: LastDecisions,
}

#[derive(Debug)]
struct Answered {
    answer: BudgetAnswer,
    /// Index of the last entry that the replica had applied when it answered.
    applied: u64,
    at: Duration,
}

impl BudgetActor {
    pub(super) fn must_look_back(&self, now: Duration) -> bool {
        self.looked_back_at.is_none_or(|at| now.saturating_sub(at) >= LOOK_BACK_EVERY)
    }

    /// Learns what the campaign spent in the recent minutes.
    pub(super) fn look_back<'a>(
        &mut self,
        campaign_id: CampaignId,
        recent: impl Iterator<Item = &'a Arc<Window>>,
        now: Duration,
    ) {
        self.looked_back_at = Some(now);
        self.velocity.look_back(recent.map(|window| window.spend_of_campaign(campaign_id)));
    }

    /// The last answer, if it is recent and the replica has applied nothing since.
    pub(super) fn answer_again(&self, moment: &Moment) -> Option<BudgetAnswer> {
        let is_as_good =
            |last: &&Answered| last.applied == moment.applied && moment.now.saturating_sub(last.at) < ANSWERED_AGAIN;
        self.last.as_ref().filter(is_as_good).map(|last| last.answer.clone())
    }

    pub(super) fn answer(
        &mut self,
        campaign_id: CampaignId,
        known: &Known,
        moment: &Moment,
        rules: &BudgetRules,
    ) -> BudgetAnswer {
        self.velocity.observe(moment.complete_to_ms, moment.unwritten_for, known.charged_micros);
        let rate = self.velocity.rate();
        let verdict = rules.decide(&BudgetFacts {
            budget_micros: known.budget_micros,
            cost_per_click_micros: known.cost_per_click_micros,
            spend_micros: known.spent_micros,
            leased_micros: known.leased_micros,
            tolerance_micros: known.tolerance_micros,
            delivery: known.delivery,
            staleness: moment.staleness,
            hears_majority: moment.hears_majority,
            complete_to_ms: moment.complete_to_ms,
            unwritten_for: moment.unwritten_for,
            log_now_ms: moment.log_now_ms,
            clock_difference_ms: moment.clock_difference_ms,
            velocity_micros: rate.micros_per_second,
            now_ms: moment.now_ms,
        });
        let money = |amount_micros| Some(Money { amount_micros, currency: known.currency });
        let at_risk_micros = verdict.at_risk_micros.saturating_add(known.leased_micros).min(AT_RISK_SHOWN_MAX);
        let answer = BudgetAnswer {
            campaign_id,
            decision: verdict.decision,
            remaining: money(verdict.remaining_micros),
            at_risk: money(at_risk_micros),
            risk_inputs: RiskInputs {
                withheld_ppm: DeliveryFacts::default().serve_ppm.saturating_sub(known.delivery.serve_ppm),
                velocity_micros: verdict.velocity_micros,
                velocity_error_micros: rate.error_micros(known.cost_per_click_micros),
                blind_ms: u32::try_from(verdict.blind.as_millis()).ok(),
                leased_micros: known.leased_micros,
                cost_per_click_micros: known.cost_per_click_micros,
            },
            as_of_ms: moment.complete_to_ms,
            staleness: moment.staleness,
            expires_at_ms: verdict.expires_at_ms,
            grace: verdict.grace,
            reason: verdict.reason,
        };
        self.decisions.note(&answer, moment.now_ms);
        self.last = Some(Answered { answer: answer.clone(), applied: moment.applied, at: moment.now });
        answer
    }

    pub(super) fn is_idle(&self, now: Duration) -> bool {
        self.last.as_ref().is_none_or(|last| now.saturating_sub(last.at) > IDLE_MAX)
    }

    pub(super) fn decisions(&self) -> impl Iterator<Item = LastDecision> + '_ {
        self.decisions.newest_first()
    }

    /// The money at risk in the last answer.
    pub(super) fn at_risk(&self) -> Option<Money> {
        self.last.as_ref().and_then(|last| last.answer.at_risk)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::budget_desk::AWAKE_MAX;

    #[test]
    fn a_million_campaigns_are_awake_in_less_than_a_gigabyte() {
        let mut actor = BudgetActor::default();
        let known = Known {
            currency: Currency::USD,
            budget_micros: 1_000_000,
            cost_per_click_micros: 10,
            tolerance_micros: 0,
            spent_micros: 0,
            charged_micros: 0,
            leased_micros: 0,
            delivery: DeliveryFacts::default(),
        };
        for second in 0..1_000 {
            let moment = Moment { complete_to_ms: second * 1_000, ..Moment::default() };
            actor.answer(1, &known, &moment, &BudgetRules::default());
        }
        // A hash table has up to two places for each entry.
        let bytes = 2 * size_of::<(CampaignId, BudgetActor)>() + actor.velocity.heap_bytes();
        assert!(bytes * AWAKE_MAX < 1 << 30, "{bytes} bytes a campaign");
    }
}
