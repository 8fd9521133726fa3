//! The numbers and dates of invoices.

use chrono::NaiveDate;
use clicktally_billing::issue::Numbering;

#[test]
fn dates_never_go_back() {
    let day = |text: &str| text.parse::<NaiveDate>().unwrap();
    let (monday, friday) = (day("2026-12-14"), day("2026-12-18"));
    assert_eq!(Numbering::after(None, monday), Numbering { next: 1, issued_on: monday });
    assert_eq!(Numbering::after(Some((7, friday)), monday), Numbering { next: 8, issued_on: friday });
    assert_eq!(Numbering::after(Some((7, monday)), friday), Numbering { next: 8, issued_on: friday });
}
