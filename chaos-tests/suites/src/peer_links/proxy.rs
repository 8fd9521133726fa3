//! The proxy behind a door: accepts the connections of the other nodes, and carries their bytes as the links allow.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::quality::{LinkQuality, Qualities};
use super::socket_owner::SocketOwners;

const PIECE_BYTES_MAX: usize = 64 * 1024;
/// Pieces on their way in one direction of a connection. The sender waits beyond that.
const PIECES_MAX: usize = 256;
/// A new connection belongs to no process that we find if that has just ended.
const OWNER_TRIES_MAX: u32 = 2;
const OWNER_RETRY_PAUSE: Duration = Duration::from_millis(25);

pub(super) struct Door {
    /// The node behind the door.
    pub(super) node: u64,
    pub(super) port: u16,
    pub(super) leads_to: u16,
    pub(super) owners: Arc<SocketOwners>,
    pub(super) qualities: Arc<watch::Sender<Qualities>>,
}

/// One direction of one connection.
struct Lane {
    from: u64,
    to: u64,
    qualities: watch::Receiver<Qualities>,
}

impl Door {
    pub(super) async fn serve(self: Arc<Door>, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            // A connection that cannot be accepted was given up, and its node opens another.
            let Ok((stream, peer)) = listener.accept().await else { continue };
            while connections.try_join_next().is_some() {}
            let door = Arc::clone(&self);
            connections.spawn(async move {
                if let Some(from) = door.owner_of(peer.port()).await {
                    // An error ends the connection, and its node opens another.
                    let _ = door.connect(stream, from).await;
                }
            });
        }
    }

    async fn owner_of(&self, port: u16) -> Option<u64> {
        for _ in 0..OWNER_TRIES_MAX {
            let (owners, door) = (Arc::clone(&self.owners), self.port);
            let owner = tokio::task::spawn_blocking(move || owners.find(port, door)).await;
            if let Ok(Some(owner)) = owner {
                return Some(owner);
            }
            sleep(OWNER_RETRY_PAUSE).await;
        }
        tracing::warn!(door = self.port, port, "a connection of no known node is refused");
        None
    }

    async fn connect(&self, stream: TcpStream, from: u64) -> io::Result<()> {
        let lane = |from, to| Lane { from, to, qualities: self.qualities.subscribe() };
        let (mut there, back) = (lane(from, self.node), lane(self.node, from));
        there.until_whole().await;
        #[allow(clippy::disallowed_methods)] // This is the network between the nodes.
        let behind = TcpStream::connect(("127.0.0.1", self.leads_to)).await?;
        stream.set_nodelay(true)?;
        behind.set_nodelay(true)?;
        let ((from_peer, to_peer), (from_node, to_node)) = (stream.into_split(), behind.into_split());
        // The end of one direction ends both, as in HTTP/2.
        tokio::select! {
            ended = there.carry(from_peer, to_node) => ended,
            ended = back.carry(from_node, to_peer) => ended,
        }
    }
}

impl Lane {
    fn quality(&self) -> LinkQuality {
        self.qualities.borrow().of((self.from, self.to))
    }

    async fn until_whole(&mut self) {
        let link = (self.from, self.to);
        // An error means that the links are closed, and this connection with them.
        let _ = self.qualities.wait_for(|all| !all.of(link).is_cut).await;
    }

    async fn carry(mut self, mut source: OwnedReadHalf, mut sink: OwnedWriteHalf) -> io::Result<()> {
        let (queue, mut pieces) = mpsc::channel::<(Instant, Vec<u8>)>(PIECES_MAX);
        let sender = Lane { from: self.from, to: self.to, qualities: self.qualities.clone() };
        let take = async move {
            let mut carried = 0_u32;
            loop {
                let mut piece = Vec::with_capacity(PIECE_BYTES_MAX);
                if source.read_buf(&mut piece).await? == 0 {
                    return io::Result::Ok(());
                }
                let quality = sender.quality();
                carried = carried.saturating_add(1);
                if quality.breaks_after.is_some_and(|pieces| carried >= pieces) {
                    return Err(io::ErrorKind::ConnectionReset.into());
                }
                if queue.send((Instant::now() + quality.delay, piece)).await.is_err() {
                    return Ok(());
                }
            }
        };
        let give = async {
            while let Some((due, piece)) = pieces.recv().await {
                sleep_until(due).await;
                if let Some(bytes_per_s) = self.quality().bytes_per_s {
                    sleep(Duration::from_secs(piece.len() as u64) / bytes_per_s.get()).await;
                }
                self.until_whole().await;
                sink.write_all(&piece).await?;
            }
            io::Result::Ok(())
        };
        tokio::try_join!(take, give).map(|_| ())
    }
}
