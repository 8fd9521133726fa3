//! The days that invoices are for.

use clicktally_billing::Period;
use clicktally_billing::issue::drafts;

use super::issue::drafts::open;

#[test]
fn a_month_or_any_days_are_a_period() {
    let read = |text: &str| text.parse::<Period>().map(|period| period.to_string());
    assert_eq!(read("2028-02").as_deref(), Ok("2028-02-01..2028-02-29"));
    assert_eq!(read("2026-12-30..2027-01-02").as_deref(), Ok("2026-12-30..2027-01-02"));
    for refused in ["", "2026", "2026-13", "2026-01-02", "2026-01-02..2026-01-01", "..", "1969-12"] {
        assert!(read(refused).is_err(), "{refused}");
    }
    let period: Period = "2026-12".parse().unwrap();
    let service = |day: &str| {
        let line = drafts(period, &[open(day, 1, 100, None)], &[], &[]).unwrap().drafts.remove(0).lines.remove(0);
        format!("{}..{}", line.from, line.to)
    };
    assert_eq!(service("2026-12-05"), period.to_string());
    assert_eq!(service("2026-11-05"), "2026-11-01..2026-11-30");
}
