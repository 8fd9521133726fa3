//! The peer interface: it serves [`PeerService`] over HTTP/2 on its own port, for members only.

use std::pin::pin;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::serve::Listener;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::GroupId;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::peers::messages::PEER_BODY_BYTES_MAX;
use crate::peers::transport::{ANY_NODE, CONNECTION_WINDOW_BYTES, PeerCall, STREAM_WINDOW_BYTES};
use crate::serving::peer_service::{PeerService, Refusal};

/// The sender makes a system call for each frame, and the usual ones have 16 KiB. A heartbeat may wait behind one.
const FRAME_BYTES_MAX: u32 = 256 * 1024;
/// Calls of one peer at a time. Each shard and each group may have some, and after a stall all may be cancelled at once.
/// The library's limits would make a heartbeat wait, or close the connection.
const CALLS_AT_ONCE_MAX: u16 = 4_096;

/// Ends once `stop` is set and every connection is closed. An open one would keep answering for a stopped node.
///
/// `axum::serve` would do, but it cannot set the sizes of frames and windows, which the receiver of an append decides.
pub(crate) async fn serve<L: Listener>(mut listener: L, service: Arc<PeerService>, stop: watch::Receiver<bool>) {
    let router = router(service);
    let mut connections = JoinSet::new();
    let mut stopped = pin!(until_set(stop.clone()));
    loop {
        tokio::select! {
            (stream, _) = listener.accept() => {
                connections.spawn(answer_peer(stream, router.clone(), stop.clone()));
            }
            Some(_) = connections.join_next() => {}
            () = &mut stopped => break,
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Also ends if the store is gone.
async fn until_set(mut stop: watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

async fn answer_peer(
    stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
    router: Router,
    stop: watch::Receiver<bool>,
) {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http2()
        .max_concurrent_streams(u32::from(CALLS_AT_ONCE_MAX))
        .max_pending_accept_reset_streams(usize::from(CALLS_AT_ONCE_MAX))
        .max_frame_size(FRAME_BYTES_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), TowerToHyperService::new(router)));
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = until_set(stop) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "the connection of a peer ended early");
    }
}

fn router(service: Arc<PeerService>) -> Router {
    Router::new()
        .route("/raft/{cluster}/{node}/{group}/{call}", post(answer))
        .layer(DefaultBodyLimit::max(PEER_BODY_BYTES_MAX))
        .with_state(service)
}

async fn answer(
    State(service): State<Arc<PeerService>>,
    Path((cluster, node, group, call)): Path<(String, NodeId, u16, String)>,
    body: Bytes,
) -> Result<Bytes, Refusal> {
    let is_for_any =
        node == ANY_NODE && [PeerCall::Introduce, PeerCall::Services].map(PeerCall::name).contains(&&*call);
    let node = if is_for_any { service.node } else { node };
    service.check_address(&cluster, node)?;
    let call = PeerCall::from_name(&call).ok_or_else(|| Refusal::Unknown(format!("call {call}")))?;
    service.answer(node, GroupId(group), call, &body).await
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let status = match &self {
            Refusal::Misdirected(_) => StatusCode::MISDIRECTED_REQUEST,
            Refusal::Unknown(_) => StatusCode::NOT_FOUND,
            Refusal::Malformed(_) => StatusCode::BAD_REQUEST,
            Refusal::Stopped(_) | Refusal::Newcomer => StatusCode::SERVICE_UNAVAILABLE,
            Refusal::Unanswerable(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        (status, self.to_string()).into_response()
    }
}
