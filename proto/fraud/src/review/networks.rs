//! The rule that spans subjects: a network sends ever new users to one campaign or publisher.
//!
//! A campus, a carrier's gateway and a viral ad also bring many users from one network. So all of these must hold:
//!
//! 1. More subjects than the threshold click the target, and appear nowhere else in the network's day.
//! 2. Nearly all the network's clicks on the target are such. In a crowd, some people return.
//! 3. The target has most of the network's clicks. A crowd has many interests.
//! 4. The target is far less popular elsewhere. A viral ad is popular everywhere.

use clicktally_proto::event_time::WINDOW_MS;

use crate::finding::Finding;
use crate::reason::Reason;
use crate::rules::exceeds;
use crate::seen::Seen;

const COUNTER_BITS: u32 = 14;
/// Spreads the targets over the counters.
pub(super) const MIXER: u64 = 0x9e37_79b9_7f4a_7c15;
pub(super) const UNMIXER: u64 = 0xf1de_83e1_9937_733d;
const _: () = assert!(MIXER.wrapping_mul(UNMIXER) == 1);
/// The target's share of the network's clicks must be so many times its share elsewhere.
const LIFT_MIN: u128 = 4;

/// A campaign or a publisher. 0: the click has none.
type Target = fn(&Seen) -> u64;
const TARGETS: [Target; 2] = [|click| click.campaign_id, |click| click.origin.publisher.hash];
pub(super) const CAMPAIGN: usize = 0;

/// How many numbers the popularity of a day has.
pub const COUNTERS: usize = TARGETS.len() << COUNTER_BITS;

pub(super) struct Networks {
    /// The day's clicks by the hash of their target. A collision makes a target look more popular, which marks less.
    popularity: Vec<[u64; TARGETS.len()]>,
    clicks: u64,
}

fn counter(target: u64) -> usize {
    (target.wrapping_mul(MIXER) >> (u64::BITS - COUNTER_BITS)) as usize
}

/// The numbers of the popularity that a click raises, given its campaign and the hash of its publisher.
pub(super) fn counters_of(targets: [u64; TARGETS.len()]) -> [usize; TARGETS.len()] {
    std::array::from_fn(|kind| counter(targets[kind]) * TARGETS.len() + kind)
}

impl Networks {
    pub(super) fn new() -> Networks {
        Networks { popularity: vec![[0; 2]; 1 << COUNTER_BITS], clicks: 0 }
    }

    /// Takes each judged click of the first pass.
    pub(super) fn count(&mut self, click: &Seen) {
        self.clicks += 1;
        for counter in counters_of(TARGETS.map(|target_of| target_of(click))) {
            self.popularity.as_flattened_mut()[counter] += 1;
        }
    }

    /// Takes the whole day at once, as [`COUNTERS`] numbers.
    pub(super) fn set_counts(&mut self, counts: &[u64]) {
        self.popularity.as_flattened_mut().copy_from_slice(counts);
        self.clicks = self.popularity.iter().map(|of_kinds| of_kinds[0]).sum();
    }

    /// Whether the targets, which have `on_targets` of some `clicks`, are far less popular in the rest of the day.
    pub(super) fn is_local(&self, kind: usize, targets: &[u64], on_targets: usize, clicks: usize) -> bool {
        let everywhere: u64 = targets.iter().map(|target| self.popularity[counter(*target)][kind]).sum();
        let elsewhere = u128::from(everywhere.saturating_sub(on_targets as u64));
        let clicks_elsewhere = u128::from(self.clicks.saturating_sub(clicks as u64));
        on_targets as u128 * clicks_elsewhere > LIFT_MIN * elsewhere * clicks as u128
    }

    /// Judges the day of one network.
    pub(super) fn judge(&self, day: &mut [Seen], fresh_max: u32, findings: &mut Vec<Finding>) {
        if !exceeds(day.len(), fresh_max) {
            return;
        }
        day.sort_unstable_by_key(|click| click.subject);
        for (kind, target_of) in TARGETS.into_iter().enumerate() {
            let target = majority(day.iter().map(target_of));
            let on_target = day.iter().filter(|click| target_of(click) == target).count();
            let subjects = day.chunk_by(|a, b| a.subject == b.subject);
            let fresh = subjects.filter(|clicks| matches!(clicks, [click] if target_of(click) == target)).count();
            if target != 0
                && exceeds(fresh, fresh_max)
                && fresh * 20 >= on_target * 19
                && on_target * 5 >= day.len() * 4
                && self.is_local(kind, &[target], on_target, day.len())
            {
                let end_ms = day.iter().map(Seen::minute_ms).max().unwrap_or(0).saturating_add(WINDOW_MS);
                let on_target = day.iter_mut().filter(|click| target_of(click) == target);
                on_target.for_each(|click| click.mark(Reason::FreshUsers, end_ms, findings));
            }
        }
    }
}

/// The value of more than half of all, if there is one (Boyer and Moore's vote).
pub(super) fn majority(values: impl Iterator<Item = u64>) -> u64 {
    let vote = |(leader, lead): (u64, usize), value| match lead {
        0 => (value, 1),
        _ if value == leader => (leader, lead + 1),
        _ => (leader, lead - 1),
    };
    values.fold((0, 0), vote).0
}
