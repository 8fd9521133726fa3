//! Connections that have shaken hands. Each does so in a task of its own: a client that connects and stays silent holds
//! up no other.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::serve::Listener;
use clicktally_privacy::consent::network_of;
use clicktally_raft_store::FailStopOnPanic;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::certificate::Certificate;

/// More connections wait in the system's queue.
const HANDSHAKES_MAX: usize = 256;
const HANDSHAKE_DEADLINE: Duration = Duration::from_secs(10);

type Connection = (TlsStream<TcpStream>, SocketAddr);

pub struct TlsListener {
    ready: mpsc::Receiver<Connection>,
    address: SocketAddr,
}

impl TlsListener {
    pub fn start(listener: TcpListener, certificate: Certificate) -> io::Result<TlsListener> {
        let address = listener.local_addr()?;
        let (sender, ready) = mpsc::channel(HANDSHAKES_MAX);
        tokio::spawn(accept_all(listener, certificate, sender));
        Ok(TlsListener { ready, address })
    }
}

/// Ends when the receiver is gone.
async fn accept_all(mut listener: TcpListener, certificate: Certificate, ready: mpsc::Sender<Connection>) {
    let _guard = FailStopOnPanic("accepting TLS connections");
    let slots = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    while let Ok(slot) = Arc::clone(&slots).acquire_owned().await {
        let (stream, address) = tokio::select! {
            accepted = Listener::accept(&mut listener) => accepted,
            () = ready.closed() => return,
        };
        let (acceptor, ready) = (TlsAcceptor::from(certificate.current()), ready.clone());
        tokio::spawn(async move {
            let _slot = slot;
            match timeout(HANDSHAKE_DEADLINE, acceptor.accept(stream)).await {
                // The node is stopping if nothing takes the connection.
                Ok(Ok(stream)) => drop(ready.send((stream, address)).await),
                Ok(Err(error)) => {
                    tracing::debug!(network = %network_of(address.ip()), %error, "a TLS handshake failed")
                }
                Err(_) => tracing::debug!(network = %network_of(address.ip()), "a TLS handshake timed out"),
            }
        });
    }
}

impl Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> Connection {
        match self.ready.recv().await {
            Some(connection) => connection,
            // The task that accepts ends only after this listener.
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}
