//! Which clicks of a campaign-day are billed.

use std::collections::BTreeMap;

use clicktally_billing::bill::{UnbilledCause, bill, bill_by};
use clicktally_database::billing::{BilledByCampaign, BilledElsewhere, ClickOrder, TermsTimeline, Usage};
use clicktally_database::catalog::Terms;
use clicktally_proto::account::{Amounts, UNMERGED_RUNS};
use clicktally_proto::delivery::{Delivery, LocalDay, LocalTime, Pacing};
use clicktally_proto::event_time::Minute;
use clicktally_proto::limits::BUDGET_MICROS_MAX;
use clicktally_proto::money::Currency;
use clicktally_proto::signed_price::SignedPrice;
use proptest::prelude::*;

pub(super) fn terms(revision: i64, price: i64, budget: i64) -> Terms {
    Terms {
        campaign_id: 1,
        revision,
        advertiser_id: 9,
        name: "shoes".to_owned(),
        currency: Currency::USD,
        cost_per_click_micros: price,
        budget_micros: budget,
        effective_from_ms: 0,
        delivery: None,
        is_stopped: false,
        counts_whole_day: true,
    }
}

pub(super) fn usage(terms_revision: i64, clicks: u64) -> Usage {
    Usage { campaign_id: 1, terms_revision, clicks, ..Usage::default() }
}

fn billed_before(earlier_micros: i64) -> BilledElsewhere {
    BilledElsewhere { earlier_micros, ..BilledElsewhere::default() }
}

pub(super) fn earlier(earlier_micros: i64) -> BilledByCampaign {
    BTreeMap::from([((1, Currency::USD), billed_before(earlier_micros))])
}

fn amounts(usages: &[Usage], timeline: &TermsTimeline, elsewhere: &BilledByCampaign) -> Vec<i64> {
    bill(usages, timeline, elsewhere).unwrap().billed.iter().map(|billed| billed.amount_micros).collect()
}

#[test]
fn a_budget_applies_as_of_the_click() {
    let timeline = TermsTimeline::new([terms(1, 100, 1_000), terms(2, 100, 500), terms(3, 100, 1_200)]);
    // Lowered under what was billed: nothing is taken back, and nothing more is billed before it is raised.
    assert_eq!(amounts(&[usage(1, 8), usage(2, 3), usage(3, 9)], &timeline, &earlier(0)), [800, 0, 400]);
    // The amounts are equal if each revision's clicks are on a day of their own.
    assert_eq!(amounts(&[usage(2, 3)], &timeline, &earlier(800)), [0]);
    assert_eq!(amounts(&[usage(3, 9)], &timeline, &earlier(800)), [400]);
    // A raised budget pays for no earlier click.
    assert_eq!(amounts(&[usage(2, 9), usage(3, 1)], &timeline, &earlier(0)), [500, 100]);
}

#[test]
fn a_day_that_is_run_after_a_later_one_leaves_that_one_its_budget() {
    let timeline = TermsTimeline::new([terms(1, 100, 1_000), terms(2, 100, 500), terms(3, 100, 2_000)]);
    let later = |later: &[(i64, i64)]| {
        let billed = BilledElsewhere { later: later.to_vec(), ..BilledElsewhere::default() };
        BTreeMap::from([((1, Currency::USD), billed)])
    };
    assert_eq!(amounts(&[usage(1, 9)], &timeline, &later(&[(2, 400)])), [100], "500 were agreed on the later day");
    assert_eq!(amounts(&[usage(1, 9)], &timeline, &later(&[(2, 0), (3, 1_500)])), [500], "and 2,000 after it");
    assert_eq!(amounts(&[usage(1, 9)], &timeline, &later(&[(7, 1)])), [0], "terms that are not there any more");
}

#[test]
fn clicks_that_were_invoiced_as_given_away_stay_free_when_budget_is_freed() {
    let timeline = TermsTimeline::new([terms(1, 100, 500)]);
    let freed = BilledElsewhere { given_away: BTreeMap::from([((1, 100), 3)]), ..billed_before(300) };
    let freed = BTreeMap::from([((1, Currency::USD), freed)]);
    let billed = [2, 3, 4, 9].map(|clicks| amounts(&[usage(1, clicks)], &timeline, &freed)[0]);
    assert_eq!(billed, [0, 0, 100, 200], "only further clicks are billed, within the budget");
}

const CENT: i64 = 10_000;

fn signed(minute: u32, ad_id: u64, cents: i64, clicks: u64) -> Usage {
    Usage { minute: Minute(minute), ad_id, signed_price: SignedPrice::of_micros(cents * CENT), ..usage(1, clicks) }
}

