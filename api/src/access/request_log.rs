//! Records requests: who asked, for what, when, and what came of it.

use std::sync::{Arc, LazyLock};

use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use clicktally_database::audit::AuditedRequest;
use clicktally_metrics::{FIXED, registered};
use clicktally_proto::clock::Clock;
use prometheus::IntCounter;
use tokio::sync::mpsc;

use super::principal::Principal;
use crate::problem::{Problem, ProblemKind};

/// So many requests may wait for PostgreSQL. Then no more are taken, because what cannot be recorded is not done.
const WAITING_MAX: usize = 10_000;

/// Reads leave this much room to changes. They are answered without a record then, so that an operator can still look.
const ROOM_OF_CHANGES: usize = WAITING_MAX / 2;
/// A stranger chooses the path, and must not fill memory and disk with it. No path of ours is longer.
const PATH_CHARS_MAX: usize = 300;

static UNRECORDED: LazyLock<IntCounter> = LazyLock::new(|| {
    let help = "Audit records of reads and file changes missing from audit.request because PostgreSQL did not keep up";
    registered(IntCounter::new("clicktally_audit_unrecorded_total", help).expect(FIXED))
});

/// Takes what the routes record. Its receiver writes it.
#[derive(Clone)]
pub struct RequestLog {
    waiting: mpsc::Sender<AuditedRequest>,
    clock: Arc<dyn Clock>,
}

impl RequestLog {
    pub fn open(clock: Arc<dyn Clock>) -> (RequestLog, mpsc::Receiver<AuditedRequest>) {
        let (waiting, receiver) = mpsc::channel(WAITING_MAX);
        (RequestLog { waiting, clock }, receiver)
    }

    /// Records that this node goes by a configuration or a file from now on.
    pub fn loaded(&self, what: &str) {
        let (at_ms, method, path) = (self.clock.now_ms(), "LOAD".to_owned(), what.to_owned());
        if self.waiting.try_send(AuditedRequest { at_ms, caller: String::new(), method, path, status: 200 }).is_err() {
            UNRECORDED.inc();
        }
    }
}

/// Recorded when it is dropped. So a request whose caller has gone is recorded, too: its change may have been made.
struct Pending {
    room: Option<mpsc::OwnedPermit<AuditedRequest>>,
    request: AuditedRequest,
}

impl Drop for Pending {
    fn drop(&mut self) {
        if let Some(room) = self.room.take() {
            room.send(self.request.clone());
        }
    }
}

/// Runs before the gate, so that refused callers are recorded as well.
pub(crate) async fn record(State(log): State<RequestLog>, request: Request, next: Next) -> Response {
    if request.method().is_safe() && (log.waiting.capacity() <= ROOM_OF_CHANGES || log.waiting.is_closed()) {
        UNRECORDED.inc();
        return next.run(request).await;
    }
    let Ok(room) = log.waiting.try_reserve_owned() else {
        let detail =
            "the audit queue is full because PostgreSQL is not accepting writes: nothing was changed, retry later";
        return Problem::new(ProblemKind::DatabaseUnavailable, detail).into_response();
    };
    let path: String = request.uri().path().chars().take(PATH_CHARS_MAX).collect();
    // A caller may put a subject where the id of a privacy request belongs, so such a path is kept only on success.
    let route = request.extensions().get::<MatchedPath>().map(MatchedPath::as_str);
    let route = route.filter(|route| route.starts_with("/v1/privacy/"));
    let mut pending = Pending {
        room: Some(room),
        request: AuditedRequest {
            at_ms: log.clock.now_ms(),
            caller: String::new(),
            method: request.method().to_string(),
            path: route.unwrap_or(&path).to_owned(),
            status: 0,
        },
    };
    let response = next.run(request).await;
    if let Some(principal) = response.extensions().get::<Principal>() {
        pending.request.caller.clone_from(&principal.name);
    }
    if response.status().is_success() {
        pending.request.path = path;
    }
    pending.request.status = response.status().as_u16();
    response
}

#[cfg(test)]
mod tests {
    use axum::{Router, body::Body, middleware};
    use clicktally_proto::clock::SystemClock;
    use tower::ServiceExt;

    use super::*;

    #[tokio::test]
    async fn a_subject_in_the_path_of_a_privacy_request_is_not_recorded() {
        const ROUTE: &str = "/v1/privacy/erasures/{id}";
        let (log, mut recorded) = RequestLog::open(Arc::new(SystemClock));
        let unknown = axum::routing::get(async || axum::http::StatusCode::NOT_FOUND);
        let node = Router::new().route(ROUTE, unknown.route_layer(middleware::from_fn_with_state(log, record)));
        node.oneshot(Request::get("/v1/privacy/erasures/ann").body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(recorded.recv().await.unwrap().path, ROUTE);
    }

    #[tokio::test]
    async fn a_flood_of_reads_is_answered_and_leaves_room_for_changes() {
        let (log, unwritten) = RequestLog::open(Arc::new(SystemClock));
        let node = Router::new().fallback(async || ()).layer(middleware::from_fn_with_state(log, record));
        for method in std::iter::repeat_n("GET", WAITING_MAX).chain(["PUT"]) {
            let request = Request::builder().method(method).body(Body::empty()).unwrap();
            assert_eq!(node.clone().oneshot(request).await.unwrap().status(), 200, "{method}");
        }
        assert_eq!((unwritten.len(), UNRECORDED.get()), (5_001, 5_000));
    }
}
