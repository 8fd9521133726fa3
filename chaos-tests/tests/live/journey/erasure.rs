//! The erasure of a person who has billed clicks on both days, posted and tracked.

use std::collections::BTreeSet;

use serde_json::json;

use super::installation::Journey;
use super::senders::{address, user_id};
use crate::backup::{run, succeed};

const ERASED: u8 = 1;
/// This user id begins as the erased one does.
const NEIGHBOUR: u8 = 10;

/// An export lists every stored copy, so this counts distinct ids.
async fn exported_clicks(journey: &Journey, user: u8) -> usize {
    let export = succeed(&journey.trial, &["privacy", "export", "--user-id", &user_id(user)]).await;
    BTreeSet::from_iter(export["clicks"].as_array().unwrap().iter().map(|click| click["click_id"].to_string())).len()
}

async fn stores_with_the_person(journey: &Journey) -> Vec<String> {
    let arguments = ["privacy", "scan", "--user-id", &user_id(ERASED), "--ip-address", &address(ERASED)];
    let (_, scan, said) = run(&journey.trial, &arguments).await;
    assert_eq!(scan["unread"], json!([]), "{said}");
    let stores = scan["stores"].as_array().unwrap().iter().filter(|store| store["found"] != 0);
    stores.map(|store| store["store"].as_str().unwrap().to_owned()).collect()
}

pub(super) async fn a_person_is_erased(journey: &mut Journey) {
    let erasure = succeed(&journey.trial, &["privacy", "erase", "--user-id", &user_id(ERASED), "--wait"]).await;
    assert!(erasure["state"] == "erased" && erasure["receipt"].is_string(), "{erasure}");
    assert_eq!(stores_with_the_person(journey).await, ["kafka raw_clicks"]);
}

/// The restored backup is older than the erasure, and Kafka's copy was lost with its disk.
pub(super) async fn no_store_has_the_erased_person(journey: &mut Journey) {
    assert_eq!(stores_with_the_person(journey).await, [""; 0]);
    journey.get_when("/v1/privacy/erasures", |erasures| erasures["items"][0]["state"] == "erased").await;
    assert_eq!(exported_clicks(journey, NEIGHBOUR).await, journey.model.count(|click| click.user == NEIGHBOUR));
}
