//! The rules that judge a sender and its network by their own pace, whatever the cookies.
//!
//! An office and a carrier's gateway are busy, too. So below the limit of a minute, the clicks must also be alike.

use clicktally_proto::event_time::WINDOW_MS;
use clicktally_proto::fault::is_broken;

use super::networks::majority;
use crate::finding::Finding;
use crate::floods::dense_runs;
use crate::reason::Reason;
use crate::rules::exceeds;
use crate::seen::Seen;

/// A script goes round so many campaigns.
const FEW_CAMPAIGNS: usize = 5;

/// More than `factor` times the limit of a minute within `minutes`, if the clicks have the sign.
struct Pace {
    minutes: u64,
    factor: u32,
    reason: Reason,
    has_sign: fn(&[Seen]) -> bool,
}

const OF_SENDER: [Pace; 4] = [
    Pace { minutes: 1, factor: 1, reason: Reason::AddressVelocity, has_sign: |_| true },
    Pace { minutes: 5, factor: 1, reason: Reason::UniformTraffic, has_sign: has_one_agent },
    Pace { minutes: 60, factor: 10, reason: Reason::UniformTraffic, has_sign: has_few_campaigns },
    Pace {
        minutes: 1_440,
        factor: 5,
        reason: Reason::UniformTraffic,
        has_sign: |run| has_one_agent(run) && none_returns(run),
    },
];
const OF_NETWORK: Pace = Pace { minutes: 1, factor: 1, reason: Reason::UniformTraffic, has_sign: has_one_agent };

/// `day` has the judged clicks of one network, and is left in another order.
pub(super) fn judge(day: &mut [Seen], clicks_max: u32, findings: &mut Vec<Finding>) {
    if !exceeds(day.len(), clicks_max) {
        return;
    }
    day.sort_unstable_by_key(|click| (click.sender, click.order()));
    let nobodys = day.partition_point(|click| click.sender == 0);
    let day = &mut day[nobodys..];
    for clicks in day.chunk_by_mut(|a, b| a.sender == b.sender) {
        OF_SENDER.iter().for_each(|pace| pace.judge(clicks, clicks_max, findings));
    }
    day.sort_unstable_by_key(Seen::order);
    OF_NETWORK.judge(day, clicks_max, findings);
}

impl Pace {
    fn judge(&self, clicks: &mut [Seen], clicks_max: u32, findings: &mut Vec<Finding>) {
        let (span_ms, clicks_max) = (self.minutes * WINDOW_MS, clicks_max.saturating_mul(self.factor));
        for run in dense_runs(clicks, |click| click.event_time_ms, span_ms, clicks_max) {
            let (now_ms, run) = (clicks[run.end - 1].event_time_ms, &mut clicks[run]);
            if (self.has_sign)(run) || is_broken("busy-office-marked") {
                run.iter_mut().for_each(|click| click.mark(self.reason, now_ms, findings));
            }
        }
    }
}

/// Nine tenths have the same one.
fn has_one_agent(run: &[Seen]) -> bool {
    let agents = || run.iter().map(|click| u64::from(click.agent));
    let agent = majority(agents());
    agent != 0 && agents().filter(|other| *other == agent).count() * 10 >= run.len() * 9
}

/// Four fifths go to them.
fn has_few_campaigns(run: &[Seen]) -> bool {
    let mut counts = counts(run.iter().map(|click| click.campaign_id));
    counts.sort_unstable();
    counts.iter().rev().take(FEW_CAMPAIGNS).sum::<usize>() * 5 >= run.len() * 4
}

/// At most a twentieth is of users who click more than once.
fn none_returns(run: &[Seen]) -> bool {
    let counts = counts(run.iter().filter(|click| click.has_user).map(|click| click.subject));
    counts.into_iter().filter(|clicks| *clicks > 1).sum::<usize>() * 20 <= run.len()
}

fn counts(values: impl Iterator<Item = u64>) -> Vec<usize> {
    let mut values = Vec::from_iter(values);
    values.sort_unstable();
    values.chunk_by(u64::eq).map(<[u64]>::len).collect()
}
