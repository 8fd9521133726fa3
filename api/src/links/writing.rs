//! Writes the clicks of links and trackers to the spool, or else to the log.
//!
//! One that neither takes is in `clicktally_capture_clicks_total{outcome="unavailable"}`.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use clicktally_database::billing::followed_links::FollowedLink;
use clicktally_proto::click::invalid_traffic::is_invalid;
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::ids::ClickId;
use futures::future::join_all;
use tokio::sync::{OwnedRwLockReadGuard, oneshot};

use super::followed::{counted_among, note_followed_links};
use crate::access::source::SIGNED_LINK;
use crate::capture::packing::store_clicks;
use crate::capture::post_clicks::count;
use crate::quality::findings::Findings;
use crate::state::ApiState;
use crate::state::link_queue::Visit;
use crate::state::packer::Store;

/// How long a click waits for others. They share one task, one timer, one fsync and one query for links.
const LINGER: Duration = Duration::from_millis(10);
/// The most clicks of one write. They are no larger than a request may be.
const VISITS_MAX: usize = 200;
/// How long a browser waits for its click to be stored.
const PATIENCE: Duration = Duration::from_secs(1);

/// The channel closes once the click is stored, or the browser has waited long enough. The write goes on in any case.
pub(super) fn write_for_browser(state: &Arc<ApiState>, visit: Visit) -> oneshot::Receiver<()> {
    let (waiter, written) = oneshot::channel();
    if state.link_queue.push((visit, waiter)) {
        tokio::spawn(write_queued(Arc::clone(state), state.link_queue.writing()));
    }
    written
}

async fn write_queued(state: Arc<ApiState>, writing: Option<OwnedRwLockReadGuard<()>>) {
    tokio::time::sleep(LINGER).await;
    let (of_links, others): (Vec<_>, Vec<_>) =
        state.link_queue.take().into_iter().partition(|(visit, _)| visit.once.is_some());
    let (link_visits, link_browsers): (Vec<_>, Vec<_>) = of_links.into_iter().unzip();
    let (other_visits, other_browsers) = others.into_iter().unzip();
    let links = Vec::from_iter(link_visits.iter().filter_map(|visit| visit.once));
    // Only the browsers of links wait for PostgreSQL.
    let new_links = async { write_all(&state, without_repeats(&state, &links, link_visits).await).await };
    let (are_links_stored, _) =
        tokio::join!(answering(link_browsers, new_links), answering(other_browsers, write_all(&state, other_visits)));
    drop(writing);
    if are_links_stored {
        // Also the repeats: a link may have been signed again, for longer.
        note_followed_links(&state, &links).await;
    }
}

/// Leaves out the visits whose link has counted. `links`: those of the visits.
async fn without_repeats(state: &ApiState, links: &[FollowedLink], visits: Vec<Visit>) -> Vec<Visit> {
    let counted = counted_among(state, links).await;
    let (repeats, new): (Vec<_>, Vec<_>) =
        visits.into_iter().partition(|visit| visit.once.as_ref().is_some_and(|link| counted.contains(&link.key)));
    if !repeats.is_empty() {
        let mut findings = Findings::default();
        repeats.iter().for_each(|visit| note(state, visit, true, &mut findings));
        count("repeated", repeats.len());
        state.quality.add(SIGNED_LINK, state.clock.now_ms(), findings);
    }
    new
}

/// Lets the browsers go on when the write has ended, or after [`PATIENCE`].
async fn answering(browsers: Vec<oneshot::Sender<()>>, write: impl Future<Output = bool>) -> bool {
    let mut write = pin!(write);
    let in_time = tokio::time::timeout(PATIENCE, &mut write).await;
    drop(browsers);
    match in_time {
        Ok(is_stored) => is_stored,
        Err(_) => write.await,
    }
}

/// Returns whether all clicks are stored.
async fn write_all(state: &Arc<ApiState>, visits: Vec<Visit>) -> bool {
    let mut writes: Vec<(&str, Vec<_>, Findings)> = Vec::new();
    for visit in visits {
        let open = writes.iter().rposition(|(source, clicks, _)| *source == visit.source && clicks.len() < VISITS_MAX);
        let open = open.unwrap_or_else(|| {
            writes.push((visit.source, Vec::new(), Findings::default()));
            writes.len() - 1
        });
        let (_, clicks, findings) = &mut writes[open];
        findings.note_unusable(&visit.doubts);
        note(state, &visit, false, findings);
        clicks.push(visit.click);
    }
    let writes = writes.into_iter().map(|(source, clicks, findings)| write(state, source, clicks, findings));
    !join_all(writes).await.contains(&false)
}

/// Returns whether the clicks are stored. Data quality shows them, with the `findings` so far, under `source`.
async fn write(state: &Arc<ApiState>, source: &str, clicks: Vec<Click>, mut findings: Findings) -> bool {
    state.quality.shared_ids.note(&clicks, &mut findings);
    let click_count = clicks.len();
    let written = store_clicks(state, clicks, 1, Store::Spool, Some(Store::Log)).await;
    count(if written.is_ok() { "accepted" } else { "unavailable" }, click_count);
    match &written {
        Ok(_) => state.quality.add(source, state.clock.now_ms(), findings),
        Err(error) => {
            tracing::warn!(error, click_count, "clicks by signed links were not written, so they are not counted")
        }
    }
    written.is_ok()
}

/// A person who clicks twice is no fault of the sender. Another person with the same event id is a lost click.
fn note(state: &ApiState, Visit { click, visitor, dropped, .. }: &Visit, has_counted: bool, findings: &mut Findings) {
    findings.note_accepted(click);
    findings.note_incomplete(state.lacks_campaign(click.campaign_id), dropped);
    let (now, mut recent) = (state.clock.monotonic(), state.recent_clicks.lock());
    let is_repeat = recent.note(click.id(), now) || has_counted;
    let is_same_visitor = recent.note(ClickId(click.click_id ^ visitor), now);
    drop(recent);
    if is_repeat && !is_same_visitor && !is_invalid(click.evidence, click.user_agent.as_bytes()) {
        findings.note_shared_link();
    }
}
