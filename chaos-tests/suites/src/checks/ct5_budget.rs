//! CT-5: the stream's spend of a campaign is its counted clicks at their prices, each once, without those that verdicts
//! have given back. No positive answer about a budget outlives its expiry, or risks more than what remains plus the
//! tolerance, at the rate of its last seconds. No campaign is paused for a risk that fits into what remains.

use std::collections::BTreeMap;

use super::{Invariant, Violation};

/// The longest life of a positive answer.
pub const ANSWER_LIFE_MS_MAX: u64 = 1_000;
/// Any campaign may begin to spend as if its total or daily budget, whichever is smaller, were for this long.
const FASTEST_FLIGHT_S: i128 = 3_600;
/// The assumed spend rate is at least the average of each such span that ends now.
const RATE_SPANS_MS: std::ops::RangeInclusive<u64> = 2_000..=10_000;
/// A node keeps one sample a second, so its span may be so much longer.
const SAMPLING_MS: u64 = 1_000;

fn violation(detail: String) -> Violation {
    Violation { invariant: Invariant::Budget, detail }
}

/// What a click costs: its signed price, or that of its campaign if that is lower. In micros.
pub fn price(signed: Option<i64>, campaign: i64) -> i64 {
    signed.filter(|signed| *signed < campaign).unwrap_or(campaign)
}

/// `cost`: of the counted clicks. All amounts are micros.
pub fn check_spend(campaign: u64, cost: i64, given_back: i64, spend: i64) -> Option<Violation> {
    let told =
        || format!("campaign {campaign}: {spend} micros spent; its clicks cost {cost}, and {given_back} came back");
    (cost - given_back != spend).then(|| violation(told()))
}

/// The first spend of one campaign that a node has seen at each time up to which it had all clicks.
#[derive(Debug, Default)]
pub struct SeenSpend(BTreeMap<u64, i64>);

impl SeenSpend {
    /// Notes the spend, and compares the rate that the node assumes with those of the last seconds.
    pub fn check_rate(&mut self, campaign: u64, at_ms: u64, spend: i64, micros_per_s: i64) -> Option<Violation> {
        let at_ms = self.0.last_key_value().map_or(at_ms, |(newest_ms, _)| at_ms.max(*newest_ms));
        self.0.entry(at_ms).or_insert(spend);
        self.0.retain(|then_ms, _| at_ms - then_ms <= *RATE_SPANS_MS.end());
        let mut spans = self.0.iter().map(|(then_ms, before)| (at_ms - then_ms, spend - before));
        let (span_ms, spent) = spans.find(|(span_ms, spent)| {
            let assumed = i128::from(micros_per_s) * i128::from(span_ms + SAMPLING_MS) / 1_000;
            RATE_SPANS_MS.contains(span_ms) && i128::from(*spent) > assumed
        })?;
        Some(violation(format!("campaign {campaign}: {spent} micros in {span_ms} ms count as {micros_per_s} a second")))
    }
}

/// An answer, and the facts at its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Answer {
    pub campaign: u64,
    /// Both times by the answering node's wall clock.
    pub answered_at_ms: u64,
    pub expires_at_ms: u64,
    pub budget_micros: i64,
    pub cost_per_click_micros: i64,
    pub tolerance_micros: i64,
    pub daily_budget_micros: Option<i64>,
    /// What the day's budget has left, without leases.
    pub left_today_micros: Option<i64>,
    pub leased_micros: i64,
    /// What is spent in the answering replica.
    pub spend_micros: i64,
    pub velocity_micros_per_s: i64,
    /// The longer of two times: since everything that had arrived was certainly counted, and since the replica was
    /// certainly current.
    pub blind_ms: u64,
}

impl Answer {
    fn life_ms(&self) -> u64 {
        self.expires_at_ms.saturating_sub(self.answered_at_ms)
    }

    /// `rounding` is added to the rate and to the amount: 0 rounds both down, and 1 rounds both up.
    fn at_risk(&self, rounding: i128) -> i128 {
        let budget_micros = self.budget_micros.min(self.daily_budget_micros.unwrap_or(i64::MAX));
        let expected_micros_per_s = i128::from(budget_micros) / FASTEST_FLIGHT_S + rounding;
        let velocity = i128::from(self.velocity_micros_per_s).max(expected_micros_per_s);
        let spent = velocity * i128::from(self.blind_ms + self.life_ms()) / 1_000 + rounding;
        spent.max(i128::from(self.cost_per_click_micros))
    }

    fn remaining(&self) -> i128 {
        let unspent = i128::from(self.budget_micros) - i128::from(self.spend_micros);
        unspent.min(self.left_today_micros.map_or(i128::MAX, i128::from)) - i128::from(self.leased_micros)
    }
}

/// Checks a pause whose reason is the money at risk.
pub fn check_pause(answer: &Answer) -> Option<Violation> {
    let (campaign, at_risk, remaining) = (answer.campaign, answer.at_risk(1), answer.remaining());
    let told = || format!("campaign {campaign}: a pause with {remaining} micros left and only {at_risk} at risk");
    (at_risk <= remaining).then(|| violation(told()))
}

/// Checks a positive answer.
pub fn check_answer(answer: &Answer) -> Vec<Violation> {
    let mut details = Vec::new();
    let life_ms = answer.life_ms();
    if life_ms > ANSWER_LIFE_MS_MAX {
        details.push(format!("campaign {}: a yes that holds for {life_ms} ms", answer.campaign));
    }
    let (blind_ms, at_risk, remaining) = (answer.blind_ms + life_ms, answer.at_risk(0), answer.remaining());
    if remaining <= 0 || at_risk > remaining + i128::from(answer.tolerance_micros) {
        details.push(format!(
            "campaign {}: a yes with {remaining} micros left and {at_risk} at risk in {blind_ms} ms, tolerated {}",
            answer.campaign, answer.tolerance_micros
        ));
    }
    details.into_iter().map(violation).collect()
}
