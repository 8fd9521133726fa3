//! Remembers in PostgreSQL which links have counted, for as long as they are valid.
//!
//! A link is noted only after its click is stored, so no failure of PostgreSQL loses a click. Two requests that both
//! find it unknown write two copies, which the stream and the batch deduplicate. The same holds while PostgreSQL is
//! unreachable.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use clicktally_capture::click_fields::IncomingClick;
use clicktally_database::billing::followed_links::{FollowedLink, followed_among, note_followed};
use futures::future::join_all;
use serde_json::json;
use sha2::{Digest, Sha256};
use tokio::sync::{OwnedRwLockReadGuard, Semaphore, oneshot};

use super::writing::{self, PATIENCE, VISITS_MAX, write};
use crate::access::source::SIGNED_LINK;
use crate::capture::post_clicks::count;
use crate::quality::findings::Findings;
use crate::queries::history_error::within;
use crate::state::ApiState;
use crate::state::link_queue::Visit;

/// How long a click waits for others to share its query.
const LINGER: Duration = Duration::from_millis(10);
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

/// Writes the click, unless its link has counted. Returns once that is done, or the browser has waited long enough.
pub(super) async fn write_once(state: &Arc<ApiState>, link: FollowedLink, visit: Visit) {
    let (waiter, written) = oneshot::channel();
    if let Some(writing) = state.link_queue.push((link, visit, waiter)).await {
        tokio::spawn(write_queued(Arc::clone(state), writing));
    }
    let _dropped_or_late = tokio::time::timeout(PATIENCE, written).await;
}

async fn write_queued(state: Arc<ApiState>, writing: OwnedRwLockReadGuard<()>) {
    tokio::time::sleep(LINGER).await;
    let (links, visits, waiters): (Vec<FollowedLink>, Vec<Visit>, Vec<_>) =
        state.link_queue.take().into_iter().collect();
    let counted = counted_among(&state, &links).await;
    let (mut new, mut repeats) = (Vec::new(), Findings::default());
    for (link, visit) in links.iter().zip(visits) {
        if counted.contains(&link.key) {
            count("repeated", 1);
            writing::note(&state, &visit, true, &mut repeats);
        } else {
            new.push(visit);
        }
    }
    if !counted.is_empty() {
        state.quality.add(SIGNED_LINK, state.clock.now_ms(), repeats);
    }
    let mut writes = Vec::new();
    while !new.is_empty() {
        let visits = Vec::from_iter(new.drain(..new.len().min(VISITS_MAX)));
        writes.push(write(&state, SIGNED_LINK, visits, Findings::default()));
    }
    if !join_all(writes).await.contains(&false) {
        drop((writing, waiters));
        // Also the repeats: a link may have been signed again, for longer.
        note(&state, &links).await;
    }
}

/// Empty if PostgreSQL does not answer.
async fn counted_among(state: &ApiState, links: &[FollowedLink]) -> HashSet<[u8; 32]> {
    let Some(database) = &state.postgres else { return HashSet::new() };
    let counted = within(LOOK_UP_DEADLINE, followed_among(database, links)).await;
    HashSet::from_iter(counted.unwrap_or_else(|error| {
        tracing::warn!(%error, links = links.len(), "signed links are counted without a check for an earlier click");
        Vec::new()
    }))
}

/// Retries until PostgreSQL answers.
async fn note(state: &ApiState, links: &[FollowedLink]) {
    let Some(database) = &state.postgres else { return };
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
