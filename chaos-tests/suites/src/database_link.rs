//! The way from the nodes to PostgreSQL: a proxy in this process, which can hold answers back or lose them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use clicktally_embedded::Postgres;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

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
    _door: JoinSet<()>,
}

#[derive(Debug, Default)]
struct Faults {
    delay_ms: AtomicU64,
    loses_commits: AtomicBool,
    /// While commits are lost.
    commits: AtomicU64,
}

impl DatabaseLink {
    pub async fn open(postgres: &Postgres) -> io::Result<DatabaseLink> {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        let (port, leads_to) = (listener.local_addr()?.port(), postgres.port());
        let url = postgres.url().replace(&format!(":{leads_to}/"), &format!(":{port}/"));
        let (faults, mut door) = (Arc::new(Faults::default()), JoinSet::new());
        door.spawn(serve(listener, leads_to, Arc::clone(&faults)));
        Ok(DatabaseLink { url, faults, _door: door })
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

    pub fn lost_commits(&self) -> u64 {
        self.faults.commits.load(Ordering::Relaxed).div_ceil(LOST_EVERY)
    }
}

async fn serve(listener: TcpListener, leads_to: u16, faults: Arc<Faults>) {
    let mut connections = JoinSet::new();
    loop {
        // After any error the node opens another connection.
        let Ok((node, _)) = listener.accept().await else { continue };
        while connections.try_join_next().is_some() {}
        connections.spawn(connect(node, leads_to, Arc::clone(&faults)));
    }
}

async fn connect(mut node: TcpStream, leads_to: u16, faults: Arc<Faults>) -> io::Result<()> {
    #[allow(clippy::disallowed_methods)] // This is the network between the nodes and PostgreSQL.
    let mut postgres = TcpStream::connect(("127.0.0.1", leads_to)).await?;
    node.set_nodelay(true)?;
    postgres.set_nodelay(true)?;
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
    tokio::select! {
        ended = tokio::io::copy(&mut from_node, &mut to_postgres) => ended.map(drop),
        ended = answers => ended,
    }
}

impl Faults {
    fn loses(&self, answer: &[u8]) -> bool {
        self.loses_commits.load(Ordering::Relaxed)
            && answer.starts_with(COMMITTED)
            && self.commits.fetch_add(1, Ordering::Relaxed).is_multiple_of(LOST_EVERY)
    }
}
