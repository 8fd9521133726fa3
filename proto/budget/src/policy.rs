//! Decides whether a campaign may be served. `BudgetFacts` and the time go in, a decision comes out; no I/O.
//!
//! The money that may be spent unseen is `velocity × blind time`. The blind time begins with the newest click known
//! to be counted and ends when the answer expires. There are three cases:
//!
//! 1. The money at risk fits into what remains: serve.
//! 2. It fits into what remains plus the advertiser's published tolerance: serve a part.
//! 3. It exceeds both, or a fact is missing: pause.
//!
//! A campaign that has spent nothing lately is not without risk. A burst of clicks shows in no count before its first
//! second is over, and the replica may be some seconds behind. So the money at risk is never less than
//!
//! * one click at its price, because a positive answer invites one, and
//! * what the campaign would spend in the blind time if its budget were for one hour. That is the total budget, or the
//!   daily budget if that is smaller.
//!
//! The second bound derives from the budget, because an advertiser who chooses a larger budget expects faster bursts.
//! It costs little. In two seconds of blind time it withholds the last 0.06 % of a budget from a quiet campaign. A
//! faster burst shows in the measured velocity within seconds. Any overdelivery until then is given away, never billed.

use std::time::Duration;

use clicktally_proto::delivery::Closed;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::log_time::LogMillis;
use clicktally_proto::money::{Micros, smaller_budget};

use crate::answer::BudgetDecision;

/// Maximum skew between a node's wall clock and Kafka's. Beyond it the node gives no positive answer, because the
/// expiry time would be wrong by the same amount.
pub const CLOCK_DIFFERENCE_MAX: Duration = Duration::from_secs(5);

/// Assumed worst burst: at any moment a campaign may start to spend at the rate that exhausts its budget in this time.
const FASTEST_FLIGHT_S: Micros = 60 * 60;

const ALL_PPM: u32 = 1_000_000;

/// Cap on the grace period: an ad server that reaches no node stops serving after this time, whatever the tolerance.
pub const GRACE_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BudgetRules {
    /// A replica whose last proof of being current is older than this gives no positive answer.
    pub staleness_max: Duration,
    /// Stricter staleness limit for a node that has not heard from a majority of its group for this long. Such a node
    /// is partitioned, so waiting for an election would not help.
    pub cut_off_max: Duration,
    /// Maximum lag of counting behind Kafka's clock. Beyond it every answer is *pause*.
    pub counting_lag_max: Duration,
    /// How long an answer is valid; at most one second.
    pub answer_life: Duration,
}

impl Default for BudgetRules {
    fn default() -> Self {
        BudgetRules {
            staleness_max: Duration::from_secs(2),
            // A node reuses an answer for up to 100 ms, so a partitioned node pauses within one second in total.
            cut_off_max: Duration::from_millis(900),
            counting_lag_max: Duration::from_secs(10),
            answer_life: Duration::from_secs(1),
        }
    }
}

/// What a campaign's delivery settings allow at the moment of the answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeliveryFacts {
    /// Why the campaign may not be served now, or when the answer expires. `None` if it may be served.
    pub closed: Option<Closed>,
    /// The campaign's flight or schedule may close within the longest grace period, so the answer gets no grace.
    pub closes_soon: bool,
    pub daily_budget_micros: Option<Micros>,
    /// Remaining daily budget, before leases are subtracted. `None` if there is no daily budget.
    pub left_today_micros: Option<Micros>,
    /// How many of a million impressions pacing allows.
    pub serve_ppm: u32,
}

impl Default for DeliveryFacts {
    /// The facts of a campaign without delivery settings, which may always be served.
    fn default() -> Self {
        DeliveryFacts {
            closed: None,
            closes_soon: false,
            daily_budget_micros: None,
            left_today_micros: None,
            serve_ppm: ALL_PPM,
        }
    }
}

