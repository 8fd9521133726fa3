//! Writes to one broker, one request at a time. What arrives meanwhile goes into the next request together.

use std::time::Duration;

use clicktally_proto::click_log::OutRecord;
use clicktally_proto::clock::{Clock, SystemClock};
use kafka_protocol::messages::{ApiKey, ProduceResponse, TopicName};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::broker_connection::{BrokerConnection, BrokerError};
use super::produce_request::{Acknowledged, request};
use crate::connection::KafkaConnection;

/// From the first version that carries format 2 to the last that identifies topics by name.
const PRODUCE_VERSIONS: std::ops::RangeInclusive<i16> = 3..=12;
/// A request takes no further parcel once it has so many bytes.
const REQUEST_BYTES: usize = 1024 * 1024;
/// Callers that may wait for one broker.
const PARCELS_MAX: usize = 1_024;
/// A connection that was not used for so long is opened again. Brokers and firewalls close idle ones.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// Writes until it is dropped, or until anything is not acknowledged. Then it hands back all that waits.
#[derive(Debug)]
pub(super) struct BrokerWriter(mpsc::Sender<Parcel>);

/// The records of one caller, and where those go that are not acknowledged.
struct Parcel {
    records: Vec<OutRecord>,
    left: oneshot::Sender<Vec<OutRecord>>,
}

impl BrokerWriter {
    /// Connects when the first record comes.
    pub(super) fn start(log: KafkaConnection, topic: TopicName, address: String) -> BrokerWriter {
        let (parcels, queue) = mpsc::channel(PARCELS_MAX);
        tokio::spawn(Writing { log, topic, address, connection: None }.run(queue));
        BrokerWriter(parcels)
    }

    pub(super) fn has_ended(&self) -> bool {
        self.0.is_closed()
    }

    /// The receiver gets the records that were not acknowledged.
    ///
    /// # Errors
    /// All records, if the writer has ended or has no room.
    pub(super) fn take(&self, records: Vec<OutRecord>) -> Result<oneshot::Receiver<Vec<OutRecord>>, Vec<OutRecord>> {
        let (left, receiver) = oneshot::channel();
        self.0.try_send(Parcel { records, left }).map(|()| receiver).map_err(|refused| refused.into_inner().records)
    }
}

impl Parcel {
    fn answer(mut self, acknowledged: &Acknowledged) {
        self.records.retain(|record| !acknowledged.has(record));
        // The caller may have given up.
        let _ = self.left.send(self.records);
    }
}

struct Writing {
    log: KafkaConnection,
    topic: TopicName,
    address: String,
    connection: Option<BrokerConnection>,
}

impl Writing {
    async fn run(mut self, mut queue: mpsc::Receiver<Parcel>) {
        let mut sent_at = Instant::now();
        while let Some(first) = queue.recv().await {
            let parcels = gather(first, &mut queue);
            if std::mem::replace(&mut sent_at, Instant::now()).elapsed() > IDLE_MAX {
                self.connection = None;
            }
            let (acknowledged, error) = match self.send(&parcels).await {
                Ok(acknowledged) => (acknowledged, None),
                Err(error) => (Acknowledged::default(), Some(error.to_string())),
            };
            if !parcels.iter().flat_map(|parcel| &parcel.records).all(|record| acknowledged.has(record)) {
                let (address, error) = (&self.address, error.or(acknowledged.refusal.map(|code| code.to_string())));
                tracing::warn!(address, error, "a broker has not acknowledged clicks; the client library sends them");
                // Before any caller learns of it, so that its next records ask for the leaders.
                queue.close();
            }
            parcels.into_iter().for_each(|parcel| parcel.answer(&acknowledged));
            if queue.is_closed() {
                break;
            }
        }
        while let Some(parcel) = queue.recv().await {
            parcel.answer(&Acknowledged::default());
        }
    }

    async fn send(&mut self, parcels: &[Parcel]) -> Result<Acknowledged, BrokerError> {
        let connection = match &mut self.connection {
            Some(connection) => connection,
            none => none.insert(BrokerConnection::open(&self.log, &self.address).await?),
        };
        let version = connection.version(ApiKey::Produce, PRODUCE_VERSIONS)?;
        let question = request(&self.topic, parcels.iter().flat_map(|parcel| &parcel.records), SystemClock.now_ms())?;
        let answer = connection.ask::<_, ProduceResponse>(ApiKey::Produce, version, &question, Duration::ZERO).await?;
        Ok(Acknowledged::by(&answer.message))
    }
}

/// The parcels of one request.
fn gather(first: Parcel, queue: &mut mpsc::Receiver<Parcel>) -> Vec<Parcel> {
    let (mut parcels, mut bytes) = (Vec::new(), 0);
    for parcel in std::iter::once(first).chain(std::iter::from_fn(|| queue.try_recv().ok())) {
        bytes += parcel.records.iter().map(|record| record.value.len()).sum::<usize>();
        parcels.push(parcel);
        if bytes >= REQUEST_BYTES {
            break;
        }
    }
    parcels
}
