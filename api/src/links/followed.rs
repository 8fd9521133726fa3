//! Remembers in PostgreSQL which links have counted, for as long as they are valid.
//!
//! A link is noted only after its click is stored, so no failure of PostgreSQL loses a click. Two requests that both
//! find it unknown write two copies, which the stream and the batch deduplicate. The same holds while PostgreSQL is
//! unreachable.

use std::collections::HashSet;
use std::time::Duration;

use clicktally_capture::click_fields::IncomingClick;
use clicktally_database::billing::followed_links::{FollowedLink, followed_among, note_followed};
use serde_json::json;
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

use crate::queries::history_error::within;
use crate::state::ApiState;

/// The browser waits meanwhile, and the click's lease runs.
const LOOK_UP_DEADLINE: Duration = Duration::from_millis(500);
/// Links that wait in memory until PostgreSQL is back.
const UNNOTED_MAX: usize = 10_000;
const RETRY_PAUSE: Duration = Duration::from_secs(30);

static UNNOTED: Semaphore = Semaphore::const_new(UNNOTED_MAX);

/// Goes by what is signed. So a link without a campaign stays the same when its ad moves to another one.
pub(super) fn link_of(signed: &IncomingClick<'_>, until_s: u64) -> FollowedLink {
    let ad = signed.ad_id.as_ref().filter(|_| signed.campaign_id.is_none());
    let named = json!([signed.campaign_id, ad, signed.event_id]);
    FollowedLink { key: Sha256::digest(named.to_string()).into(), until_s }
}

/// Empty if PostgreSQL does not answer.
pub(super) async fn counted_among(state: &ApiState, links: &[FollowedLink]) -> HashSet<[u8; 32]> {
    let Some(database) = state.postgres.as_ref().filter(|_| !links.is_empty()) else { return HashSet::new() };
    let counted = within(LOOK_UP_DEADLINE, followed_among(database, links)).await;
    HashSet::from_iter(counted.unwrap_or_else(|error| {
        tracing::warn!(%error, links = links.len(), "signed links are counted without a check for an earlier click");
        Vec::new()
    }))
}

/// Retries until PostgreSQL answers.
pub(super) async fn note_followed_links(state: &ApiState, links: &[FollowedLink]) {
    let Some(database) = state.postgres.as_ref().filter(|_| !links.is_empty()) else { return };
    let now_s = state.clock.now_ms() / 1_000;
    let attempt = || within(state.query_deadline, note_followed(database, links, now_s));
    let Err(error) = attempt().await else { return };
    let Ok(_places) = UNNOTED.try_acquire_many(u32::try_from(links.len()).unwrap_or(u32::MAX)) else {
        tracing::warn!(%error, links = links.len(), "signed links are not recorded as followed, so they may count again");
        return;
    };
    loop {
        tokio::time::sleep(RETRY_PAUSE).await;
        if attempt().await.is_ok() {
            return;
        }
    }
}
