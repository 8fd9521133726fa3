//! One page of the invalid clicks of a campaign, from its clicks and then the verdicts on them.
//!
//! Memory is bounded by the clicks, whatever the number of verdicts: a listing keeps the earliest [`CLICKS_KEPT_MAX`]
//! clicks of its range, and only the verdicts on those. The next page goes on behind them.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::BuildHasher;

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::{CampaignId, ClickId};
use clicktally_proto::identity::shard_key::{ShardId, salt};
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use foldhash::fast::FixedState;

use crate::evidence::{InlineMark, of_click};
use crate::reason::Reason;

/// One page looks at so many clicks, valid or not.
pub const CLICKS_KEPT_MAX: usize = 100_000;
/// So many clicks of a shard are remembered. Beyond that, a copy is recognised only if it has the time of its click.
const SEEN_MAX: usize = 1_500_000;

/// The place of a click in the list: its event time and its id.
pub type ListPlace = (UnixMillis, u64);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListQuestion {
    pub campaign_id: CampaignId,
    /// The text that has this id. The clicks of another text with the same id are quarantined.
    pub campaign_text: String,
    /// Inclusive.
    pub from: ListPlace,
    /// Exclusive.
    pub to_ms: UnixMillis,
    /// A click that is dated further ahead of its arrival is quarantined.
    pub max_ahead_ms: u64,
    pub items_max: usize,
}

/// A copy of a click, as the log has it.
#[derive(Debug, Clone, Copy, Default)]
pub struct LoggedCopy<'a> {
    pub click_id: u64,
    pub campaign_id: CampaignId,
    pub campaign_text: &'a str,
    pub source: &'a str,
    pub event_id: &'a str,
    pub event_time_ms: UnixMillis,
    pub arrival_ms: UnixMillis,
    pub evidence: u32,
    pub user_agent: &'a str,
    pub attributes: &'a str,
}

/// Why a click is in the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mark {
    /// General or sophisticated, also if the mark is only observed.
    pub class: TrafficClass,
    /// `None`: the click was marked at capture.
    pub tier: Option<VerdictTier>,
    /// The name of a rule, or a judge's free text. Advertisers get [`Mark::group`] instead.
    pub reason: String,
    pub is_enforced: bool,
}

