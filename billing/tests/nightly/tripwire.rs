//! A proxy before PostgreSQL that stops at one request, and lets a claim decide what becomes of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use url::Url;

/// Where the wire is.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Trip {
    /// Counted from 1, over all connections. A request is what a client says first after an answer.
    AtRequest(u32),
    /// The first commit under an advisory lock, as each transaction that changes the books has one.
    AtCommit,
}

/// Once it has tripped, it closes all other connections, and every new one.
pub(crate) struct Tripwire {
    /// Use it in place of the database's own.
    pub(crate) url: String,
    pub(crate) tripped: oneshot::Receiver<HeldRequest>,
    _serving: JoinSet<()>,
}

/// PostgreSQL has not seen it, and its client waits. Dropping it breaks the connection for both.
pub(crate) struct HeldRequest {
    bytes: Vec<u8>,
    client: Option<TcpStream>,
    server: TcpStream,
}

impl HeldRequest {
    /// PostgreSQL does not notice it, so the transaction stays open.
    pub(crate) fn disconnect_client(&mut self) {
        self.client = None;
    }

    /// Returns when PostgreSQL has carried it out. The client gets no answer.
    pub(crate) async fn deliver(&mut self) {
        self.server.write_all(&self.bytes).await.unwrap();
        self.server.shutdown().await.unwrap();
        // The session ends here, and it may do so with a reset.
        let _ = self.server.read_to_end(&mut Vec::new()).await;
    }
}

impl Tripwire {
    pub(crate) async fn before(database_url: &str, trip: Trip) -> Tripwire {
        let mut url = Url::parse(database_url).unwrap();
        let server = format!("{}:{}", url.host_str().unwrap(), url.port().unwrap());
        let listener = TcpListener::bind((url.host_str().unwrap(), 0)).await.unwrap();
        url.set_port(Some(listener.local_addr().unwrap().port())).unwrap();
        let (hold, tripped) = oneshot::channel();
        let mut serving = JoinSet::new();
        serving.spawn(async move {
            let _ = hold.send(relay_all(&listener, &server, trip).await);
            // A driver that finds no listener would try again for half a minute.
            while listener.accept().await.is_ok() {}
        });
        Tripwire { url: url.into(), tripped, _serving: serving }
    }
}

#[allow(clippy::disallowed_methods)] // It is the network here.
async fn relay_all(listener: &TcpListener, server: &str, trip: Trip) -> HeldRequest {
    let (mut relays, requests) = (JoinSet::new(), Arc::new(AtomicU32::new(0)));
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let server = TcpStream::connect(server).await.unwrap();
                relays.spawn(relay(accepted.unwrap().0, server, trip, Arc::clone(&requests)));
            }
            Some(ended) = relays.join_next() => {
                if let Some(held) = ended.unwrap() {
                    return held;
                }
            }
        }
    }
}

/// `None`: one side has closed the connection.
async fn relay(
    mut client: TcpStream,
    mut server: TcpStream,
    trip: Trip,
    requests: Arc<AtomicU32>,
) -> Option<HeldRequest> {
    client.set_nodelay(true).and_then(|()| server.set_nodelay(true)).ok()?;
    let (mut asked, mut answered) = (vec![0; 1 << 16], vec![0; 1 << 16]);
    let mut is_answered = true;
    let mut has_locked = false;
    loop {
        tokio::select! {
            read = client.read(&mut asked) => {
                let bytes = &asked[..read.ok().filter(|read| *read > 0)?];
                has_locked |= String::from_utf8_lossy(bytes).contains("pg_try_advisory_xact_lock");
                let is_at_wire = match trip {
                    Trip::AtRequest(number) => is_answered && requests.fetch_add(1, Ordering::Relaxed) + 1 == number,
                    Trip::AtCommit => has_locked && bytes.ends_with(b"COMMIT\0"),
                };
                if is_at_wire {
                    return Some(HeldRequest { bytes: bytes.to_vec(), client: Some(client), server });
                }
                is_answered = false;
                server.write_all(bytes).await.ok()?;
            }
            read = server.read(&mut answered) => {
                is_answered = true;
                client.write_all(&answered[..read.ok().filter(|read| *read > 0)?]).await.ok()?;
            }
        }
    }
}
