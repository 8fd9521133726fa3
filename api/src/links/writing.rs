//! Writes the clicks of links and trackers to the spool, or else to the log.
//!
//! One that neither takes is in `clicktally_capture_clicks_total{outcome="unavailable"}`.

use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::click::invalid_traffic::is_invalid;
use clicktally_proto::identity::ids::ClickId;
use futures::future::BoxFuture;
use tokio::runtime::Handle;

use crate::capture::packing::store_clicks;
use crate::capture::post_clicks::count;
use crate::quality::findings::Findings;
use crate::state::ApiState;
use crate::state::link_queue::Visit;
use crate::state::packer::Store;

/// The most clicks of one call of `write`. They are no larger than a request may be.
pub(super) const VISITS_MAX: usize = 200;
/// How long a browser waits for its click to be stored.
pub(super) const PATIENCE: Duration = Duration::from_secs(1);

/// Returns once the click is stored, or the browser has waited long enough. The write goes on in any case.
pub(super) async fn write_for_browser(state: &Arc<ApiState>, source: &'static str, visit: Visit, findings: Findings) {
    let state = Arc::clone(state);
    let mut writing = Unfinished(Some(Box::pin(async move {
        let _writing = state.link_queue.writing().await;
        write(&state, source, vec![visit], findings).await;
    })));
    if let Some(future) = &mut writing.0
        && tokio::time::timeout(PATIENCE, future).await.is_ok()
    {
        writing.0 = None;
    }
}

/// A write that gets a task of its own only if its request ends first.
struct Unfinished(Option<BoxFuture<'static, ()>>);

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some(future) = self.0.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(future);
        }
    }
}

/// Returns whether the clicks are stored. Data quality shows them, with the `findings` so far, under `source`.
pub(super) async fn write(state: &Arc<ApiState>, source: &str, visits: Vec<Visit>, mut findings: Findings) -> bool {
    visits.iter().for_each(|visit| note(state, visit, false, &mut findings));
    let clicks = Vec::from_iter(visits.into_iter().map(|visit| visit.click));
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
pub(super) fn note(state: &ApiState, Visit { click, visitor }: &Visit, has_counted: bool, findings: &mut Findings) {
    findings.note_accepted(click);
    let (now, mut recent) = (state.clock.monotonic(), state.recent_clicks.lock());
    let is_repeat = recent.note(click.id(), now) || has_counted;
    let is_same_visitor = recent.note(ClickId(click.click_id ^ visitor), now);
    drop(recent);
    if is_repeat && !is_same_visitor && !is_invalid(click.evidence, click.user_agent.as_bytes()) {
        findings.note_shared_link();
    }
}
