//! One page of the invalid clicks of a campaign: the ids of its earliest clicks, their copies, and the verdicts. Pure.
//!
//! Memory is bounded by the clicks, whatever the number of verdicts: a page looks at the earliest [`CLICKS_KEPT_MAX`]
//! clicks of its range, and keeps only the verdicts on those. The next page goes on behind them.

use std::collections::BTreeSet;

use clicktally_archive_file::rows::{ArchivedClick, ArchivedVerdict, ClickIds, Logged};
use clicktally_archive_file::{CopyRole, CopyRules, FirstCopies, RankedVerdict, Verdicts};
use clicktally_fraud::evidence::{InlineMark, of_click};
use clicktally_ports::invalid_clicks::{ListPage, ListPlace, ListQuery, ListedClick, Mark};
use clicktally_proto::click::publisher::publisher_of;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::verdict::{TrafficClass, Verdict};

/// One page looks at so many clicks, valid or not.
const CLICKS_KEPT_MAX: usize = 100_000;

/// The earliest places of the campaign's copies in the range.
pub(crate) struct Candidates {
    query: ListQuery,
    places: BTreeSet<ListPlace>,
    /// The first place that did not fit.
    cut: Option<ListPlace>,
}

impl Candidates {
    pub(crate) fn new(query: ListQuery) -> Candidates {
        Candidates { query, places: BTreeSet::new(), cut: None }
    }

    pub(crate) fn see(&mut self, place: ListPlace) {
        if (self.query.from..self.cut.unwrap_or((self.query.to_ms, 0))).contains(&place) {
            self.places.insert(place);
        }
        if self.places.len() > CLICKS_KEPT_MAX {
            self.cut = self.places.pop_last();
        }
    }

    /// The listing needs every copy with one of these ids, and every verdict on one.
    pub(crate) fn into_listing(self) -> (ClickIds, Listing) {
        let ids = self.places.iter().map(|(_, click_id)| *click_id).collect();
        let (first_copies, verdicts) = (FirstCopies::default(), Verdicts::default());
        (ids, Listing { candidates: self, first_copies, clicks: Vec::new(), verdicts })
    }
}

pub(crate) struct Listing {
    candidates: Candidates,
    first_copies: FirstCopies,
    clicks: Vec<CountedClick>,
    /// Each with its reason.
    verdicts: Verdicts<String>,
}

struct CountedClick {
    place: ListPlace,
    shard: ShardId,
    event_id: String,
    ad_id: String,
    publisher: String,
    country: String,
    at_capture: Option<InlineMark>,
}

impl Listing {
    pub(crate) fn see(&mut self, rules: &CopyRules, copy: &Logged<ArchivedClick<'_>>) {
        let click = &copy.value;
        let place = (click.event_time_ms, click.click_id);
        if rules.role(copy, &mut self.first_copies) == CopyRole::First
            && click.campaign_id == self.candidates.query.campaign_id
            && self.candidates.places.contains(&place)
        {
            let at_capture = of_click(click.evidence, click.user_agent, click.attributes);
            self.clicks.push(CountedClick {
                place,
                shard: copy.place.partition,
                event_id: click.event_id.to_owned(),
                ad_id: if click.ad_text.is_empty() { click.ad_id.to_string() } else { click.ad_text.to_owned() },
                publisher: publisher_of(click.attributes).into_owned(),
                country: click.country.to_owned(),
                at_capture,
            });
        }
    }

    pub(crate) fn note(&mut self, verdict: ArchivedVerdict<'_>) {
        self.verdicts.note_with(verdict.ranked, verdict.reason.to_owned());
    }

    pub(crate) fn page(mut self) -> ListPage {
        self.clicks.sort_by_key(|click| click.place);
        let mut items: Vec<ListedClick> = Vec::new();
        for click in &self.clicks {
            let (Some(mark), (event_time_ms, click_id)) = (self.mark(click), click.place) else { continue };
            // Two clicks with one id and one time have one place, so no page ends between them.
            let is_new_place = items.last().is_none_or(|last| (last.event_time_ms, last.click_id) != click.place);
            if items.len() >= self.candidates.query.items_max && is_new_place {
                return ListPage { items, next: Some(click.place) };
            }
            items.push(ListedClick {
                click_id,
                event_id: click.event_id.clone(),
                event_time_ms,
                ad_id: click.ad_id.clone(),
                publisher: click.publisher.clone(),
                country: click.country.clone(),
                mark,
            });
        }
        ListPage { items, next: self.candidates.cut }
    }

