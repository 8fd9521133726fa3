//! `GET /v1/stream`: the live figures as server-sent events, one a second.
//!
//! A listener asks for the next look once its connection has taken the last one. So a slow one skips looks, and
//! nothing queues for it.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use futures::stream::{self, StreamExt};

use super::figures::LiveFigures;
use super::shared_look::SharedLook;
use crate::access::role::Caller;
use crate::problem::Problem;
use crate::state::ApiState;

/// Proxies such as nginx hold events back unless they are told not to.
const UNBUFFERED: [(&str, &str); 1] = [("x-accel-buffering", "no")];

/// Stream live figures
///
/// Sends one server-sent event a second. Each event has all figures as of one moment and reports their staleness. A
/// slow client skips events. A client that reconnects sends `Last-Event-ID`, as browsers do, and gets the next event.
/// The stream ends when its key is revoked or its token expires.
#[utoipa::path(
    get, path = "/v1/stream", tag = "queries",
    params(("Last-Event-ID" = Option<String>, Header, description = "the id of the last event that was seen")),
    responses(
        (status = 200, description = "Server-sent events. The data of each is one object", body = LiveFigures, content_type = "text/event-stream"),
        (status = 503, description = "Too many clients stream from this node", body = Problem),
    )
)]
pub async fn follow(
    State(state): State<Arc<ApiState>>,
    Extension(shared): Extension<Arc<SharedLook>>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let place = shared.listen()?;
    let seen = headers.get("last-event-id").and_then(|id| id.to_str().ok()?.parse::<u64>().ok());
    let mut stopping = state.stopping.clone();
    let gate = state.gate.clone();
    let is_admitted = move || {
        gate.as_ref()
            .is_none_or(|gate| gate.identify(&headers, true).is_ok_and(|who| Caller::Finance.admits(who.grant)))
    };
    let looks = stream::unfold((seen, place), move |(seen, place)| {
        let (state, shared) = (Arc::clone(&state), Arc::clone(&shared));
        async move {
            let look = shared.after(&state, seen).await;
            Some((Ok::<Event, Infallible>(look.event.clone()), (Some(look.figures.revision), place)))
        }
    });
    let looks = looks.take_while(move |_| std::future::ready(is_admitted()));
    // A node that stops waits for its open answers, and this one has no end of its own. An error means that the node is
    // gone.
    let until_stop = looks.take_until(async move { drop(stopping.wait_for(|stop| *stop).await) });
    Ok((UNBUFFERED, Sse::new(until_stop)).into_response())
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::http::Request;
    use tokio::sync::watch;
    use tower::ServiceExt;

    use super::*;
    use crate::access::source::Sources;
    use crate::router::router;
    use crate::router::tests::state_of;
    use crate::state::Roles;

    #[tokio::test]
    async fn an_open_stream_ends_when_its_node_stops() {
        let stop = watch::Sender::new(false);
        let mut state = state_of(Roles { capture: false, serve: true }, Sources::default());
        state.stopping = stop.subscribe();
        let request = Request::get("/v1/stream").body(Body::empty()).unwrap();
        let mut events = router(state).oneshot(request).await.unwrap().into_body().into_data_stream();
        assert!(events.next().await.unwrap().unwrap().starts_with(b"id: "));
        stop.send_replace(true);
        assert!(events.next().await.is_none());
    }
}
