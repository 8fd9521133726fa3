//! Remembers in PostgreSQL which links have counted, for as long as they are valid.
//!
//! A link is noted only after its click is stored, so no failure loses a click. Two requests that both find it unknown
//! write two copies, which the stream and the batch deduplicate. The same holds while PostgreSQL is unreachable.

use std::time::Duration;

use clicktally_capture::click_fields::IncomingClick;
use clicktally_database::billing::followed_links::{note_followed, was_followed};
use serde_json::json;
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

use crate::queries::history_error::within;
use crate::state::ApiState;

/// Links that wait in memory until PostgreSQL is back.
const UNNOTED_MAX: usize = 10_000;
const RETRY_PAUSE: Duration = Duration::from_secs(30);

static UNNOTED: Semaphore = Semaphore::const_new(UNNOTED_MAX);

#[derive(Debug, Clone, Copy)]
pub(super) struct FollowedLink {
    key: [u8; 32],
    until_s: u64,
}

impl FollowedLink {
    /// Goes by what is signed. So a link without a campaign stays the same when its ad moves to another one.
    pub(super) fn of(signed: &IncomingClick, until_s: u64) -> FollowedLink {
        let ad = signed.ad_id.as_ref().filter(|_| signed.campaign_id.is_none());
        let named = json!([signed.campaign_id, ad, signed.event_id]);
        FollowedLink { key: Sha256::digest(named.to_string()).into(), until_s }
    }

    /// False if PostgreSQL does not answer.
    pub(super) async fn has_counted(self, state: &ApiState) -> bool {
        let Some(database) = &state.postgres else { return false };
        within(state.query_deadline, was_followed(database, &self.key)).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "a signed link is counted without a check for an earlier click");
            false
        })
    }

    /// Retries until PostgreSQL answers, so call it where no browser waits.
    pub(super) async fn note(self, state: &ApiState) {
        let Some(database) = &state.postgres else { return };
        let now_s = state.clock.now_ms() / 1_000;
        let attempt = || within(state.query_deadline, note_followed(database, &self.key, self.until_s, now_s));
        let Err(error) = attempt().await else { return };
        let Ok(_place) = UNNOTED.try_acquire() else {
            tracing::warn!(%error, "a signed link is not recorded as followed, so it may count again");
            return;
        };
        loop {
            tokio::time::sleep(RETRY_PAUSE).await;
            if attempt().await.is_ok() {
                return;
            }
        }
    }
}
