//! Whether amounts are what the terms allow, campaign by campaign.

use std::collections::BTreeMap;

use clicktally_billing::Day;
use clicktally_billing::reconcile::{ComparedCampaign, ComparedDay, Repriced};
use clicktally_database::billing::{Amounts, BatchAmounts, CampaignAmounts, ClicksAtPrice, PricedClicks};
use clicktally_database::catalog::Terms;
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::{Currency, Micros};
use clicktally_proto::signed_price::SignedPrice;

const MAX_AHEAD_MS: u64 = 300_000;
const BASE: Minute = Minute(1_000);

/// In force `minutes` after the base.
fn terms(revision: i64, minutes: u64, price: Micros) -> Terms {
    Terms {
        campaign_id: 7,
        revision,
        advertiser_id: 1,
        name: String::new(),
        currency: Currency::USD,
        cost_per_click_micros: price,
        budget_micros: 1_000_000,
        effective_from_ms: BASE.start_ms() + minutes * 60_000,
        delivery: None,
        is_stopped: false,
        counts_whole_day: true,
    }
}

/// Counted by both, `minutes` after the base.
fn row(minutes: u32, clicks: i64, stream_micros: Micros, newest_revision: i64) -> PricedClicks {
    let minute = Minute(BASE.0 + minutes);
    PricedClicks {
        campaign_id: 7,
        minute,
        batch_clicks: clicks,
        stream_clicks: clicks,
        stream_micros,
        newest_revision,
        backdated_at_ms: 0,
        by_price: Vec::new(),
    }
}

/// Compares the rows minute by minute, as for a campaign whose price may have changed.
fn judged(terms: &[Terms], rows: &[PricedClicks], batch: BatchAmounts) -> Option<CampaignAmounts> {
    let day = Day::of(BASE.start_ms()).unwrap();
    let backdatings = BTreeMap::from([(7, rows[0].backdated_at_ms)]);
    let repriced = Repriced::all(day, terms, &backdatings).remove(&7).unwrap_or_default();
    let mut campaign = ComparedCampaign::default();
    rows.iter().for_each(|row| campaign.add_minute(row.clone(), Some(&repriced), MAX_AHEAD_MS));
    let (campaigns, batch_amounts) = ([(7, campaign)].into(), [(7, batch)].into());
    let compared = ComparedDay { day, campaigns, gaps: Vec::new(), unbilled: Vec::new(), terms, batch_amounts };
    compared.judge(MAX_AHEAD_MS).unwrap().amounts.pop()
}

fn compared(terms: &[Terms], rows: &[PricedClicks], batch_micros: Micros) -> Amounts {
    let batch = BatchAmounts { cost_micros: batch_micros, ..BatchAmounts::default() };
    let CampaignAmounts { currency, amounts: found, .. } = judged(terms, rows, batch).unwrap();
    assert_eq!(currency, terms.first().map(|terms| terms.currency));
    let difference = found.batch_micros - found.stream_micros - found.counted_micros - found.terms_changed_micros;
    assert!(difference.abs() <= found.unexplained_micros, "the causes explain the whole difference: {found:?}");
    found
}

fn unexplained(terms: &[Terms], rows: &[PricedClicks], batch_micros: Micros) -> Micros {
    compared(terms, rows, batch_micros).unexplained_micros
}

#[test]
fn one_price_must_hold_to_the_micro_on_both_sides() {
    let terms = [terms(3, 0, 100)];
    assert_eq!(unexplained(&terms, &[row(60, 8, 800, 50)], 800), 0);
    assert_eq!(unexplained(&terms, &[row(60, 8, 801, 50)], 800), 1);
    assert_eq!(unexplained(&terms, &[row(60, 8, 800, 50)], 700), 100);
    // An excess of one window does not hide the deficit of another.
    assert_eq!(unexplained(&terms, &[row(60, 8, 801, 50), row(61, 8, 799, 51)], 1_600), 2);
}

#[test]
fn signed_prices_must_hold_to_the_micro_unless_it_is_unknown_which_clicks_the_stream_has_counted() {
    let terms = [terms(3, 0, 50_000)];
    let counted = |stream_clicks, stream_micros, disputed_clicks| {
        let at = |micros, clicks, disputed_clicks| ClicksAtPrice {
            signed_price: SignedPrice::of_micros(micros),
            clicks,
            disputed_clicks,
        };
        let by_price = vec![at(0, 1, 0), at(90_000, 1, 0), at(20_000, 2, disputed_clicks)];
        [PricedClicks { stream_clicks, stream_micros, by_price, ..row(60, 4, 0, 50) }]
    };
    assert_eq!(unexplained(&terms, &counted(4, 140_000, 0), 140_000), 0);
    assert_eq!(unexplained(&terms, &counted(4, 139_999, 0), 140_002), 3);
    assert_eq!(unexplained(&terms, &counted(4, 200_000, 0), 140_000), 60_000, "the prices were ignored");
    // One click was late, and it may be any of them.
    let late = [89_999, 90_000, 120_000, 120_001].map(|spend| unexplained(&terms, &counted(3, spend, 0), 140_000));
    assert_eq!(late, [1, 0, 0, 1]);
    let judged = compared(&terms, &counted(5, 160_000, 1), 140_000);
    assert_eq!((judged.counted_micros, judged.terms_changed_micros, judged.unexplained_micros), (-20_000, 0, 0));
}

