use clicktally_proto::account::{Amounts, BilledDay, BilledDays, CampaignBills, DailyBudget, Line, LineTerms, Run};
use clicktally_proto::delivery::{LocalDay, LocalTime};
use clicktally_proto::event_time::Minute;
use proptest::prelude::*;

use super::days::ON_TIME;
use super::{Account, Days, Unitemised};

const BUDGET: LineTerms = LineTerms { from_ms: 0, budget_micros: 100, daily: None };
const DAY: u32 = 1_440;

fn charge(account: &mut Account, terms: LineTerms, batch: u32, run: Run) {
    if account.charge(run.minute, terms, batch, &[run]).is_none() {
        account.bill_again(terms.budget_micros);
    }
    assert!(account.is_sound());
}

fn billed(line: &Line, billed_micros: i64) -> CampaignBills {
    let total = Amounts { billed_micros, gross_micros: line.gross_micros(), ..Amounts::default() };
    CampaignBills { total, billed: vec![(line.clone(), billed_micros)], imported: Vec::new() }
}

proptest! {
    /// Only merged runs of several prices may make it higher, and by less than one click.
    #[test]
    fn in_whichever_order_clicks_arrive_the_account_bills_them_in_the_order_of_their_time(
        clicks in prop::collection::vec((0..100_u32, 1..3_u64, 1..10_i64, 0..3_u32), 0..120),
        budget_micros in 0..400_i64,
    ) {
        let (mut account, terms) = (Account::default(), LineTerms { budget_micros, ..BUDGET });
        let mut runs = Vec::new();
        for &(minute, ad_id, price_micros, batch) in &clicks {
            runs.push(Run::of(Minute(minute), ad_id, price_micros, 1));
            charge(&mut account, terms, batch, runs[runs.len() - 1]);
        }
        runs.sort_by_key(Run::rank);
        let sums = runs.iter().scan(0, |sum, run| { *sum += run.micros; Some(*sum) });
        let expected = sums.take_while(|sum| *sum <= budget_micros).last().unwrap_or(0);
        let error = account.amounts().billed_micros - expected;
        prop_assert!(error == 0 || clicks.len() > 32 && error.abs() < 10, "{error}");
        prop_assert_eq!(account.amounts().gross_micros, runs.iter().map(|run| run.micros).sum::<i64>());
    }
}

#[test]
fn a_late_click_shares_the_daily_budget_of_its_billed_day_until_a_run_has_read_it() {
    let daily = Some(DailyBudget { day: LocalDay(0), midnight: Minute(0), budget_micros: 7 });
    let (mut account, terms) = (Account::default(), LineTerms { daily, ..BUDGET });
    charge(&mut account, terms, ON_TIME, Run::of(Minute(9), 1, 1, 6));
    // The run finds that one of the six clicks is invalid.
    let line = |clicks| Line { day: 0, terms, runs: vec![Run::of(Minute(9), 1, 1, clicks)], free_micros: 0 };
    for _ in 0..2 {
        account.hand_over(billed(&line(5), 5), (0, 0), |_, batch| batch == ON_TIME, 100);
        account.bill_again(100);
        assert_eq!(account.amounts().billed_micros, 5);
    }
    charge(&mut account, terms, 1, Run::of(Minute(3), 1, 1, 4));
    assert_eq!((account.amounts().billed_micros, account.amounts().gross_micros), (7, 9));
    assert!(!account.lacks(&billed(&line(5), 5), 0, |_, batch| batch == ON_TIME));
    account.hand_over(billed(&line(9), 7), (0, 1), |_, _| true, 100);
    assert_eq!(account.bill_again(100).spent_on_micros(LocalDay(0), &LocalTime::utc()), 7);
    assert_eq!((account.amounts().billed_micros, account.amounts().gross_micros), (7, 9));
}

#[test]
fn a_first_daily_budget_counts_the_evening_of_a_bill_that_has_one_sum_for_its_day() {
    let zone = LocalTime::new("east".to_owned(), vec![(Minute(0), 120)]).unwrap();
    // The second run has found four invalid clicks, and the third has also read nine late ones.
    for (clicks, evening_micros) in [(30, 10), (26, 6), (35, 10)] {
        let mut account = Account::default();
        charge(&mut account, BUDGET, ON_TIME, Run::of(Minute(60), 1, 1, 20));
        charge(&mut account, BUDGET, ON_TIME, Run::of(Minute(DAY - 60), 1, 1, 10));
        let line = Line { day: 0, terms: BUDGET, runs: vec![Run::of(Minute(60), 1, 1, clicks)], free_micros: 0 };
        account.hand_over(billed(&line, line.gross_micros()), (0, 1), |_, _| true, 100);
        let walk = account.bill_again(100);
        let spent = [0, DAY].map(|minute| walk.spent_on_micros(zone.day(Minute(minute)), &zone));
        assert_eq!(spent, [line.gross_micros() - evening_micros, evening_micros]);
    }
}

#[test]
fn an_account_without_bills_stays_bounded_and_exact_and_counts_no_day_twice_once_they_come() {
    let (mut account, terms) = (Account::default(), LineTerms { budget_micros: 10_000, ..BUDGET });
    (0..600).for_each(|day| charge(&mut account, terms, ON_TIME, Run::of(Minute(day * DAY), 1, 2, 1)));
    assert!(matches!(account.unitemised, Some(Unitemised { last_day: 567, .. })));
    for days in [50, 300, 600] {
        let total = Amounts { billed_micros: 2 * i64::from(days), ..Amounts::default() };
        account.hand_over(
            CampaignBills { total, ..CampaignBills::default() },
            (600, days),
            |day, _| day < days,
            10_000,
        );
        account.bill_again(10_000);
        assert_eq!(account.amounts().billed_micros, 1_200, "{days} days are billed");
    }
    assert_eq!(account.unitemised, None);
}

#[test]
fn a_day_of_many_edits_stays_bounded_and_keeps_its_daily_budget() {
    let mut account = Account::default();
    for minute in 0..700 {
        let daily = Some(DailyBudget { day: LocalDay(0), midnight: Minute(0), budget_micros: 650 });
        let terms = LineTerms { from_ms: minute.into(), budget_micros: 10_000, daily };
        charge(&mut account, terms, ON_TIME, Run::of(Minute(minute), 1, 1, 1));
    }
    assert_eq!((account.amounts().billed_micros, account.unitemised), (650, None));
}

#[test]
fn a_run_covers_only_the_batches_that_it_has_read_whole() {
    let mut days = Days::default();
    days.charge(5, 0, 10, None);
    let batches = [(20, 0), (30, 600_000), (40, 600_001)].map(|(offset, at_ms)| days.charge(5, 0, offset, Some(at_ms)));
    let run = |read_to| BilledDay { day: 5, read_to: Some([read_to; 16]) };
    assert!(days.coverage(&run(10), true).is_none() && days.coverage(&run(11), false).is_none());
    for (read_to, covered) in [(11, [false; 3]), (35, [true, false, false]), (41, [true; 3])] {
        let billed = BilledDays { open_day: 9, first_day: 9, days: vec![run(read_to)] };
        assert_eq!(batches.map(|batch| days.covers(&billed, 5, batch)), covered);
        assert_eq!(days.open_day(&billed), if covered[2] { 9 } else { 5 });
        days.hand_over(&billed, true);
        assert_eq!(days.charged().count(), usize::from(!covered[2]));
    }
}