#[test]
fn the_first_click_that_does_not_fit_closes_its_line() {
    let timeline = TermsTimeline::new([terms(1, 99 * CENT, 100 * CENT), terms(2, 10 * CENT, 100 * CENT)]);
    let usages =
        [signed(9, 1, 90, 1), signed(2, 2, 10, 1), signed(2, 1, 10, 1), signed(2, 1, 30, 3), signed(1, 7, 20, 1)];
    let usages = [&usages[..], &[Usage { minute: Minute(10), ..usage(2, 9) }]].concat();
    let by_time = bill(&usages, &timeline, &earlier(0)).unwrap();
    // At 90, 30, 20 and 10 cents. The next terms get the 20 cents that are left.
    assert_eq!(Vec::from_iter(by_time.billed.iter().map(|billed| billed.billed_clicks)), [0, 2, 1, 0, 2]);
    let cuts = by_time.cuts.iter().map(|cut| (cut.price_micros / CENT, cut.minute.0, cut.ad_id, cut.billed_clicks));
    assert_eq!(Vec::from_iter(cuts), [(10, 2, 1, 0), (30, 2, 1, 2), (90, 9, 1, 0), (10, 10, 0, 2)]);

    let by_price = bill_by(ClickOrder::ByPrice, &usages, &timeline, &earlier(0)).unwrap();
    assert_eq!(Vec::from_iter(by_price.billed.iter().map(|billed| billed.billed_clicks)), [1, 0, 0, 1, 0]);
    assert_eq!(by_price.cuts, []);
}

#[test]
fn a_click_that_was_invoiced_as_given_away_still_closes_its_line() {
    let timeline = TermsTimeline::new([terms(1, 99 * CENT, 25 * CENT)]);
    let invoiced = BilledElsewhere { given_away: BTreeMap::from([((1, 10 * CENT), 1)]), ..billed_before(0) };
    let usages = [signed(1, 1, 10, 3), signed(2, 1, 3, 1)];
    let bill = bill(&usages, &timeline, &BTreeMap::from([((1, Currency::USD), invoiced)])).unwrap();
    let (line, billed_micros) = &bill.accounts[0].lines[0];
    assert_eq!((*billed_micros, line.runs[0].micros), (20 * CENT, 30 * CENT));
}

#[test]
fn an_account_has_few_runs_and_keeps_the_one_that_closed_its_line() {
    let timeline = TermsTimeline::new([terms(1, 99 * CENT, 1_505 * CENT)]);
    let mut usages = Vec::from_iter((0..1_000).map(|minute| signed(minute, 1, 10 + 10 * i64::from(minute % 2), 1)));
    (usages[0].invalid_clicks, usages[0].given_back_clicks) = (3, 2);
    usages[99..].iter_mut().for_each(|usage| usage.late_clicks = 1);
    let account = bill(&usages, &timeline, &earlier(0)).unwrap().accounts.remove(0);
    let amounts = Amounts {
        billed_micros: 1_500 * CENT,
        gross_micros: 15_000 * CENT,
        late_micros: 20 * CENT,
        given_back_micros: 20 * CENT,
        given_back_clicks: 2,
    };
    assert_eq!(account.amounts, amounts);
    let [(line, billed_micros)] = &account.lines[..] else { panic!("{account:?}") };
    assert_eq!((*billed_micros, line.gross_micros()), (amounts.billed_micros, amounts.gross_micros));
    let runs = Vec::from_iter(line.runs.iter().map(|run| (run.minute.0, run.is_mixed)));
    assert_eq!((&runs[..3], runs.len()), (&[(0, true), (100, false), (101, true)][..], 3 + UNMERGED_RUNS));
}

#[test]
fn the_parts_of_a_local_day_share_its_budget() {
    let with_days = |revision, daily_budget_micros| Terms {
        delivery: Some(Delivery { daily_budget_micros, pacing: Pacing::Even, ..Delivery::always(LocalTime::utc()) }),
        ..terms(revision, 100, 1_500)
    };
    let timeline = TermsTimeline::new([with_days(1, Some(500)), with_days(2, Some(700)), with_days(3, None)]);
    let on = |revision, day, clicks| Usage { local_day: Some(LocalDay(day)), ..usage(revision, clicks) };
    let usages = [on(1, 8, 9), on(1, 9, 3), on(2, 9, 9), on(3, 9, 9)];
    // The day before has billed 400 of local day 8.
    let local_days = BTreeMap::from([(LocalDay(8), 400)]);
    let elsewhere = BilledElsewhere { earlier_micros: 400, local_days, ..BilledElsewhere::default() };
    let bill = bill(&usages, &timeline, &BTreeMap::from([((1, Currency::USD), elsewhere)])).unwrap();
    // 100 and 300; 400 up to the day's 700; and the 300 that the campaign has left.
    assert_eq!(bill.billed.iter().map(|billed| billed.amount_micros).collect::<Vec<_>>(), [400, 400, 300]);
    assert_eq!(bill.billed[0].usage.clicks, 12);
    assert_eq!(bill.billed[0].unbilled_cause, Some(UnbilledCause::BudgetCap));
    let days: Vec<_> = bill.local_days.iter().map(|day| (day.local_day.0, day.amount_micros)).collect();
    assert_eq!(days, [(8, 100), (9, 1_000)]);
}

