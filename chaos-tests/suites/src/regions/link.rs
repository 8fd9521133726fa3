//! The long way between two regions: a proxy that delays all bytes, and holds them back during a cut.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

use crate::broker_link::{find, listed};
use crate::service_proxy::ServiceProxy;

/// In each direction, so a round trip takes 80 ms.
const DELAY: Duration = Duration::from_millis(40);
const PIECE_BYTES_MAX: usize = 64 * 1024;
/// Pieces on their way in one direction of a connection. The sender waits beyond that.
const PIECES_MAX: usize = 64;

/// Leads to a broker or a node on `port`.
pub(super) async fn open(port: u16, is_cut: watch::Receiver<bool>) -> io::Result<ServiceProxy> {
    ServiceProxy::open(port, move |client, server| relay(client, server, is_cut)).await
}

async fn relay(mut client: TcpStream, mut server: TcpStream, is_cut: watch::Receiver<bool>) -> io::Result<()> {
    let addresses = (listed(server.peer_addr()?.port()), listed(client.local_addr()?.port()));
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    tokio::select! {
        ended = carry(from_client, to_server, is_cut.clone(), &addresses) => ended,
        ended = carry(from_server, to_client, is_cut.clone(), &addresses) => ended,
    }
}

async fn carry(
    mut source: ReadHalf<'_>,
    mut sink: WriteHalf<'_>,
    mut is_cut: watch::Receiver<bool>,
    (of_server, of_proxy): &(Vec<u8>, Vec<u8>),
) -> io::Result<()> {
    let (queue, mut pieces) = mpsc::channel::<(Instant, Vec<u8>)>(PIECES_MAX);
    let take = async move {
        loop {
            let mut piece = Vec::with_capacity(PIECE_BYTES_MAX);
            if source.read_buf(&mut piece).await? == 0 {
                return io::Result::Ok(());
            }
            // A broker lists its own address, by which a client would bypass the proxy.
            if let Some(at) = find(&piece, of_server) {
                piece[at..at + of_proxy.len()].copy_from_slice(of_proxy);
            }
            queue.send((Instant::now() + DELAY, piece)).await.map_err(io::Error::other)?;
        }
    };
    let give = async {
        while let Some((due, piece)) = pieces.recv().await {
            sleep_until(due).await;
            is_cut.wait_for(|is_cut| !*is_cut).await.map(drop).map_err(io::Error::other)?;
            sink.write_all(&piece).await?;
        }
        io::Result::Ok(())
    };
    tokio::try_join!(take, give).map(|_| ())
}
