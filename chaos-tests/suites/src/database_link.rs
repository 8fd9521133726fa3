//! The way from the nodes to PostgreSQL: a proxy in this process, which can hold answers back or lose them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use clicktally_embedded::Postgres;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::service_proxy::ServiceProxy;

const PIECE_BYTES_MAX: usize = 64 * 1024;
/// The message by which PostgreSQL says that it has committed: `CommandComplete`, with its length and its tag.
const COMMITTED: &[u8] = b"C\0\0\0\x0bCOMMIT\0";
/// One of so many answers to commits is lost, so that writers make some progress between two losses.
const LOST_EVERY: u64 = 3;

/// Dropping it closes all connections.
#[derive(Debug)]
pub struct DatabaseLink {
    url: String,
    faults: Arc<Faults>,
    _proxy: ServiceProxy,
}

#[derive(Debug, Default)]
struct Faults {
    delay_ms: AtomicU64,
    loses_commits: AtomicBool,
    /// While commits are lost.
    commits: AtomicU64,
    /// Counts up: an odd number silences the open connections, and the next one closes them.
    silence: watch::Sender<u64>,
}

impl DatabaseLink {
    pub async fn open(postgres: &Postgres) -> io::Result<DatabaseLink> {
        let faults = Arc::new(Faults::default());
        let shared = Arc::clone(&faults);
        let proxy = ServiceProxy::open(postgres.port(), move |node, postgres| relay(node, postgres, shared)).await?;
        let url = postgres.url().replace(&format!(":{}/", postgres.port()), &format!(":{}/", proxy.port));
        Ok(DatabaseLink { url, faults, _proxy: proxy })
    }

    /// For the configuration of a node.
    pub fn url(&self) -> &str {
        &self.url
    }

    pub fn delay_answers(&self, delay_ms: u64) {
        self.faults.delay_ms.store(delay_ms, Ordering::Relaxed);
    }

    /// A connection breaks instead of saying that its transaction is committed.
    pub fn lose_commits(&self, are_lost: bool) {
        self.faults.loses_commits.store(are_lost, Ordering::Relaxed);
    }

    /// The connections that are open now carry nothing more, and stay open at both ends. New ones work.
    pub fn silence_open_connections(&self) {
        self.faults.silence.send_modify(|step| *step = (*step + 1) | 1);
    }

    pub fn close_silent_connections(&self) {
        self.faults.silence.send_modify(|step| *step += *step % 2);
    }

    pub fn lost_commits(&self) -> u64 {
        self.faults.commits.load(Ordering::Relaxed).div_ceil(LOST_EVERY)
    }
}

async fn relay(mut node: TcpStream, mut postgres: TcpStream, faults: Arc<Faults>) -> io::Result<()> {
    let ((mut from_node, mut to_node), (mut from_postgres, mut to_postgres)) = (node.split(), postgres.split());
    let answers = async {
        let mut piece = Vec::with_capacity(PIECE_BYTES_MAX);
        while from_postgres.read_buf(&mut piece).await? > 0 && !faults.loses(&piece) {
            if let delay_ms @ 1.. = faults.delay_ms.load(Ordering::Relaxed) {
                tokio::time::sleep(Duration::from_millis(delay_ms)).await;
            }
            to_node.write_all(&piece).await?;
            piece.clear();
        }
        Ok(())
    };
    let mut silence = faults.silence.subscribe();
    let opened_at = *silence.borrow();
    let silenced = async { drop(silence.wait_for(|step| *step > opened_at && step % 2 == 1).await) };
    tokio::select! {
        ended = tokio::io::copy(&mut from_node, &mut to_postgres) => return ended.map(drop),
        ended = answers => return ended,
        () = silenced => {}
    }
    let _ = silence.wait_for(|step| step % 2 == 0).await;
    Ok(())
}

impl Faults {
    fn loses(&self, answer: &[u8]) -> bool {
        self.loses_commits.load(Ordering::Relaxed)
            && answer.starts_with(COMMITTED)
            && self.commits.fetch_add(1, Ordering::Relaxed).is_multiple_of(LOST_EVERY)
    }
}
