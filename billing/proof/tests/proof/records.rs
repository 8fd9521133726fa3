//! What a billed day and a click look like when they are hashed.

use chrono::NaiveDate;
use clicktally_proof::records::{ClickRecord, DayRecord};

const CLICK: &str = "clicktally-click/1";
const COLLIDING_CLICK: &str = "clicktally-click/2";

#[test]
fn records_are_read_as_they_are_written_and_in_no_other_form() {
    let day = DayRecord {
        day: NaiveDate::from_ymd_opt(2026, 12, 1).unwrap(),
        revision: 1,
        line: 1,
        campaign: "été 🌞".to_owned(),
        currency: "USD".to_owned(),
        price_micros: 250_000,
        clicks: 3,
        billed_before: 0,
        clicks_root: [7; 32],
    };
    let text = day.to_string();
    assert_eq!(DayRecord::read(&text), Some(day.clone()));
    for other in [
        text.replace("\t3\t", "\t03\t"),
        text.replace("\t3\t", "\t+3\t"),
        text.replace("12-01", "12-1"),
        format!("{text}\t"),
        text[1..].to_owned(),
    ] {
        assert_eq!(DayRecord::read(&other), None, "{other}");
    }
    let click = ClickRecord {
        arrival_ms: 1_796_083_300_000,
        partition: 3,
        offset: 5,
        place: 0,
        click_id: u64::MAX,
        campaign: day.campaign.clone(),
        ad: "ad_456".to_owned(),
        event_time_ms: 1_796_083_200_000,
        event_hash: None,
    };
    let colliding = ClickRecord { event_hash: Some([7; 32]), ..click.clone() };
    assert_eq!(ClickRecord::read(&colliding.to_string()), Some(colliding.clone()));
    assert_eq!(ClickRecord::read(&colliding.to_string().replace(COLLIDING_CLICK, CLICK)), None);
    assert_eq!(ClickRecord::read(&click.to_string().replace(CLICK, COLLIDING_CLICK)), None);
    assert_eq!(ClickRecord::read(&click.to_string()), Some(click.clone()));
    assert!(click.is_of(&day));
    assert!(!ClickRecord { event_time_ms: 1_796_083_199_999, ..click }.is_of(&day));
}