/// What is known about a campaign at the moment of the answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BudgetFacts {
    pub budget_micros: Micros,
    pub cost_per_click_micros: Micros,
    pub spend_micros: Micros,
    /// The part of the budget that ad servers have reserved by leases.
    pub leased_micros: Micros,
    pub tolerance_micros: Micros,
    pub delivery: DeliveryFacts,
    /// Age of the replica's proof that it is current; `None` if it was never proven.
    pub staleness: Option<Duration>,
    /// Whether a majority of the group's voters was heard within [`BudgetRules::cut_off_max`].
    pub hears_majority: bool,
    /// Ingest time before which every click is included in the spend.
    pub complete_to_ms: UnixMillis,
    /// How long the oldest click that is not yet written to Kafka has waited.
    pub unwritten_for: Duration,
    /// Lower bound of the current time on Kafka's clock; `None` if this node does not know it.
    pub log_now_ms: Option<LogMillis>,
    /// Lower bound of the skew between this node's wall clock and Kafka's.
    pub clock_difference_ms: u64,
    /// Spend per second in millionths, as last observed.
    pub velocity_micros: Micros,
    /// Wall time.
    pub now_ms: UnixMillis,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BudgetVerdict {
    pub decision: BudgetDecision,
    pub remaining_micros: Micros,
    /// Money at risk: spend that may be uncounted already, or may occur before the answer expires.
    pub at_risk_micros: Micros,
    /// Spend per second. Multiplied by `blind`, it gives the money at risk.
    pub velocity_micros: Micros,
    pub blind: Duration,
    pub expires_at_ms: UnixMillis,
    /// How long after expiry the answer still allows a reduced share, if no node can be reached.
    pub grace: Duration,
    pub reason: &'static str,
}

impl BudgetRules {
    /// Decides about one campaign. The function is total: extreme facts saturate towards *pause*.
    pub fn decide(&self, facts: &BudgetFacts) -> BudgetVerdict {
        let unspent_micros = facts.budget_micros.saturating_sub(facts.spend_micros);
        let left_today_micros = facts.delivery.left_today_micros.unwrap_or(Micros::MAX);
        let remaining_micros = unspent_micros.min(left_today_micros).saturating_sub(facts.leased_micros);
        // The lag compares two times of Kafka's clock. A wall clock that is behind would make any count seem fresh.
        let lag = match facts.log_now_ms {
            Some(LogMillis(log_now_ms)) => Duration::from_millis(log_now_ms.saturating_sub(facts.complete_to_ms)),
            None => Duration::MAX,
        };
        let lag = if is_broken("unwritten-ignored") { lag } else { lag.max(facts.unwritten_for) };
        let staleness = facts.staleness.unwrap_or(Duration::MAX);
        let staleness = if is_broken("staleness-ignored") { Duration::ZERO } else { staleness };
        let blind = lag.max(staleness).saturating_add(self.answer_life);
        let at_risk_micros = at_risk(facts, blind);
        let (decision, reason) = paced(self.judge(facts, lag, remaining_micros, at_risk_micros), facts);
        if decision.is_positive() {
            let bound = remaining_micros.saturating_add(facts.tolerance_micros.max(0));
            assert!(remaining_micros > 0, "a campaign with nothing left gets no positive answer");
            assert!(at_risk_micros <= bound, "a positive answer risks at most what remains and is tolerated");
        }
        let life = if is_broken("answer-outlives") { self.answer_life * 10 } else { self.answer_life };
        let life_ms = u64::try_from(life.as_millis()).unwrap_or(0);
        BudgetVerdict {
            decision,
            remaining_micros,
            at_risk_micros,
            velocity_micros: fastest_micros(facts),
            blind,
            expires_at_ms: facts.now_ms.saturating_add(life_ms),
            grace: if decision.is_positive() { grace(facts, blind) } else { Duration::ZERO },
            reason,
        }
    }

