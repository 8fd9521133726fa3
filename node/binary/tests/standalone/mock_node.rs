//! An HTTP server on a free port of this machine, in the place of a node or of a webhook.

use std::net::{SocketAddr, TcpListener};

use axum::routing::get;
use axum::{Json, Router};
use serde_json::Value;
use tokio::sync::oneshot;

/// Answers until it is dropped. It has its own thread, so a test may block on a command.
pub(crate) struct MockNode {
    pub(crate) address: SocketAddr,
    pub(crate) url: String,
    _alive: oneshot::Sender<()>,
}

impl MockNode {
    pub(crate) fn start(router: Router) -> MockNode {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let (alive, dropped) = oneshot::channel();
        let serve = async move {
            tokio::select! {
                served = axum::serve(tokio::net::TcpListener::from_std(listener).unwrap(), router) => served.unwrap(),
                _ = dropped => {}
            }
        };
        std::thread::spawn(|| {
            tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(serve)
        });
        MockNode { address, url: format!("http://{address}"), _alive: alive }
    }

    /// Gives this answer to every `GET`.
    pub(crate) fn answering(answer: Value) -> MockNode {
        MockNode::start(Router::new().fallback(get(Json(answer))))
    }
}
