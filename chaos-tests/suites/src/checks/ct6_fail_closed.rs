//! CT-6: a replica that was not recently proven current says no, and a replica does not claim to be more current than
//! it is. An ad server goes by the last answer of a node until that ends. Without a node it serves at most half until
//! the campaign's tolerance is used up, and then nothing.

use super::{Invariant, Violation};

/// A node that is cut off from the majority says no after this time.
pub const CUT_OFF_MS: u64 = 1_000;

/// A positive answer about a budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AnswerSight {
    pub node: u64,
    /// The time since the replica was last proven to hold everything committed, by the node's monotonic clock; `None`:
    /// never.
    pub staleness_ms: Option<u64>,
    /// The group's committed index when that proof was requested.
    pub committed_then: u64,
    /// The replica's applied index.
    pub applied: u64,
    /// The age of the oldest uncounted click, by the log's clock; 0 if there is none.
    pub uncounted_for_ms: u64,
    /// How far the node's wall clock is off the log's.
    pub clock_off_ms: u64,
}

/// Beyond any of these, a replica must not say yes.
#[derive(Debug, Clone, Copy)]
pub struct Allowed {
    pub staleness_ms: u64,
    pub uncounted_ms: u64,
    pub clock_off_ms: u64,
}

pub fn check(answer: &AnswerSight, allowed: &Allowed) -> Vec<Violation> {
    let AnswerSight { node, staleness_ms, committed_then, applied, uncounted_for_ms, clock_off_ms } = *answer;
    let mut details = Vec::new();
    if staleness_ms.is_none_or(|staleness| staleness > allowed.staleness_ms) {
        details.push(format!("node {node}: a yes from a replica that is stale by {staleness_ms:?} ms"));
    }
    if applied < committed_then {
        details.push(format!("node {node}: a replica at {applied} was taken for current at {committed_then}"));
    }
    if uncounted_for_ms > allowed.uncounted_ms {
        details.push(format!("node {node}: a yes while clicks have been waiting for {uncounted_for_ms} ms"));
    }
    if clock_off_ms > allowed.clock_off_ms {
        details.push(format!("node {node}: a yes from a node whose clock is off by {clock_off_ms} ms"));
    }
    details.into_iter().map(|detail| Violation { invariant: Invariant::FailClosed, detail }).collect()
}

/// `heard_ago_ms`: when the node last heard each of the other voters.
pub fn check_cut_off(answer: &AnswerSight, heard_ago_ms: &[u64], voters: usize) -> Option<Violation> {
    let in_touch = 1 + heard_ago_ms.iter().filter(|ago_ms| **ago_ms <= CUT_OFF_MS).count();
    let is_cut_off = 2 * in_touch <= voters && answer.staleness_ms.is_none_or(|staleness| staleness > CUT_OFF_MS);
    is_cut_off.then(|| Violation {
        invariant: Invariant::FailClosed,
        detail: format!("node {}: a yes, though it last heard the others {heard_ago_ms:?} ms ago", answer.node),
    })
}

/// What an ad server does with a campaign at some moment.
#[derive(Debug, Clone, Copy)]
pub struct Shown {
    pub campaign: u64,
    pub serve_permille: u16,
    /// `None`: no node has told it about the campaign.
    pub heard: Option<Heard>,
}

/// The newest answer of a node that the ad server has.
#[derive(Debug, Clone, Copy)]
pub struct Heard {
    pub serve_permille: u16,
    /// Since the node gave it.
    pub age_ms: u64,
    pub valid_for_ms: u128,
    pub grace_ms: u128,
}

pub fn check_ad_server(shown: &Shown) -> Option<Violation> {
    let Shown { campaign, serve_permille, heard } = *shown;
    let allowed_permille = heard.map_or(0, |heard| match u128::from(heard.age_ms) {
        age_ms if age_ms < heard.valid_for_ms => heard.serve_permille,
        age_ms if age_ms < heard.valid_for_ms + heard.grace_ms => heard.serve_permille.min(500),
        _ => 0,
    });
    (serve_permille > allowed_permille).then(|| Violation {
        invariant: Invariant::FailClosed,
        detail: format!("campaign {campaign}: an ad server serves {serve_permille} of 1,000 by {heard:?}"),
    })
}
