//! Answers on the public port until the node stops.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use axum::serve::Listener;
use clicktally_api::access::connection_places::ConnectionPlaces;
use clicktally_privacy::consent::network_of;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};

use crate::certificate::Certificate;
use crate::connection::{SILENCE_MAX, answer_client};
use crate::tls_listener::TlsListener;

/// What clients may take.
#[derive(Debug, Clone, Copy)]
pub struct ClientLimits {
    /// After how long a client that does nothing is cut off.
    pub silence_max: Duration,
    /// All connections come from proxies, so their number says nothing about one client.
    pub is_behind_proxies: bool,
}

impl ClientLimits {
    /// `trusted_proxies`: how many stand before this node.
    pub fn behind(trusted_proxies: u8) -> ClientLimits {
        ClientLimits { silence_max: SILENCE_MAX, is_behind_proxies: trusted_proxies > 0 }
    }
}

/// Opens a port. `key`: the setting that names the address.
///
/// # Errors
/// The address is in use, or is not of this machine.
#[clicktally_proto::boxed]
pub async fn bind(key: &str, address: &str) -> anyhow::Result<TcpListener> {
    let listener = TcpListener::bind(address)
        .await
        .with_context(|| format!("{key}: cannot listen on {address}; choose a free address"))?;
    // Connections inherit it. Otherwise the second piece of an answer may wait 40 ms for a delayed acknowledgement.
    socket2::SockRef::from(&listener).set_tcp_nodelay(true)?;
    Ok(listener)
}

/// Requests that are being answered when the node stops are answered to their end. Without a certificate the
/// connections are not encrypted.
///
/// # Errors
/// The port cannot be used any more.
#[clicktally_proto::boxed]
pub async fn serve(
    listener: TcpListener,
    certificate: Option<Certificate>,
    router: Router,
    limits: ClientLimits,
    stop: watch::Receiver<bool>,
) -> io::Result<()> {
    match certificate {
        Some(certificate) => serve_on(TlsListener::start(listener, certificate)?, router, limits, stop).await,
        None => serve_on(listener, router, limits, stop).await,
    }
    Ok(())
}

async fn serve_on<L>(mut listener: L, router: Router, limits: ClientLimits, mut stop: watch::Receiver<bool>)
where
    L: Listener<Addr = SocketAddr>,
{
    // Turns every row into a service now, and not again for each request.
    let router: Router = router.with_state(());
    let places = Arc::new(ConnectionPlaces::default());
    // Each connection has a copy of the sender, so the channel closes with the last one.
    let (open, mut all_closed) = mpsc::channel::<()>(1);
    loop {
        let (stream, address) = tokio::select! {
            accepted = listener.accept() => accepted,
            // An error means that the node is gone, so stop as well.
            _ = stop.wait_for(|stop| *stop) => break,
        };
        let place = places.take(address.ip());
        if place.is_none() && !limits.is_behind_proxies {
            tracing::debug!(network = %network_of(address.ip()), "an address has too many connections; this one is closed");
            continue;
        }
        let (router, stop, open) = (router.clone(), stop.clone(), open.clone());
        tokio::spawn(async move {
            answer_client(stream, address, router, limits.silence_max, stop).await;
            drop((place, open));
        });
    }
    drop((listener, open));
    let _ = all_closed.recv().await;
}