#[test]
fn what_the_budget_does_not_cover_is_given_away_in_whole_clicks_and_named() {
    let timeline = TermsTimeline::new([terms(1, 300, 1_000)]);
    let billed = bill(&[usage(1, 5)], &timeline, &BTreeMap::new()).unwrap().billed;
    assert_eq!((billed[0].billed_clicks, billed[0].amount_micros), (3, 900));
    assert_eq!(billed[0].unbilled_cause, Some(UnbilledCause::BudgetCap));
    // Other days left 350: one click more would cost 600.
    let billed = bill(&[usage(1, 5)], &timeline, &earlier(650)).unwrap().billed;
    assert_eq!((billed[0].billed_clicks, billed[0].amount_micros), (1, 300));
}

#[test]
fn clicks_of_a_campaign_without_terms_are_not_billable_and_shown_so() {
    let billed = bill(&[usage(0, 5)], &TermsTimeline::default(), &BTreeMap::new()).unwrap().billed;
    assert_eq!((billed[0].billed_clicks, billed[0].unbilled_cause), (0, Some(UnbilledCause::UnknownCampaign)));
}

#[test]
fn terms_in_a_currency_since_left_are_billed_in_it_and_against_their_own_budget() {
    let euro = Currency::try_from("EUR".to_owned()).unwrap();
    let in_euro = |revision| Terms { currency: euro, ..terms(revision, 1, 100) };
    let timeline = TermsTimeline::new([terms(1, 10, 100), terms(2, 10, 70), in_euro(3)]);
    let usages = [usage(1, 5), usage(2, 5), usage(3, 5)];
    let elsewhere = BTreeMap::from([((1, euro), billed_before(98)), ((1, Currency::USD), billed_before(0))]);
    let billed = bill(&usages, &timeline, &elsewhere).unwrap().billed;
    // Seven of ten clicks in dollars, and the euros that other days billed leave room for two clicks.
    assert_eq!(billed.iter().map(|b| b.billed_clicks).collect::<Vec<_>>(), [5, 2, 2]);
    assert_eq!(billed.iter().map(|b| b.amount_micros).collect::<Vec<_>>(), [50, 20, 2]);
}

#[test]
fn no_budget_is_larger_than_its_bound_whatever_old_terms_say() {
    let timeline = TermsTimeline::new([terms(1, BUDGET_MICROS_MAX / 2, i64::MAX)]);
    let billed = bill(&[usage(1, 5)], &timeline, &BTreeMap::new()).unwrap().billed;
    assert_eq!((billed[0].billed_clicks, billed[0].amount_micros), (2, BUDGET_MICROS_MAX));
    let timeline = TermsTimeline::new([terms(1, 5_000_000_000_000_000_000, i64::MAX)]);
    assert_eq!(bill(&[usage(1, 5)], &timeline, &BTreeMap::new()).unwrap().billed[0].billed_clicks, 0);
}

#[test]
fn a_price_that_overflows_is_an_error_not_a_wrong_amount() {
    let timeline = TermsTimeline::new([terms(1, 0, 0)]);
    assert_eq!(bill(&[usage(1, u64::MAX)], &timeline, &BTreeMap::new()).ok(), None);
}

proptest! {
    #[test]
    fn no_campaign_is_ever_billed_beyond_its_budget(
        budget in 0_i64..1_000_000, elsewhere in 0_i64..1_500_000,
        prices in proptest::collection::vec(0_i64..5_000, 1..4), clicks in 0_u64..1_000) {
        let timeline = TermsTimeline::new((1..).zip(&prices).map(|(revision, price)| terms(revision, *price, budget)));
        let usages: Vec<Usage> = (1..).zip(&prices).map(|(revision, _)| usage(revision, clicks)).collect();
        let billed = bill(&usages, &timeline, &earlier(elsewhere)).unwrap().billed;
        let total: i64 = billed.iter().map(|b| b.amount_micros).sum();
        prop_assert!(total <= (budget - elsewhere).max(0));
        for b in &billed {
            prop_assert_eq!(b.unbilled_cause.is_some(), b.billed_clicks < b.usage.clicks);
        }
    }
}
