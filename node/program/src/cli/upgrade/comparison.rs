//! Compares a canary with the other nodes. Pure: measurements go in, findings come out.
//!
//! A fault in applying commands changes one replica, so its hash differs. A fault in counting a shard is replicated to
//! every node, so only the outcomes of the canary's shards show it.

use std::collections::BTreeMap;

use serde::Serialize;

/// The quantile of the normal distribution for 99 % confidence.
const Z: f64 = 2.576;
/// A shard that has read fewer clicks is not compared.
const SHARD_CLICKS_MIN: u64 = 100;
/// The canary's shards must have read this many clicks to pass.
const CANARY_CLICKS_MIN: u64 = 1_000;
const OUTCOMES: [&str; 4] = ["duplicate", "invalid", "late", "counted"];

/// The worst of several verdicts is their maximum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Pass,
    Inconclusive,
    Fail,
}

/// A verdict and its reason.
pub type Finding = (Verdict, String);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Share {
    pub part: u64,
    pub total: u64,
}

impl Share {
    pub fn sum(shares: impl Iterator<Item = Share>) -> Share {
        shares.fold(Share::default(), |sum, one| Share { part: sum.part + one.part, total: sum.total + one.total })
    }

    fn rate(self) -> f64 {
        self.part as f64 / self.total.max(1) as f64
    }

    /// The Wilson score interval (Wilson, 1927).
    fn interval(self) -> (f64, f64) {
        if self.total == 0 {
            return (0.0, 1.0);
        }
        let (total, rate) = (self.total as f64, self.rate());
        let centre = rate + Z * Z / (2.0 * total);
        let reach = Z * (rate * (1.0 - rate) / total + Z * Z / (4.0 * total * total)).sqrt();
        let scale = 1.0 + Z * Z / total;
        ((centre - reach) / scale, (centre + reach) / scale)
    }

    /// By more than the tolerance, and by more than chance explains.
    fn exceeds(self, other: Share, tolerance: f64) -> bool {
        self.rate() > other.rate() + tolerance && self.interval().0 > other.interval().1
    }

    fn shown(self) -> String {
        format!("{} of {} ({:.2} %)", self.part, self.total, 100.0 * self.rate())
    }
}

/// `tolerance` is a difference of shares, from 0 to 1. Others without answers count as free of errors for a pass, and
/// cannot make the canary fail.
pub fn error_rate(canary: Share, others: Share, tolerance: f64) -> Finding {
    let baseline = if others.total == 0 { "no known answers of the others".to_owned() } else { others.shown() };
    let told = format!("answers with status 5xx: {} against {baseline}", canary.shown());
    if canary.exceeds(others, tolerance) {
        (Verdict::Fail, told)
    } else if canary.interval().1 <= others.rate() + tolerance {
        (Verdict::Pass, told)
    } else {
        (Verdict::Inconclusive, format!("{told}; send requests to the nodes, or watch longer"))
    }
}

/// What one shard has read under one owner.
#[derive(Debug, Clone)]
pub struct ShardWork {
    pub is_of_canary: bool,
    pub outcomes: BTreeMap<String, u64>,
}

impl ShardWork {
    fn share(&self, outcome: &str) -> Share {
        let count = |name: &str| self.outcomes.get(name).copied().unwrap_or(0);
        Share { part: count(outcome), total: count("read") }
    }
}

/// A click's id selects its shard, so the shards of a group get the same mix of clicks. Many copies of one click reach
/// one shard, so a difference counts only if it separates all of the canary's shards from all others.
pub fn counting(groups: &[Vec<ShardWork>], tolerance: f64) -> Finding {
    let is_above = |high: &[Share], low: &[Share]| {
        let are_apart = high.iter().all(|one| low.iter().all(|other| one.rate() > other.rate()));
        are_apart && Share::sum(high.iter().copied()).exceeds(Share::sum(low.iter().copied()), tolerance)
    };
    let mut compared = 0;
    for (group, shards) in groups.iter().enumerate() {
        let shares = |is_of_canary: bool, outcome: &str| -> Vec<Share> {
            let own = shards.iter().filter(|shard| shard.is_of_canary == is_of_canary);
            own.map(|shard| shard.share(outcome)).filter(|share| share.total >= SHARD_CLICKS_MIN).collect()
        };
        if shares(false, "read").is_empty() {
            continue;
        }
        compared += Share::sum(shares(true, "read").into_iter()).total;
        for outcome in OUTCOMES {
            let (own, others) = (shares(true, outcome), shares(false, outcome));
            if is_above(&own, &others) || is_above(&others, &own) {
                let [own, others] = [own, others].map(|shares| Share::sum(shares.into_iter()).shown());
                return (Verdict::Fail, format!("{outcome} clicks in group {group}: {own} against {others}"));
            }
        }
    }
    if compared >= CANARY_CLICKS_MIN {
        return (Verdict::Pass, format!("{compared} clicks have the same outcomes as in the others' shards"));
    }
    let remedy = "watch longer, or give it shards with `clicktally cluster rebalance`";
    (
        Verdict::Inconclusive,
        format!("its shards read {compared} comparable clicks of the {CANARY_CLICKS_MIN} needed; {remedy}"),
    )
}

/// The hashes of one group at one index. `others` is not empty.
pub fn hashes(canary: &str, others: &BTreeMap<u64, String>) -> Finding {
    let differing: Vec<u64> = others.iter().filter(|(_, hash)| *hash != canary).map(|(node, _)| *node).collect();
    if differing.is_empty() {
        (Verdict::Pass, format!("the hash equals that of nodes {:?}", others.keys().collect::<Vec<_>>()))
    } else if differing.len() == others.len() {
        (Verdict::Fail, format!("the hash differs from that of nodes {differing:?}"))
    } else {
        (Verdict::Inconclusive, format!("the others disagree: only nodes {differing:?} have another hash"))
    }
}