    /// What takes the click off the bill comes first. An observed mark shows unless a higher verdict says valid.
    fn mark(&self, click: &CountedClick) -> Option<Mark> {
        let ((_, click_id), campaign_id) = (click.place, self.candidates.query.campaign_id);
        let mark_of = |(verdict, reason): &(RankedVerdict, String)| Mark {
            class: verdict.traffic.enforced(),
            tier: Some(verdict.tier),
            reason: reason.clone(),
            is_enforced: verdict.decides(),
        };
        match (self.verdicts.in_force(click_id, campaign_id, click.shard), click.at_capture) {
            (Some(in_force), _) if in_force.0.traffic != TrafficClass::Valid => Some(mark_of(in_force)),
            (None, Some(InlineMark { reason, is_enforced })) => Some(Mark {
                class: TrafficClass::GeneralInvalid,
                tier: None,
                reason: reason.as_str().to_owned(),
                is_enforced,
            }),
            (valid, _) => {
                let rank = |(verdict, _): &(RankedVerdict, String)| Verdict::rank(verdict.tier, verdict.decided_at_ms);
                let observed = self.verdicts.observed(click_id, campaign_id, click.shard);
                observed.filter(|mark| valid.is_none_or(|valid| rank(valid) < rank(mark))).map(mark_of)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::verdict::TrafficClass::{SophisticatedInvalid, SuspectedGeneral, Valid};
    use clicktally_proto::verdict::VerdictTier::{Nightly, Review, Scoring};

    use clicktally_fraud::reason::Reason;
    use clicktally_proto::verdict::VerdictTier;

    use super::*;

    const ROBOT: &str = "Googlebot/2.1";

    fn query() -> ListQuery {
        ListQuery { campaign_id: 7, from: (100, 0), to_ms: 1 << 30, max_ahead_ms: 5, items_max: 10 }
    }

    fn click(click_id: u64, event_time_ms: u64, user_agent: &'static str) -> ArchivedClick<'static> {
        ArchivedClick { click_id, campaign_id: 7, event_time_ms, user_agent, ..ArchivedClick::default() }
    }

    fn listing(query: ListQuery, copies: &[ArchivedClick<'_>]) -> Listing {
        let mut candidates = Candidates::new(query);
        let of_campaign = copies.iter().filter(|copy| copy.campaign_id == 7);
        of_campaign.for_each(|copy| candidates.see((copy.event_time_ms, copy.click_id)));
        let ((ids, mut listing), rules) = (candidates.into_listing(), CopyRules::default());
        for value in copies.iter().copied().filter(|copy| ids.contains(&copy.click_id)) {
            listing.see(&rules, &Logged { arrival_ms: value.event_time_ms, value, ..Logged::default() });
        }
        listing
    }

    /// The group and `is_enforced` of a click with these verdicts, of which each is newer than the one before.
    fn shown(user_agent: &'static str, verdicts: &[(TrafficClass, VerdictTier, &str)]) -> Option<(&'static str, bool)> {
        let copy = click(1, 100, user_agent);
        let mut listing = listing(query(), &[copy]);
        for (decided_at_ms, (traffic, tier, reason)) in (1..).zip(verdicts) {
            let (click_id, traffic, tier) = (copy.click_id, (*traffic).into(), (*tier).into());
            let verdict = Verdict { click_id, traffic, tier, decided_at_ms, ..Verdict::default() };
            listing.note(ArchivedVerdict {
                ranked: RankedVerdict::of(&verdict, 0),
                reason,
                judge: "",
                click_offset: None,
                charged_micros: None,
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
        let copy = ArchivedClick { attributes: r#"{"suspected:denied_user":null}"#, ..click(1, 100, "") };
        let mark = listing(query(), &[copy]).page().items.remove(0).mark;
        assert_eq!((mark.group(), mark.tier, mark.is_enforced), (Reason::DeniedUser.group(), None, false));
    }

    #[test]
    fn only_the_first_counted_copy_of_a_click_of_the_campaign_is_listed() {
        let copies = [
            [click(1, 100, ROBOT), click(1, 101, ROBOT)],
            [click(2, 100, ""), click(2, 101, ROBOT)],
            [click(3, 99, ROBOT), click(3, 100, ROBOT)],
            [ArchivedClick { home_shard: ShardId(1), ..click(4, 106, ROBOT) }, click(4, 102, ROBOT)],
            [ArchivedClick { campaign_id: 8, ..click(5, 100, ROBOT) }, click(5, 100, ROBOT)],
            [click(6, 1 << 30, ROBOT), click(7, 99, ROBOT)],
        ];
        let page = listing(query(), copies.as_flattened()).page();
        let places: Vec<ListPlace> = page.items.iter().map(|item| (item.event_time_ms, item.click_id)).collect();
        assert_eq!(places, [(100, copies[0][0].click_id), (102, copies[3][0].click_id)]);
        assert_eq!(page.next, None);
    }

    #[test]
    fn pages_list_each_click_once_although_a_page_cannot_keep_all_clicks() {
        let numbers = 0..2 * CLICKS_KEPT_MAX as u64 + 50;
        let is_robot = |number: &u64| *number < 12 || number.is_multiple_of(50_000);
        let of = |number: u64| click(number, 100 + number / 7, if is_robot(&number) { ROBOT } else { "" });
        let copies: Vec<ArchivedClick<'_>> = numbers.clone().rev().map(of).collect();
        let (mut next, mut found, mut sizes) = (Some(query().from), Vec::new(), Vec::new());
        while let Some(from) = next {
            let page = listing(ListQuery { from, ..query() }, &copies).page();
            found.extend(page.items.iter().map(|item| item.click_id));
            sizes.push(page.items.len());
            next = page.next;
        }
        assert_eq!(found, numbers.filter(is_robot).map(|number| of(number).click_id).collect::<Vec<_>>());
        assert_eq!(sizes, [10, 4, 2, 0]);
    }
}
