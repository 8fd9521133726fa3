//! The impressions of a report's rows.

use clicktally_database::reports::{Breakdown, ReportQuestion, ReportSubject};
use clicktally_proto::event_time::Minute;

fn levels(bounds: &[u32]) -> Vec<(&'static str, u32, u32)> {
    let asked = ReportQuestion {
        subject: ReportSubject::Campaigns(vec![1]),
        filter: Default::default(),
        breakdown: Breakdown::default(),
        bounds: bounds.iter().copied().map(Minute).collect(),
        after: None,
        rows_max: 1,
    };
    asked.impression_levels().into_iter().map(|(level, part)| (level, part.start.0, part.end.0)).collect()
}

#[test]
fn a_period_gets_impressions_only_for_whole_hours_or_from_a_day_up() {
    assert_eq!(levels(&[59, 60, 61]), []);
    assert_eq!(levels(&[30, 60, 120, 180, 200]), [("campaign_hour", 60, 180)]);
    assert_eq!(levels(&[1_110, 2_550]), [("campaign_hour", 1_110, 2_550)], "a day in India");
    let week = [("campaign_hour", 1_380, 1_440), ("campaign_day", 1_440, 10_080), ("campaign_hour", 10_080, 11_460)];
    assert_eq!(levels(&[1_380, 11_460]), week);
}