    fn judge(
        &self,
        facts: &BudgetFacts,
        lag: Duration,
        remaining: Micros,
        at_risk: Micros,
    ) -> (BudgetDecision, &'static str) {
        let pause = |reason| (BudgetDecision::Pause, reason);
        let is_cut_off = !facts.hears_majority && !is_broken("cut-off-ignored");
        let allowed = if is_cut_off { self.cut_off_max } else { self.staleness_max };
        let is_stale = facts.staleness.is_none_or(|staleness| staleness > allowed);
        if is_stale && !is_broken("staleness-ignored") {
            return pause("replica_stale");
        }
        let Some(LogMillis(log_now_ms)) = facts.log_now_ms else { return pause("log_time_unknown") };
        // If counts are complete to a time that Kafka's clock has not reached, the clocks of two brokers differ.
        let ahead_ms = facts.complete_to_ms.saturating_sub(log_now_ms).max(facts.clock_difference_ms);
        if Duration::from_millis(ahead_ms) > CLOCK_DIFFERENCE_MAX && !is_broken("clock-difference-ignored") {
            return pause("clocks_differ");
        }
        if lag > self.counting_lag_max {
            return pause("counting_behind");
        }
        if let Some(closed) = facts.delivery.closed {
            return pause(closed.as_str());
        }
        // Pause once a whole click no longer fits. Such a click is given away and does not lower the remainder, so the
        // tolerance would otherwise keep the campaign serving for ever.
        if remaining <= 0 || remaining.saturating_add(facts.leased_micros) < facts.cost_per_click_micros {
            let unspent_micros = facts.budget_micros.saturating_sub(facts.spend_micros);
            let is_over = unspent_micros <= facts.leased_micros || unspent_micros < facts.cost_per_click_micros;
            return pause(if is_over { "budget_spent" } else { "daily_budget_spent" });
        }
        if at_risk <= remaining {
            return (BudgetDecision::Serve, "within_budget");
        }
        if at_risk > remaining.saturating_add(facts.tolerance_micros) {
            return pause("dollars_at_risk");
        }
        let share = i128::from(remaining) * 1_000 / i128::from(at_risk);
        match u16::try_from(share) {
            Ok(serve_permille @ 1..) => {
                assert!(serve_permille < 1_000, "a throttle serves less than everything: more is at risk than remains");
                (BudgetDecision::Throttle { serve_permille }, "near_budget")
            }
            _ => pause("dollars_at_risk"),
        }
    }
}

