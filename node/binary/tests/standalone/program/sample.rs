//! `clicktally up --sample`: its history, and its folder.

use std::collections::BTreeSet;

use clicktally_program::tools::sample::Sample;
use clicktally_program::tools::sample::cast::{Calendar, Campaign, Cast};
use clicktally_program::tools::sample::clicks::history;
use clicktally_proto::click::robots::declares_a_robot;
use clicktally_proto::text::time::parse_time;

const ROBOT: &str = "Googlebot/2.1";

#[test]
fn history_ends_with_the_newest_day_that_can_be_finalised() {
    for (now, last_month, history) in [
        ("2026-12-30T18:00:00Z", "2026-11-01..2026-11-30", "2026-10-30..2026-12-29"),
        ("2027-01-01T00:10:00Z", "2026-11-01..2026-11-30", "2026-10-31..2026-12-30"),
        ("2027-01-01T01:00:00Z", "2026-12-01..2026-12-31", "2026-11-01..2026-12-31"),
    ] {
        let calendar = Calendar::at(parse_time(now).unwrap()).unwrap();
        assert_eq!([calendar.last_month.to_string(), calendar.history.to_string()], [last_month, history]);
    }
}

#[test]
fn the_history_repeats_itself_and_only_one_campaign_exceeds_its_budget() {
    let cast = Cast::read().unwrap();
    // The shortest history, and the longest.
    for (now, days) in [("2027-03-01T12:00:00Z", 61), ("2027-01-31T12:00:00Z", 62)] {
        let calendar = Calendar::at(parse_time(now).unwrap()).unwrap();
        let clicks = history(&cast, calendar).unwrap();
        assert!(clicks == history(&cast, calendar).unwrap(), "the same calendar gives the same clicks");
        assert_eq!(clicks.iter().map(|click| &click.timestamp[..10]).collect::<BTreeSet<_>>().len(), days);
        let exceeds = |campaign: &&Campaign| {
            let valid = clicks.iter().filter(|click| click.campaign_id == campaign.id && click.user_agent != ROBOT);
            valid.count() as u64 * campaign.price_cents > campaign.budget * 100
        };
        let capped = cast.campaigns().map(|(_, campaign)| campaign).filter(exceeds);
        assert_eq!(capped.map(|campaign| campaign.id.as_str()).collect::<Vec<_>>(), ["clearance"]);
    }
}

#[test]
fn only_the_robot_declares_itself() {
    let cast = Cast::read().unwrap();
    let clicks = history(&cast, Calendar::at(parse_time("2027-03-01T12:00:00Z").unwrap()).unwrap()).unwrap();
    let agents: BTreeSet<&str> = clicks.iter().map(|click| click.user_agent).collect();
    let (robots, devices): (Vec<&str>, Vec<&str>) = agents.iter().partition(|agent| declares_a_robot(agent.as_bytes()));
    assert_eq!((robots, devices.len()), (vec![ROBOT], 5));
}

#[tokio::test]
async fn the_sample_and_other_data_never_share_a_folder() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    std::fs::write(folder.join("layout.toml"), "").unwrap();
    let refusal = Sample::open(folder, None).await.err().unwrap().to_string();
    assert!(refusal.contains("is not empty"), "{refusal}");
    let settings = folder.join("settings.toml");
    std::fs::write(&settings, "[archive]\nlocation = '/srv/real'").unwrap();
    let refusal = Sample::open(folder, Some(&settings)).await.err().unwrap().to_string();
    assert!(refusal.starts_with("archive.location could mix"), "{refusal}");
    Sample::require_absent(folder).unwrap();
    std::fs::write(folder.join("sample.toml"), "").unwrap();
    assert!(Sample::require_absent(folder).unwrap_err().to_string().contains("add --sample"));
}
