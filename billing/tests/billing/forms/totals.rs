//! Amounts in the smallest unit of a currency.

use clicktally_forms::Credited;
use clicktally_forms::invoice::{Invoice, TaxCategory, TaxRule};
use clicktally_forms::totals::{Totals, TotalsError};
use clicktally_proto::money::Currency;

use crate::forms::samples::{invoice, line};

fn totals(currency: &str, rate_basis_points: u32, lines: &[(u64, i64)]) -> Totals {
    let lines = lines.iter().map(|(clicks, price_micros)| line(*clicks, *price_micros)).collect();
    let tax = TaxRule { category: TaxCategory::Standard, rate_basis_points };
    let currency = Currency::try_from(currency.to_owned()).unwrap();
    Totals::of(&Invoice { currency, tax, lines, ..invoice() }).unwrap()
}

#[test]
fn lines_sum_to_the_total_whatever_is_lost_by_rounding() {
    // Three thirds of a cent and half a cent.
    let found = totals("EUR", 1_900, &[(1, 3_333), (1, 3_333), (1, 3_333), (1, 5_000), (100, 250_000)]);
    assert_eq!((found.lines.as_slice(), found.net), (&[0, 0, 0, 1, 2_500][..], 2_501));
    assert_eq!((found.tax, found.payable, found.written(found.payable).as_str()), (475, 2_976, "29.76"));
    let found = totals("JPY", 1_000, &[(3, 500_000), (1, 700_000)]);
    assert_eq!((found.lines.as_slice(), found.tax, found.written(2).as_str()), (&[1, 1][..], 0, "2"));
    assert_eq!(found.written(-5), "-5");
    assert_eq!(totals("USD", 0, &[]).payable, 0);
}

#[test]
fn credit_notes_for_single_clicks_never_exceed_their_invoice_and_end_at_it() {
    for price_micros in [4_999, 5_000, 25_000, 333_333] {
        let whole = Totals::of(&Invoice { lines: vec![line(7, price_micros)], ..invoice() }).unwrap();
        let mut sum = Credited::default();
        for _ in 0..7 {
            let note = Invoice { credited_before: sum, lines: vec![line(1, price_micros)], ..invoice() };
            let Totals { net, tax, .. } = Totals::of(&note).unwrap();
            sum = Credited { exact_micros: sum.exact_micros + price_micros, net: sum.net + net, tax: sum.tax + tax };
            assert!(sum.net <= whole.net && sum.tax <= whole.tax, "{sum:?} of {whole:?}");
        }
        assert_eq!((sum.net, sum.tax), (whole.net, whole.tax));
    }
}

#[test]
fn a_credit_note_makes_up_for_earlier_ones_that_were_each_rounded_alone() {
    let lines = |exact_micros, net| {
        let credited_before = Credited { exact_micros, net, tax: 0 };
        let note = Invoice { credited_before, lines: vec![line(9, 0), line(1, 100_000)], ..invoice() };
        Totals::of(&note).unwrap().lines
    };
    assert_eq!((lines(20_000, 4), lines(20_000, 0)), (vec![0, 8], vec![0, 12]));
}

#[test]
fn an_amount_that_no_form_can_show_is_an_error() {
    let lines = vec![line(u64::MAX, i64::MAX)];
    assert_eq!(Totals::of(&Invoice { lines, ..invoice() }), Err(TotalsError::Overflow));
    let lines = vec![line(1, -1)];
    assert_eq!(Totals::of(&Invoice { lines, ..invoice() }), Err(TotalsError::NegativePrice));
}
