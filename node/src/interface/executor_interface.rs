//! The interface of an executor of the batch. Its callers show the certificate of a node.

use std::net::SocketAddr;

use anyhow::Context;
use axum::Router;
use axum::serve::ListenerExt;
use clicktally_listener::CertificateWatch;
use clicktally_listener::TlsListener;
use clicktally_listener::{FollowedFiles, LOOK};
use tokio::net::{TcpListener, TcpStream};

use crate::config::{Config, is_loopback};

pub struct ExecutorInterface {
    listener: TcpListener,
    files: Option<CertificateWatch>,
}

impl ExecutorInterface {
    /// # Errors
    /// The address is taken, other hosts could reach it without TLS, or a certificate cannot be used.
    #[clicktally_proto::boxed]
    pub async fn open(address: SocketAddr, config: &Config) -> anyhow::Result<ExecutorInterface> {
        let files = config.cluster.certificates()?;
        if files.is_none() && !is_loopback(address) {
            anyhow::ensure!(
                config.node.insecure,
                "other hosts could read and write the archive at {address} without TLS: set the tls_ keys of [cluster], \
                 listen on 127.0.0.1, or accept it with node.insecure = true"
            );
            tracing::warn!("other hosts can reach {address} without TLS, because node.insecure is true");
        }
        let listener = TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
        Ok(ExecutorInterface { listener, files })
    }

    pub fn address(&self) -> std::io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Ends only with an error.
    #[clicktally_proto::boxed]
    pub async fn serve(self, service: Router) -> std::io::Result<()> {
        let Some(mut files) = self.files else {
            return axum::serve(self.listener.tap_io(|stream| send_at_once(stream)), service).await;
        };
        let listener = TlsListener::start(self.listener, files.certificate())?;
        let serving = axum::serve(listener.tap_io(|stream| send_at_once(stream.get_ref().0)), service).into_future();
        let (mut serving, mut looks) = (std::pin::pin!(serving), tokio::time::interval(LOOK));
        loop {
            tokio::select! {
                ended = &mut serving => return ended,
                _ = looks.tick() => if let Err(error) = files.look() {
                    tracing::warn!("the previous certificate remains in use: {error:#}");
                },
            }
        }
    }
}

/// The parts of a plan wait for each other's short messages.
fn send_at_once(stream: &TcpStream) {
    // It fails only on a connection that has ended.
    let _ = stream.set_nodelay(true);
}
