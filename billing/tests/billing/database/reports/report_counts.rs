//! The counts of a row of a report.

use clicktally_database::reports::{Marked, ReportCounts};

#[test]
fn marks_keep_the_gross_clicks_and_take_no_figure_below_zero() {
    let after = |clicks, micros| {
        let mut row = ReportCounts { clicks: 10, invalid_clicks: 2, spend_micros: 50, ..ReportCounts::default() };
        row.subtract(Marked { clicks, micros, ..Marked::default() });
        (row.clicks, row.invalid_clicks, row.sophisticated_clicks, row.spend_micros)
    };
    assert_eq!(after(4, 20), (6, 6, 4, 30));
    assert_eq!(after(11, 45), (0, 12, 10, 0));
    assert_eq!(after(9, 60), (1, 11, 9, 0));
    assert_eq!(after(-3, -10), (12, 0, 0, 60));
}