#[test]
fn the_stream_charges_nothing_until_it_gets_terms_that_are_dated_back() {
    let backdated_at_ms = BASE.start_ms() + 60 * 60_000;
    let uncharged = |minutes| [PricedClicks { backdated_at_ms, ..row(minutes, 8, 0, 50) }];
    assert_eq!([59, 90].map(|minutes| unexplained(&[terms(3, 0, 100)], &uncharged(minutes), 800)), [0, 800]);
}

#[test]
fn clicks_that_one_side_counts_explain_their_own_price() {
    let late = PricedClicks { stream_clicks: 7, stream_micros: 700, ..row(60, 8, 0, 50) };
    let found = compared(&[terms(3, 0, 100)], &[late], 800);
    assert_eq!((found.counted_micros, found.terms_changed_micros, found.unexplained_micros), (100, 0, 0));
}

#[test]
fn late_clicks_from_before_the_first_terms_are_no_change_of_terms() {
    let late = PricedClicks { stream_clicks: 0, ..row(60, 4, 0, 0) };
    let found = compared(&[terms(10, 70, 100)], &[late], 400);
    assert_eq!((found.counted_micros, found.terms_changed_micros, found.unexplained_micros), (400, 0, 0));
}

#[test]
fn terms_that_never_arrived_have_no_cause_although_newer_ones_explain_a_change() {
    // 5.00, then 3.00, which PostgreSQL never got, then 2.00.
    let known = [terms(10, 0, 500), terms(30, 120, 200)];
    let while_lost = [row(60, 100, 30_000, 25)];
    assert_eq!(unexplained(&known, &while_lost, 50_000), 20_000);
    let with_all = [terms(10, 0, 500), terms(20, 50, 300), terms(30, 120, 200)];
    assert_eq!(unexplained(&with_all, &while_lost, 30_000), 0);
    assert_eq!(unexplained(&with_all, &while_lost, 50_000), 20_000, "the batch used the wrong interval");
}

#[test]
fn a_click_from_before_a_change_that_is_counted_after_it_is_explained_by_it() {
    let terms = [terms(10, 0, 100), terms(20, 60, 300)];
    // A minute before the change, corrected after it: one click of nine came late, at the new price.
    let found = compared(&terms, &[row(59, 9, 1_100, 22)], 900);
    assert_eq!((found.terms_changed_micros, found.unexplained_micros), (-200, 0));
    assert_eq!(unexplained(&terms, &[row(59, 9, 1_100, 19)], 900), 200, "nothing was counted after the change");
    assert_eq!(unexplained(&terms, &[row(70, 9, 900, 30)], 2_700), 1_800, "long after the change");
    assert_eq!(unexplained(&terms, &[row(60, 9, 900, 22)], 2_700), 0, "dated after it, counted before it");
}

#[test]
fn nothing_is_charged_before_the_first_terms() {
    let found = compared(&[], &[row(60, 4, 0, 9)], 0);
    assert_eq!(found.unexplained_micros, 0);
    assert_eq!(unexplained(&[], &[row(60, 4, 7, 9)], 0), 7, "terms that never arrived");
    let later = [terms(10, 70, 100)];
    assert_eq!(unexplained(&later, &[row(60, 4, 0, 9)], 0), 0);
    assert_eq!(unexplained(&later, &[row(60, 4, 100, 12)], 400), 0, "one click came after them");
    assert_eq!(unexplained(&later, &[row(60, 4, 100, 9)], 400), 100, "none came after them");
}

#[test]
fn a_cluster_that_was_founded_anew_charges_nothing_before_it_has_terms_of_its_own() {
    const SECOND_CLUSTER: i64 = 1 << 48;
    let former = terms(10, 0, 100);
    let again = terms(SECOND_CLUSTER + 5, 90, 100);
    let counted_again = row(60, 8, 0, SECOND_CLUSTER + 3);
    assert_eq!(unexplained(&[former.clone(), again.clone()], &[counted_again], 800), 0);
    assert_eq!(
        unexplained(std::slice::from_ref(&former), &[row(60, 8, 0, 900)], 800),
        800,
        "a cluster knows its own terms"
    );
    assert_eq!(unexplained(&[former, again], &[row(100, 8, 700, SECOND_CLUSTER + 9)], 800), 100);
}

#[test]
fn amounts_in_two_currencies_are_not_added() {
    let euro = Terms { currency: Currency::try_from("EUR".to_owned()).unwrap(), ..terms(11, 9, 5) };
    let batch = BatchAmounts { cost_micros: 5, billed_micros: 5, billed_clicks: 1 };
    assert_eq!(judged(&[terms(10, 0, 5), euro], &[row(60, 1, 99, 12)], batch), None);
}
