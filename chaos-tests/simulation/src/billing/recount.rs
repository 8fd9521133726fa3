//! What is right: a recount over all clicks and all terms, written from `docs/guides/billing.md`. It shares no code with
//! `billing`, takes clicks one by one, and is slow.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use clicktally_billing::Day;
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::Micros;

use super::stream::{AcceptedTerms, Click};
use super::tables::StoredDocument;
use clicktally_chaos::checks::ct5_budget;

/// Clicks of a campaign-day under one revision of its terms; revision 0 for those without terms.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Owed {
    pub(super) clicks: i64,
    pub(super) billed_clicks: i64,
    pub(super) amount_micros: Micros,
}

/// By campaign and revision.
pub(super) type Bill = BTreeMap<(u64, u64), Owed>;

/// What is billed for the local days of campaigns that have a time zone, by campaign and day.
pub(super) type LocalDays = BTreeMap<(u64, u32), i128>;

/// A click is dated no further ahead of its arrival than the group's settings allow.
pub(super) fn is_accepted(click: &Click, max_ahead_ms: u64) -> bool {
    click.event_time_ms.saturating_sub(click.arrival_ms) <= max_ahead_ms
}

/// The terms of a click: the newest of those in force at its time. A click dated before all terms has the first ones if
/// it arrived after them, or none.
pub(super) fn terms_of<'a>(click: &Click, accepted: &'a [AcceptedTerms]) -> Option<&'a AcceptedTerms> {
    let mut newest: Option<&AcceptedTerms> = None;
    let mut first: Option<&AcceptedTerms> = None;
    for candidate in accepted.iter().filter(|candidate| candidate.terms.campaign_id == click.campaign_id) {
        let begins_ms = candidate.terms.effective_from_ms;
        if begins_ms <= click.event_time_ms && newest.is_none_or(|newest| newest.revision < candidate.revision) {
            newest = Some(candidate);
        }
        let order = (begins_ms, u64::MAX - candidate.revision);
        if first.is_none_or(|first| order < (first.terms.effective_from_ms, u64::MAX - first.revision)) {
            first = Some(candidate);
        }
    }
    newest.or_else(|| first.filter(|first| first.terms.effective_from_ms <= click.arrival_ms))
}

/// The bill of a day. `documents` may hold other days: what an earlier day bills counts before this day, and what a
/// later day bills must still fit. `elsewhere`: what other days bill for local days.
pub(super) fn bill(
    day: Day,
    clicks: &[&Click],
    accepted: &[AcceptedTerms],
    documents: &[StoredDocument],
    elsewhere: &LocalDays,
) -> (Bill, LocalDays) {
    // Campaign, revision, local day, minute, ad, and the highest price first.
    type Key = (u64, u64, Option<u32>, Minute, u64, Reverse<Micros>);
    let mut by_terms: BTreeMap<Key, (i64, Option<&AcceptedTerms>)> = BTreeMap::new();
    for click in clicks {
        let terms = terms_of(click, accepted);
        let local_day = terms.and_then(|terms| terms.days.as_ref()).map(|days| days.local_day(click.event_time_ms));
        let price = terms.map_or(0, |terms| ct5_budget::price(click.signed_micros, terms.terms.cost_per_click_micros));
        let (revision, minute) = (terms.map_or(0, |terms| terms.revision), Minute::of(click.event_time_ms));
        let key = (click.campaign_id, revision, local_day, minute, click.ad_id, Reverse(price));
        by_terms.entry(key).or_insert((0, terms)).0 += 1;
    }
    let (mut bill, mut local_days) = (Bill::new(), LocalDays::new());
    let mut billed_today: BTreeMap<u64, i128> = BTreeMap::new();
    // After a click that does not fit, the rest of its terms and its daily budget is given away too.
    let mut closed = BTreeSet::new();
    for ((campaign_id, revision, local_day, _, _, Reverse(price_micros)), (clicks, terms)) in by_terms {
        let owed = bill.entry((campaign_id, revision)).or_insert(Owed::default());
        owed.clicks += clicks;
        let Some(AcceptedTerms { terms, days, .. }) = terms else { continue };
        let price = i128::from(price_micros);
        let daily_budget = days.as_ref().and_then(|days| days.budget_micros).map_or(i128::MAX, i128::from);
        let today = billed_today.entry(campaign_id).or_insert(0);
        let line = (campaign_id, revision, local_day.filter(|_| daily_budget < i128::MAX));
        for _ in 0..clicks {
            let local = local_day.map(|local_day| (campaign_id, local_day));
            let of = |days: &LocalDays| local.and_then(|local| days.get(&local)).copied().unwrap_or(0);
            let fits_day = of(&local_days) + of(elsewhere) + price <= daily_budget;
            let fits_whole =
                fits(day, campaign_id, i128::from(terms.budget_micros), *today + price, accepted, documents);
            if (fits_day && fits_whole && !closed.contains(&line)) || price == 0 {
                *today += price;
                owed.billed_clicks += 1;
                owed.amount_micros += price_micros;
                if let Some(local) = local.filter(|_| price > 0) {
                    *local_days.entry(local).or_default() += price;
                }
            } else {
                closed.insert(line);
            }
        }
    }
    (bill, local_days)
}

/// Everything billed up to a click fits into the budget of its terms, and so does everything that later days billed.
fn fits(
    day: Day,
    campaign_id: u64,
    budget: i128,
    today: i128,
    accepted: &[AcceptedTerms],
    documents: &[StoredDocument],
) -> bool {
    let mut before = today;
    let mut after: BTreeMap<(Day, i64), i128> = BTreeMap::new();
    for document in documents.iter().map(|stored| &stored.document) {
        for line in document.lines.iter().filter(|line| line.campaign_id == campaign_id.cast_signed()) {
            if document.day < day {
                before += i128::from(line.amount_micros);
            } else if document.day > day {
                *after.entry((document.day, line.terms_revision)).or_default() += i128::from(line.amount_micros);
            }
        }
    }
    let mut is_within = before <= budget;
    for ((_, revision), amount) in after.into_iter().filter(|(_, amount)| *amount > 0) {
        before += amount;
        let of_revision =
            |known: &&AcceptedTerms| known.terms.campaign_id == campaign_id && known.revision.cast_signed() == revision;
        let budget = accepted.iter().find(of_revision).map_or(0, |known| i128::from(known.terms.budget_micros));
        is_within &= before <= budget;
    }
    is_within
}
