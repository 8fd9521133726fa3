//! An ad server misspells a campaign, and finance assigns the clicks after their day is final.

use clicktally_proto::identity::id_text::id_of;
use clicktally_proto::identity::shard_key::Partitioner;
use serde_json::json;

use super::calendar::SECOND_DAY;
use super::installation::Journey;
use super::model::Clicker::Person;
use super::senders::{clicks, send};
use super::{nightly, reports};

const UNKNOWN: &str = "/v1/billing/unknown_campaigns";

/// It is in the other Raft group, so the campaign's proof must merge the clicks of both.
pub(super) fn name() -> &'static str {
    let group = |text| Partitioner::new(2).group(id_of(text).unwrap());
    ["Autumn", "AUTUMN", "autum", "autumm", "atumn"].into_iter().find(|name| group(name) != group("autumn")).unwrap()
}

pub(super) async fn a_campaign_is_misspelt(journey: &mut Journey) {
    let misspelt = clicks(Person, 60..63, name(), "boots");
    for answer in send(journey, &misspelt).await {
        assert_eq!(answer["unknown_campaigns"], json!({ name(): "autumn" }), "{answer}");
        let id = |place: usize| answer["results"][place]["click_id"].as_str().unwrap().to_owned();
        journey.model.misspelt = misspelt.iter().enumerate().map(|(place, click)| (click.clone(), id(place))).collect();
    }
}

pub(super) async fn its_clicks_are_announced_before_their_day_is_billed(journey: &mut Journey) {
    journey.get_when(UNKNOWN, |open| open["open_clicks"] == 3).await;
}

pub(super) async fn its_clicks_are_assigned_after_their_day_is_final(journey: &mut Journey) {
    let listed = json!({
        "campaign_id": name(), "clicks": 3, "first_day": SECOND_DAY, "last_day": SECOND_DAY, "near_match": "autumn",
    });
    assert_eq!(journey.get(UNKNOWN).await["items"], json!([listed]));
    let decision = json!({ "campaign_id": name(), "assign_to": "autumn", "reason": "misspelt" });
    assert_eq!(journey.post(&format!("{UNKNOWN}/decisions"), &decision).await["clicks"], 3);
    journey.model.assign_misspelt("autumn");
    nightly::bill(journey, &["night"], &[], false).await;
    reports::until_as_modelled(journey).await;
    assert_eq!(journey.get(UNKNOWN).await["open_clicks"], 0);
}
