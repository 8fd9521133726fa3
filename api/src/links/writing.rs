//! Writes the clicks of links and trackers to the log, or else to the spool.
//!
//! One that neither takes is in `clicktally_capture_clicks_total{outcome="unavailable"}`.

use clicktally_capture::records::pack;
use clicktally_proto::click::invalid_traffic::is_invalid;
use clicktally_proto::identity::ids::ClickId;

use crate::capture::post_clicks::count;
use crate::quality::findings::Findings;
use crate::state::ApiState;
use crate::state::link_queue::Visit;

/// Returns whether the clicks are stored. Data quality shows them, with the `findings` so far, under `source`.
pub(super) async fn write(state: &ApiState, source: &str, visits: Vec<Visit>, mut findings: Findings) -> bool {
    visits.iter().for_each(|visit| note(state, visit, false, &mut findings));
    let clicks = Vec::from_iter(visits.into_iter().map(|visit| visit.click));
    state.quality.shared_ids.note(&clicks, &mut findings);
    let (click_count, records) = (clicks.len(), pack(clicks, state.partitioner));
    let written = match state.publish_clicks(records.clone()).await {
        Err(of_log) => state.spool.keep(&records).await.map_err(|of_spool| format!("{of_log}; {of_spool}")),
        published => published,
    };
    count(if written.is_ok() { "accepted" } else { "unavailable" }, click_count);
    match &written {
        Ok(()) => state.quality.add(source, state.clock.now_ms(), findings),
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
