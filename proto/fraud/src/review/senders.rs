//! The rules that judge a sender and its network by their own pace, whatever the cookies.
//!
//! An office and a carrier's gateway are busy, too. So below the limit of a minute, the clicks must also be alike.

use clicktally_proto::event_time::WINDOW_MS;
use clicktally_proto::fault::is_broken;

use super::networks::{CAMPAIGN, Networks, majority};
use crate::finding::Finding;
use crate::floods::dense_runs;
use crate::reason::Reason;
use crate::rules::exceeds;
use crate::seen::Seen;

/// A script goes round so many campaigns.
const FEW_CAMPAIGNS: usize = 5;

/// What the clicks of a run have in common. Other people at the same address stay unmarked.
enum Sign {
    Address,
    Agent(u32),
    Campaigns(Vec<u64>),
}

type FindSign = fn(&[Seen], &Networks) -> Option<Sign>;

/// More than so many thirds of the limit of a minute within `minutes`, if the clicks have the sign.
struct Pace {
    minutes: u64,
    thirds: u32,
    reason: Reason,
    sign: FindSign,
}

const fn uniform(minutes: u64, thirds: u32, sign: FindSign) -> Pace {
    Pace { minutes, thirds, reason: Reason::UniformTraffic, sign }
}

const OF_SENDER: [Pace; 4] = [
    Pace { minutes: 1, thirds: 3, reason: Reason::AddressVelocity, sign: |_, _| Some(Sign::Address) },
    uniform(5, 1, |run, _| one_agent(run)),
    uniform(60, 10, few_campaigns),
    uniform(1_440, 5, |run, _| one_agent(run).filter(|_| none_returns(run))),
];
const OF_NETWORK: Pace = uniform(1, 3, |run, _| one_agent(run));

/// False if a network with so few clicks needs no look.
pub(super) fn may_find(clicks: usize, clicks_max: u32) -> bool {
    exceeds(clicks * 3, clicks_max)
}

/// `day` has the judged clicks of one network, and is left in another order.
pub(super) fn judge(day: &mut [Seen], clicks_max: u32, networks: &Networks, findings: &mut Vec<Finding>) {
    if !may_find(day.len(), clicks_max) {
        return;
    }
    day.sort_unstable_by_key(|click| (click.sender, click.order()));
    let nobodys = day.partition_point(|click| click.sender == 0);
    let day = &mut day[nobodys..];
    for clicks in day.chunk_by_mut(|a, b| a.sender == b.sender) {
        OF_SENDER.iter().for_each(|pace| pace.judge(clicks, clicks_max, networks, findings));
    }
    day.sort_unstable_by_key(Seen::order);
    OF_NETWORK.judge(day, clicks_max, networks, findings);
}

impl Pace {
    fn judge(&self, clicks: &mut [Seen], clicks_max: u32, networks: &Networks, findings: &mut Vec<Finding>) {
        let (span_ms, clicks_max) = (self.minutes * WINDOW_MS, (clicks_max.saturating_mul(self.thirds) / 3).max(1));
        for run in dense_runs(clicks, |click| click.event_time_ms, span_ms, clicks_max) {
            let (now_ms, run) = (clicks[run.end - 1].event_time_ms, &mut clicks[run]);
            let sign = (self.sign)(run, networks).or(is_broken("busy-office-marked").then_some(Sign::Address));
            let has_sign = |click: &&mut Seen| match &sign {
                None => false,
                Some(Sign::Address) => true,
                Some(Sign::Agent(agent)) => click.agent == *agent,
                Some(Sign::Campaigns(campaigns)) => campaigns.contains(&click.campaign_id),
            };
            run.iter_mut().filter(has_sign).for_each(|click| click.mark(self.reason, now_ms, findings));
        }
    }
}

/// Nine tenths have it.
fn one_agent(run: &[Seen]) -> Option<Sign> {
    let agent = majority(run.iter().map(|click| click.agent.into())) as u32;
    let with_it = run.iter().filter(|click| click.agent == agent).count();
    (agent != 0 && with_it * 10 >= run.len() * 9).then_some(Sign::Agent(agent))
}

/// Four fifths go to them, and they are far less popular elsewhere.
fn few_campaigns(run: &[Seen], networks: &Networks) -> Option<Sign> {
    let mut counts = counts(run.iter().map(|click| click.campaign_id));
    counts.sort_unstable_by(|a, b| b.cmp(a));
    let (clicks, campaigns): (Vec<usize>, Vec<u64>) = counts.into_iter().take(FEW_CAMPAIGNS).unzip();
    let on_them: usize = clicks.into_iter().sum();
    (on_them * 5 >= run.len() * 4 && networks.is_local(CAMPAIGN, &campaigns, on_them, run.len()))
        .then_some(Sign::Campaigns(campaigns))
}

/// At most a twentieth is of users who click more than once.
fn none_returns(run: &[Seen]) -> bool {
    let counts = counts(run.iter().filter(|click| click.has_user).map(|click| click.subject));
    counts.into_iter().map(|(clicks, _)| clicks).filter(|clicks| *clicks > 1).sum::<usize>() * 20 <= run.len()
}

/// How often each value occurs, and the value.
fn counts(values: impl Iterator<Item = u64>) -> Vec<(usize, u64)> {
    let mut values = Vec::from_iter(values);
    values.sort_unstable();
    values.chunk_by(u64::eq).map(|same| (same.len(), same[0])).collect()
}
