//! The way from a node to Kafka: a proxy that now and then turns the acknowledgement of a write into a refusal. An
//! idempotent producer fails for good at that refusal, and the records are in the log all the same.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use clicktally_embedded::Kafka;
use clicktally_proto::clock::{Clock, SystemClock};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use crate::service_proxy::ServiceProxy;

/// The first two bytes of a request say its kind.
const PRODUCE: [u8; 2] = [0, 0];
const METADATA: [u8; 2] = [0, 3];
/// The next two are its version. Our direct clients begin with this question, and the library with a newer one.
const OLDEST_API_VERSIONS: [u8; 4] = [0, 18, 0, 0];
const OUT_OF_ORDER_SEQUENCE_NUMBER: [u8; 2] = [0, 45];
/// Each connection has one write refused: its first one after this time. A node without clicks still writes every
/// second, to learn the time of the log.
const REFUSED_AFTER: Duration = Duration::from_secs(2);
/// More than a client sends before it waits for an answer.
const UNANSWERED_MAX: usize = 1_024;

/// Dropping it closes all connections.
#[derive(Debug)]
pub struct BrokerLink {
    proxy: ServiceProxy,
    refusals: Arc<AtomicU64>,
}

impl BrokerLink {
    pub async fn open(kafka: &Kafka) -> io::Result<BrokerLink> {
        let refusals = Arc::new(AtomicU64::new(0));
        let shared = Arc::clone(&refusals);
        let proxy = ServiceProxy::open(kafka.port(), move |node, broker| relay(node, broker, shared)).await?;
        Ok(BrokerLink { proxy, refusals })
    }

    /// For the configuration of a node.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.proxy.port)
    }

    /// Those of the client library. The direct producer is refused too, and then hands its records to the library.
    pub fn refusals(&self) -> u64 {
        self.refusals.load(Ordering::Relaxed)
    }
}

async fn relay(mut node: TcpStream, mut broker: TcpStream, refusals: Arc<AtomicU64>) -> io::Result<()> {
    let (of_broker, of_proxy) = (listed(broker.peer_addr()?.port()), listed(node.local_addr()?.port()));
    let ((mut from_node, mut to_node), (mut from_broker, mut to_broker)) = (node.split(), broker.split());
    // Kafka answers in the order of the requests.
    let (asked, mut unanswered) = mpsc::channel(UNANSWERED_MAX);
    let requests = async {
        loop {
            let request = read_frame(&mut from_node).await?;
            asked.send(request.get(4..8).map(<[u8]>::to_vec)).await.map_err(io::Error::other)?;
            to_broker.write_all(&request).await?;
        }
    };
    let answers = async {
        let mut refuses_from = SystemClock.monotonic() + REFUSED_AFTER;
        let mut is_of_library = None;
        loop {
            let mut answer = read_frame(&mut from_broker).await?;
            let head = unanswered.recv().await.flatten().unwrap_or_default();
            let is_of_library = *is_of_library.get_or_insert(head != OLDEST_API_VERSIONS);
            if head.starts_with(&METADATA)
                && let Some(at) = find(&answer, &of_broker)
            {
                // Otherwise the client would go to the broker itself.
                answer[at..at + of_proxy.len()].copy_from_slice(&of_proxy);
            } else if head.starts_with(&PRODUCE)
                && SystemClock.monotonic() >= refuses_from
                && let Some(error_code) = error_code_of_write(&mut answer).filter(|code| **code == [0, 0])
            {
                *error_code = OUT_OF_ORDER_SEQUENCE_NUMBER;
                refuses_from = Duration::MAX;
                refusals.fetch_add(is_of_library.into(), Ordering::Relaxed);
            }
            to_node.write_all(&answer).await?;
        }
    };
    tokio::select! {
        ended = requests => ended,
        ended = answers => ended,
    }
}

/// With the four bytes of its length.
async fn read_frame(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = from.read_u32().await?;
    let mut frame = length.to_be_bytes().to_vec();
    frame.resize(4 + length as usize, 0);
    from.read_exact(&mut frame[4..]).await?;
    Ok(frame)
}

/// In the versions 9 to 12 of the answer, byte 10 has the length of the topic's name plus one. The name is followed by
/// a count of one byte, and a partition of four.
fn error_code_of_write(answer: &mut [u8]) -> Option<&mut [u8; 2]> {
    let at = 10 + usize::from(*answer.get(10)?) + 1 + 4;
    answer.get_mut(at..)?.first_chunk_mut()
}

/// A broker on this port, as metadata lists it.
pub(crate) fn listed(port: u16) -> Vec<u8> {
    [b"127.0.0.1".as_slice(), &u32::from(port).to_be_bytes()].concat()
}

pub(crate) fn find(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|window| window == part)
}
