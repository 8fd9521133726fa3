//! An invoice as FOCUS 1.2 wants it, the table in which finance teams collect the costs of all their suppliers.

use chrono_tz::Tz;
use clicktally_forms::focus;
use clicktally_forms::invoice::Invoice;
use clicktally_forms::totals::Totals;

use super::samples::invoice;
use super::tables_and_pdf::column;

#[test]
fn days_begin_as_their_zone_says() {
    let beginning = |day: &str, time_zone: Tz| {
        let invoice = Invoice { from: day.parse().unwrap(), time_zone, ..invoice() };
        column(&focus::write(&invoice, &Totals::of(&invoice).unwrap()).unwrap(), "BillingPeriodStart").remove(0)
    };
    assert_eq!(beginning("2026-07-01", Tz::Europe__Berlin), "2026-06-30T22:00:00Z");
    // Clocks went from 0:00 to 1:00, and a whole day was left out.
    assert_eq!(beginning("2018-11-04", Tz::America__Sao_Paulo), "2018-11-04T03:00:00Z");
    assert_eq!(beginning("2011-12-30", Tz::Pacific__Apia), "2011-12-30T10:00:00Z");
}