/// Lowers the budget's decision to the share that pacing allows, if that share is smaller.
fn paced(judged: (BudgetDecision, &'static str), facts: &BudgetFacts) -> (BudgetDecision, &'static str) {
    let permille = paced_permille(facts.delivery.serve_ppm, facts.now_ms);
    let is_allowed = permille >= u32::from(judged.0.serve_permille());
    if is_allowed { judged } else { (BudgetDecision::of_permille(permille), "paced") }
}

/// Rounds a share from parts per million to permille. It rounds up in some seconds and down in others (dithering), so
/// that the average over time is exact.
fn paced_permille(serve_ppm: u32, now_ms: UnixMillis) -> u32 {
    // Multiplying by 703 permutes the seconds, so that the seconds that round up are spread evenly.
    let turn = u32::try_from(now_ms / 1_000 % 1_000 * 703 % 1_000).unwrap_or(0);
    (serve_ppm + turn) / 1_000
}

fn at_risk(facts: &BudgetFacts, blind: Duration) -> Micros {
    let spent = spent_in(fastest_micros(facts), blind);
    if is_broken("quiet-campaign-risks-nothing") { spent } else { spent.max(facts.cost_per_click_micros) }
}

/// Spend per second: the observed rate, or the rate of a burst that could start at any moment if that is higher.
fn fastest_micros(facts: &BudgetFacts) -> Micros {
    if is_broken("quiet-campaign-risks-nothing") {
        return facts.velocity_micros;
    }
    let daily_micros = facts.delivery.daily_budget_micros.filter(|_| !is_broken("day-risks-the-total"));
    let budget_micros = smaller_budget(facts.budget_micros, daily_micros);
    facts.velocity_micros.max(budget_micros.max(0) / FASTEST_FLIGHT_S + 1)
}

/// Returns the grace period: how long after `blind` the tolerance alone covers the uncounted spend and the leases.
fn grace(facts: &BudgetFacts, blind: Duration) -> Duration {
    let covered_micros = facts.tolerance_micros.saturating_sub(facts.leased_micros);
    if covered_micros < facts.cost_per_click_micros.max(1) || facts.delivery.closes_soon {
        return Duration::ZERO;
    }
    let covered_ms = covered_micros.saturating_mul(1_000) / fastest_micros(facts).max(1);
    let covered = Duration::from_millis(u64::try_from(covered_ms).unwrap_or(0));
    covered.saturating_sub(blind).min(GRACE_MAX)
}

/// Spend at this velocity during `time`, rounded up. An overflow saturates, which is safe: a larger amount at risk
/// leads to *pause*.
fn spent_in(velocity_micros: Micros, time: Duration) -> Micros {
    let velocity = u64::try_from(velocity_micros).unwrap_or(0);
    let spent = u64::try_from(time.as_millis()).ok().and_then(|time_ms| velocity.checked_mul(time_ms));
    spent.and_then(|spent| Micros::try_from(spent.div_ceil(1_000)).ok()).unwrap_or(Micros::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW_MS: u64 = 1_000_000;

    fn facts() -> BudgetFacts {
        BudgetFacts {
            budget_micros: 10_000_000,
            cost_per_click_micros: 100,
            spend_micros: 1_000_000,
            leased_micros: 0,
            tolerance_micros: 0,
            delivery: DeliveryFacts::default(),
            staleness: Some(Duration::from_millis(100)),
            hears_majority: true,
            complete_to_ms: NOW_MS - 1_000,
            unwritten_for: Duration::ZERO,
            log_now_ms: Some(LogMillis(NOW_MS)),
            clock_difference_ms: 0,
            velocity_micros: 10_000,
            now_ms: NOW_MS,
        }
    }

    fn reason(facts: BudgetFacts) -> &'static str {
        BudgetRules::default().decide(&facts).reason
    }

    #[test]
    fn a_fresh_replica_with_budget_left_serves_for_a_second() {
        let verdict = BudgetRules::default().decide(&facts());
        assert_eq!((verdict.decision, verdict.remaining_micros), (BudgetDecision::Serve, 9_000_000));
        // One second behind plus one second of life, at a hundredth of a unit per second.
        assert_eq!((verdict.at_risk_micros, verdict.expires_at_ms), (20_000, NOW_MS + 1_000));
    }

    #[test]
    fn a_missing_or_exceeded_fact_pauses() {
        assert_eq!(reason(BudgetFacts { staleness: None, ..facts() }), "replica_stale");
        assert_eq!(reason(BudgetFacts { staleness: Some(Duration::from_millis(2_001)), ..facts() }), "replica_stale");
        assert_eq!(reason(BudgetFacts { complete_to_ms: NOW_MS - 10_001, ..facts() }), "counting_behind");
        assert_eq!(reason(BudgetFacts { unwritten_for: Duration::from_secs(11), ..facts() }), "counting_behind");
        assert_eq!(reason(BudgetFacts { complete_to_ms: 0, ..facts() }), "counting_behind");
        assert_eq!(reason(BudgetFacts { log_now_ms: None, ..facts() }), "log_time_unknown");
        assert_eq!(reason(BudgetFacts { clock_difference_ms: 5_001, ..facts() }), "clocks_differ");
        assert_eq!(reason(BudgetFacts { complete_to_ms: NOW_MS + 5_001, ..facts() }), "clocks_differ");
        assert_eq!(reason(BudgetFacts { spend_micros: 10_000_000, ..facts() }), "budget_spent");
        assert_eq!(reason(BudgetFacts { budget_micros: 0, spend_micros: 0, ..facts() }), "budget_spent");
        assert_eq!(reason(BudgetFacts { leased_micros: 9_000_000, ..facts() }), "budget_spent");
    }

    #[test]
    fn an_election_pauses_nothing_and_a_node_that_is_cut_off_pauses_sooner() {
        let after = |ms, hears_majority| {
            reason(BudgetFacts { staleness: Some(Duration::from_millis(ms)), hears_majority, ..facts() })
        };
        assert_eq!([after(2_000, true), after(900, false)], ["within_budget"; 2]);
        assert_eq!(after(901, false), "replica_stale");
    }

    #[test]
    fn a_fast_spender_is_throttled_within_its_tolerance_and_paused_beyond() {
        let near = BudgetFacts { spend_micros: 9_000_000, velocity_micros: 1_000_000, ..facts() };
        assert_eq!(reason(near), "dollars_at_risk");
        let verdict = BudgetRules::default().decide(&BudgetFacts { tolerance_micros: 1_000_000, ..near });
        assert_eq!(verdict.decision, BudgetDecision::Throttle { serve_permille: 500 });
    }

    #[test]
    fn without_any_node_a_tolerance_is_used_up_and_not_exceeded() {
        let grace = |tolerance_micros, leased_micros| {
            let facts = BudgetFacts { tolerance_micros, leased_micros, ..facts() };
            BudgetRules::default().decide(&facts).grace.as_millis()
        };
        // A hundredth of a unit per second, and two seconds are covered by the answer itself.
        assert_eq!([grace(0, 0), grace(20_000, 0), grace(50_000, 0), grace(50_000, 20_000)], [0, 0, 3_000, 1_000]);
        assert_eq!(grace(i64::MAX, 0), 60_000);
        let spent = BudgetFacts { spend_micros: 10_000_000, tolerance_micros: 1_000_000, ..facts() };
        assert_eq!(BudgetRules::default().decide(&spent).grace, Duration::ZERO);
    }

    #[test]
    fn delivery_closes_a_campaign_before_its_answer_would_end() {
        let with = |delivery| BudgetFacts { delivery, tolerance_micros: 1_000_000, ..facts() };
        let closed = DeliveryFacts { closed: Some(Closed::OutsideHours), ..DeliveryFacts::default() };
        assert_eq!(reason(with(closed)), "outside_hours");
        let soon =
            BudgetRules::default().decide(&with(DeliveryFacts { closes_soon: true, ..DeliveryFacts::default() }));
        assert_eq!((soon.decision, soon.grace), (BudgetDecision::Serve, Duration::ZERO));
        let left = |micros| with(DeliveryFacts { left_today_micros: Some(micros), ..DeliveryFacts::default() });
        assert_eq!([left(0), left(5_000_000)].map(reason), ["daily_budget_spent", "within_budget"]);
        assert_eq!(BudgetRules::default().decide(&left(5_000_000)).remaining_micros, 5_000_000);
        assert_eq!(reason(BudgetFacts { leased_micros: 5_000_000, ..left(5_000_000) }), "daily_budget_spent");
    }

    #[test]
    fn pacing_serves_its_part_over_time() {
        let permilles = |serve_ppm: u32| {
            (0..1_000).map(|second| paced_permille(serve_ppm, NOW_MS + second * 1_000)).collect::<Vec<_>>()
        };
        for serve_ppm in [1, 20, 999, 1_500, 123_456, 999_999, 1_000_000] {
            assert_eq!(permilles(serve_ppm).iter().sum::<u32>(), serve_ppm);
        }
        let longest = |permilles: Vec<u32>| permilles.split(|permille| *permille > 0).map(<[u32]>::len).max();
        assert!(longest(permilles(20)) < Some(120), "it is not paused for minutes");
        let few = DeliveryFacts { serve_ppm: 250_000, ..DeliveryFacts::default() };
        let verdict = BudgetRules::default().decide(&BudgetFacts { delivery: few, ..facts() });
        assert_eq!((verdict.decision, verdict.reason), (BudgetDecision::Throttle { serve_permille: 250 }, "paced"));
    }

    #[test]
    fn a_quiet_campaign_is_paused_before_its_first_click_could_exceed_the_budget() {
        let quiet = BudgetFacts { velocity_micros: 0, ..facts() };
        assert_eq!(reason(quiet), "within_budget");
        // Two seconds at the pace of a budget for one hour.
        let left = |micros| BudgetFacts { spend_micros: quiet.budget_micros - micros, ..quiet };
        assert_eq!([left(5_556), left(5_555)].map(reason), ["within_budget", "dollars_at_risk"]);
        let dear = BudgetFacts { cost_per_click_micros: 2_000_000, ..left(1_999_999) };
        assert_eq!(reason(dear), "budget_spent");
        assert_eq!(
            reason(BudgetFacts { tolerance_micros: 1, ..dear }),
            "budget_spent",
            "no tolerance serves a free click"
        );
    }

    #[test]
    fn a_quiet_campaign_risks_a_part_of_its_smaller_budget() {
        let with = |budget_micros, daily_micros, left_micros| {
            let (daily_budget_micros, left_today_micros) = (Some(daily_micros), Some(left_micros));
            let delivery = DeliveryFacts { daily_budget_micros, left_today_micros, ..DeliveryFacts::default() };
            let quiet = BudgetFacts { budget_micros, spend_micros: 0, velocity_micros: 0, delivery, ..facts() };
            let verdict = BudgetRules::default().decide(&quiet);
            (verdict.reason, verdict.at_risk_micros)
        };
        // 100,000 units in all and 50 a day. Two seconds at 50 an hour are at risk.
        assert_eq!(with(100_000_000_000, 50_000_000, 50_000_000), ("within_budget", 27_778));
        assert_eq!(with(100_000_000_000, 50_000_000, 27_777), ("dollars_at_risk", 27_778));
        assert_eq!(with(50_000_000, 100_000_000_000, 100_000_000_000), ("within_budget", 27_778));
    }

    proptest! {
        #[test]
        fn a_positive_answer_never_risks_more_than_remains_and_is_tolerated(
            budget_micros in 0_i64.., cost_per_click_micros in 0_i64.., spend_micros in 0_i64.., tolerance_micros in 0_i64..,
            leased_micros in 0_i64..,
            velocity_micros in any::<i64>(), stale_ms in 0_u64..5_000, complete_to_ms in 0_u64..2_000_000,
            log_now_ms in proptest::option::weighted(0.9, 0_u64..2_000_000), clock_difference_ms in 0_u64..10_000,
        ) {
            let facts = BudgetFacts {
                unwritten_for: Duration::ZERO,
                budget_micros, cost_per_click_micros, spend_micros, leased_micros, tolerance_micros, velocity_micros, complete_to_ms,
                delivery: DeliveryFacts::default(), log_now_ms: log_now_ms.map(LogMillis), clock_difference_ms, staleness: Some(Duration::from_millis(stale_ms)), now_ms: NOW_MS,
                hears_majority: true,
            };
            let verdict = BudgetRules::default().decide(&facts);
            prop_assert!(verdict.expires_at_ms <= NOW_MS + 1_000);
            if verdict.decision != BudgetDecision::Pause {
                prop_assert!(verdict.remaining_micros > 0 && stale_ms <= 2_000);
                let log_now_ms = log_now_ms.expect("a yes needs the log's time");
                prop_assert!(complete_to_ms + 10_000 >= log_now_ms && complete_to_ms <= log_now_ms + 5_000);
                prop_assert!(clock_difference_ms <= 5_000);
                prop_assert!(verdict.at_risk_micros <= verdict.remaining_micros.saturating_add(tolerance_micros));
            }
            if verdict.grace > Duration::ZERO {
                prop_assert!(verdict.decision != BudgetDecision::Pause);
                let lag = Duration::from_millis(log_now_ms.unwrap_or(0).saturating_sub(complete_to_ms));
                let unseen = lag.max(Duration::from_millis(stale_ms)) + Duration::from_secs(1) + verdict.grace;
                let spent = spent_in(velocity_micros, unseen);
                prop_assert!(spent.saturating_add(leased_micros) <= tolerance_micros);
            }
        }

        #[test]
        fn more_staleness_never_turns_a_pause_into_a_positive_answer(
            stale_ms in 0_u64..3_000, more_ms in 0_u64..3_000, velocity_micros in 0_i64..10_000_000,
        ) {
            let at = |ms| {
                let staleness = Some(Duration::from_millis(ms));
                BudgetRules::default().decide(&BudgetFacts { staleness, velocity_micros, ..facts() })
            };
            if at(stale_ms).decision == BudgetDecision::Pause {
                prop_assert_eq!(at(stale_ms + more_ms).decision, BudgetDecision::Pause);
            }
        }
    }
}
