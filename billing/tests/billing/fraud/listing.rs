//! One page of the invalid clicks of a campaign.

use clicktally_archive_file::rows::{ArchivedClick, ArchivedVerdict, Logged};
use clicktally_archive_file::{CopyRules, RankedVerdict};
use clicktally_billing_fraud::listing::{CLICKS_KEPT_MAX, Candidates, Listing};
use clicktally_fraud::reason::Reason;
use clicktally_ports::invalid_clicks::{ListPlace, ListQuery};
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::verdict::TrafficClass::{SophisticatedInvalid, SuspectedGeneral, Valid};
use clicktally_proto::verdict::VerdictTier::{Nightly, Review, Scoring};
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};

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
        listing.note(ArchivedVerdict { ranked: RankedVerdict::of(&verdict, 0), reason, judge: "", click_offset: None });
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