impl Mark {
    /// One of a few fixed words, whatever the judge wrote.
    pub fn group(&self) -> &'static str {
        match Reason::parse(&self.reason) {
            Some(reason) => reason.group(),
            None if self.tier == Some(VerdictTier::Review) => "review",
            None => "other",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedClick {
    pub click_id: u64,
    pub event_id: String,
    pub event_time_ms: UnixMillis,
    pub mark: Mark,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListPage {
    /// In the order of their places.
    pub items: Vec<ListedClick>,
    /// Where the next page begins. A page that is not full may have one too.
    pub next: Option<ListPlace>,
}

struct KeptClick {
    event_id: String,
    at_capture: Option<InlineMark>,
}

/// The highest verdicts on a click. Observed marks rank only among themselves.
#[derive(Default)]
struct Judged {
    deciding: Option<Box<Verdict>>,
    observed: Option<Box<Verdict>>,
}

fn rank(verdict: &Verdict) -> (VerdictTier, UnixMillis) {
    Verdict::rank(verdict.tier(), verdict.decided_at_ms)
}

impl Judged {
    /// What takes the click off the bill comes first. An observed mark shows unless a higher verdict says valid.
    fn mark(&self, at_capture: Option<InlineMark>) -> Option<Mark> {
        let mark_of = |verdict: &Verdict| Mark {
            class: verdict.traffic().enforced(),
            tier: Some(verdict.tier()),
            reason: verdict.reason.clone(),
            is_enforced: !verdict.is_observed(),
        };
        match (self.deciding.as_deref(), at_capture) {
            (Some(verdict), _) if verdict.traffic() != TrafficClass::Valid => Some(mark_of(verdict)),
            (None, Some(InlineMark { reason, is_enforced })) => Some(Mark {
                class: TrafficClass::GeneralInvalid,
                tier: None,
                reason: reason.as_str().to_owned(),
                is_enforced,
            }),
            (valid, _) => {
                let is_cleared = |mark: &Verdict| valid.is_some_and(|valid| rank(valid) >= rank(mark));
                self.observed.as_deref().filter(|mark| !is_cleared(mark)).map(mark_of)
            }
        }
    }
}

/// Takes the clicks, one shard after the other, each in the order of its log.
pub struct Listing {
    question: ListQuestion,
    kept: BTreeMap<ListPlace, KeptClick>,
    /// The first place that did not fit.
    cut: Option<ListPlace>,
    shard: ShardId,
    /// Hashes of the identities in that shard. All copies of a click are in one shard.
    seen: HashSet<u64, FixedState>,
}

impl Listing {
    pub fn new(question: ListQuestion) -> Listing {
        Listing { question, kept: BTreeMap::new(), cut: None, shard: ShardId(0), seen: HashSet::default() }
    }

    pub fn campaign_id(&self) -> CampaignId {
        self.question.campaign_id
    }

    /// `shard`: one of the campaign's group, in whose log the copy is. The first copy of a click decides.
    pub fn see(&mut self, shard: ShardId, copy: &LoggedCopy<'_>) {
        let question = &self.question;
        let is_counted = copy.campaign_id == question.campaign_id
            && (copy.campaign_text.is_empty() || copy.campaign_text == question.campaign_text)
            && salt(ClickId(copy.click_id)) == shard.salt()
            && copy.event_time_ms <= copy.arrival_ms.saturating_add(question.max_ahead_ms);
        if !is_counted {
            return;
        }
        if shard != self.shard {
            self.shard = shard;
            self.seen.clear();
        }
        let identity = FixedState::default().hash_one((copy.click_id, copy.source, copy.event_id));
        let is_first =
            if self.seen.len() < SEEN_MAX { self.seen.insert(identity) } else { !self.seen.contains(&identity) };
        let place = (copy.event_time_ms, copy.click_id);
        let end = self.cut.unwrap_or((question.to_ms, 0));
        if !is_first || place < question.from || place >= end {
            return;
        }
        self.kept.entry(place).or_insert_with(|| KeptClick {
            event_id: copy.event_id.to_owned(),
            at_capture: of_click(copy.evidence, copy.user_agent, copy.attributes),
        });
        if self.kept.len() > CLICKS_KEPT_MAX {
            self.cut = self.kept.pop_last().map(|(place, _)| place);
        }
    }

    /// Ends the clicks.
    pub fn judge(self) -> JudgedListing {
        let judged = self.kept.keys().map(|(_, click_id)| (*click_id, Judged::default())).collect();
        JudgedListing { kept: self.kept, cut: self.cut, items_max: self.question.items_max, judged }
    }
}

/// Takes the verdicts, each partition in the order of its log.
pub struct JudgedListing {
    kept: BTreeMap<ListPlace, KeptClick>,
    cut: Option<ListPlace>,
    items_max: usize,
    judged: HashMap<u64, Judged, FixedState>,
}

impl JudgedListing {
    /// Whether no verdict can change the page.
    pub fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    /// Whether verdicts on this click can change the page.
    pub fn wants(&self, click_id: u64) -> bool {
        self.judged.contains_key(&click_id)
    }

    pub fn note(&mut self, verdict: Verdict) {
        let Some(judged) = self.judged.get_mut(&verdict.click_id) else { return };
        let known = if verdict.is_observed() { &mut judged.observed } else { &mut judged.deciding };
        if known.as_deref().is_none_or(|known| rank(known) <= rank(&verdict)) {
            *known = Some(Box::new(verdict));
        }
    }

    pub fn page(self) -> ListPage {
        let mut items = Vec::new();
        for (place @ (event_time_ms, click_id), click) in self.kept {
            let Some(mark) = self.judged.get(&click_id).and_then(|judged| judged.mark(click.at_capture)) else {
                continue;
            };
            if items.len() == self.items_max {
                return ListPage { items, next: Some(place) };
            }
            items.push(ListedClick { click_id, event_id: click.event_id, event_time_ms, mark });
        }
        ListPage { items, next: self.cut }
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::verdict::TrafficClass::{SophisticatedInvalid, SuspectedGeneral, Valid};
    use clicktally_proto::verdict::VerdictTier::{Nightly, Review, Scoring};

    use super::*;

    const ROBOT: &str = "Googlebot/2.1";

    fn question() -> ListQuestion {
        let campaign_text = "spring".to_owned();
        ListQuestion { campaign_id: 7, campaign_text, from: (100, 0), to_ms: 1 << 30, max_ahead_ms: 5, items_max: 10 }
    }

    /// All belong to shard 0.
    fn click(number: u64, event_time_ms: u64, user_agent: &'static str) -> LoggedCopy<'static> {
        let click_id = (1 << 63) | (number << 4);
        let arrival_ms = event_time_ms;
        LoggedCopy { click_id, campaign_id: 7, event_time_ms, arrival_ms, user_agent, ..LoggedCopy::default() }
    }

    fn listing(question: ListQuestion, copies: &[LoggedCopy<'_>]) -> JudgedListing {
        let mut listing = Listing::new(question);
        copies.iter().for_each(|copy| listing.see(ShardId(0), copy));
        listing.judge()
    }

    /// The group and `is_enforced` of a click with these verdicts, of which each is newer than the one before.
    fn shown(user_agent: &'static str, verdicts: &[(TrafficClass, VerdictTier, &str)]) -> Option<(&'static str, bool)> {
        let copy = click(1, 100, user_agent);
        let mut listing = listing(question(), &[copy]);
        for (decided_at_ms, (traffic, tier, reason)) in (1..).zip(verdicts) {
            listing.note(Verdict {
                click_id: copy.click_id,
                traffic: (*traffic).into(),
                tier: (*tier).into(),
                decided_at_ms,
                reason: (*reason).to_owned(),
                ..Verdict::default()
            });
        }
        listing.page().items.first().map(|item| (item.mark.group(), item.mark.is_enforced))
    }

    #[test]
    fn the_list_follows_the_bill_and_adds_the_observed_marks_that_no_higher_verdict_clears() {
        let (observed, night) = ((SuspectedGeneral, Scoring, "velocity"), (SophisticatedInvalid, Nightly, "slow_drip"));
        let (cleared, accused) = ((Valid, Review, ""), (SophisticatedInvalid, Review, "seen at 203.0.113.9"));
        assert_eq!(shown("", &[]), None);
        assert_eq!(shown(ROBOT, &[observed]), Some((Reason::Robot.group(), true)));
        assert_eq!(shown("", &[observed]), Some((Reason::Velocity.group(), false)));
        assert_eq!(shown("", &[(Valid, Scoring, ""), observed]), Some((Reason::Velocity.group(), false)));
        assert_eq!(shown("", &[night, observed]), Some((Reason::SlowDrip.group(), true)));
        assert_eq!(shown(ROBOT, &[cleared, night, observed]), None);
        assert_eq!(shown("", &[cleared, accused]), Some(("review", true)));
        assert_eq!(shown("", &[(SophisticatedInvalid, Scoring, "over 100")]), Some(("other", true)));
    }

    #[test]
    fn what_capture_only_observed_is_listed_as_not_enforced() {
        let copy = LoggedCopy { attributes: r#"{"suspected:denied_user":null}"#, ..click(1, 100, "") };
        let mark = listing(question(), &[copy]).page().items.remove(0).mark;
        assert_eq!((mark.group(), mark.tier, mark.is_enforced), (Reason::DeniedUser.group(), None, false));
    }

    #[test]
    fn only_the_first_counted_copy_of_a_click_of_the_campaign_is_listed() {
        let copies = [
            [click(1, 100, ROBOT), click(1, 101, ROBOT)],
            [click(2, 100, ""), click(2, 101, ROBOT)],
            [click(3, 99, ROBOT), click(3, 100, ROBOT)],
            [LoggedCopy { arrival_ms: 100, ..click(4, 106, ROBOT) }, click(4, 102, ROBOT)],
            [LoggedCopy { campaign_id: 8, ..click(5, 100, ROBOT) }, click(6, 1 << 30, ROBOT)],
            [
                LoggedCopy { campaign_text: "its twin", ..click(7, 100, ROBOT) },
                LoggedCopy { click_id: (1 << 63) | 1, ..click(8, 100, ROBOT) },
            ],
        ];
        let page = listing(question(), copies.as_flattened()).page();
        let places: Vec<ListPlace> = page.items.iter().map(|item| (item.event_time_ms, item.click_id)).collect();
        assert_eq!(places, [(100, copies[0][0].click_id), (102, copies[3][0].click_id)]);
        assert_eq!(page.next, None);
    }

    #[test]
    fn pages_list_each_click_once_although_a_page_cannot_keep_all_clicks() {
        let numbers = 0..2 * CLICKS_KEPT_MAX as u64 + 50;
        let is_robot = |number: &u64| *number < 12 || number.is_multiple_of(50_000);
        let of = |number: u64| click(number, 100 + number / 7, if is_robot(&number) { ROBOT } else { "" });
        let copies: Vec<LoggedCopy<'_>> = numbers.clone().rev().map(of).collect();
        let (mut next, mut found, mut sizes) = (Some(question().from), Vec::new(), Vec::new());
        while let Some(from) = next {
            let page = listing(ListQuestion { from, ..question() }, &copies).page();
            found.extend(page.items.iter().map(|item| item.click_id));
            sizes.push(page.items.len());
            next = page.next;
        }
        assert_eq!(found, numbers.filter(is_robot).map(|number| of(number).click_id).collect::<Vec<_>>());
        assert_eq!(sizes, [10, 4, 2, 0]);
    }
}
