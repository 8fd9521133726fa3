//! The client library's producer, with a polling thread that sleeps while no record is in flight.
//!
//! rdkafka's own thread polls all day, and spins through the last millisecond of each poll: a hundredth of a core.

use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use clicktally_proto::click_log::OutRecord;
use rdkafka::client::Client;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::future_producer::Delivery;
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext, Message};
use tokio::sync::oneshot;

/// A poll reports each delivery at once, and returns after this time.
const POLL: Duration = Duration::from_millis(100);
/// How long the client's errors may wait while no record is in flight.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// How a record waits for room in the producer. Its acknowledgement has a limit of its own.
const ENQUEUE_PAUSE: Duration = Duration::from_millis(100);
const ENQUEUE_PAUSES_MAX: u32 = 50;

/// A failure names the record's partition, or −1.
type Sent = Result<Delivery, (KafkaError, i32)>;

pub(super) struct Deliveries;

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = Box<oneshot::Sender<Sent>>;

    fn delivery(&self, result: &DeliveryResult<'_>, caller: Self::DeliveryOpaque) {
        // The caller may have given up.
        let _ = caller.send(match result {
            Ok(sent) => {
                Ok(Delivery { partition: sent.partition(), offset: sent.offset(), timestamp: sent.timestamp() })
            }
            Err((error, unsent)) => Err((error.clone(), unsent.partition())),
        });
    }
}

pub(super) struct PolledProducer {
    producer: Arc<BaseProducer<Deliveries>>,
    /// The thread ends with the sender that wakes it. `None` only while this is dropped.
    polling: Option<(SyncSender<()>, JoinHandle<()>)>,
}

impl PolledProducer {
    pub(super) fn start(config: &ClientConfig) -> Result<PolledProducer, KafkaError> {
        let producer: Arc<BaseProducer<Deliveries>> = Arc::new(config.create_with_context(Deliveries)?);
        let (polled, (wake, woken)) = (Arc::clone(&producer), sync_channel(1));
        let poll = move || {
            // The count includes the events that wait for a poll.
            let is_busy = || polled.in_flight_count() > 0;
            let pause = || if is_busy() { Duration::ZERO } else { IDLE_PAUSE };
            while woken.recv_timeout(pause()) != Err(RecvTimeoutError::Disconnected) {
                if is_busy() {
                    polled.poll(POLL);
                }
            }
        };
        let thread = std::thread::Builder::new().name("log-deliveries".into()).spawn(poll);
        let thread = thread.map_err(|error| KafkaError::ClientCreation(error.to_string()))?;
        Ok(PolledProducer { producer, polling: Some((wake, thread)) })
    }

    pub(super) fn client(&self) -> &Client<Deliveries> {
        self.producer.client()
    }

    /// Waits for the broker's acknowledgement.
    pub(super) async fn send(&self, topic: &str, out: &OutRecord) -> Sent {
        let (caller, sent) = oneshot::channel();
        let mut record = BaseRecord::with_opaque_to(topic, Box::new(caller)).key(&out.key).payload(&out.value);
        record.partition = out.partition;
        let (partition, mut pauses) = (out.partition.unwrap_or(-1), 0);
        while let Err((error, refused)) = self.producer.send(record) {
            if error.rdkafka_error_code() != Some(RDKafkaErrorCode::QueueFull) || pauses == ENQUEUE_PAUSES_MAX {
                return Err((error, partition));
            }
            (record, pauses) = (refused, pauses + 1);
            tokio::time::sleep(ENQUEUE_PAUSE).await;
        }
        if let Some((wake, _)) = &self.polling {
            // A full channel wakes the thread, too.
            let _ = wake.try_send(());
        }
        sent.await.unwrap_or(Err((KafkaError::Canceled, partition)))
    }
}

impl Drop for PolledProducer {
    fn drop(&mut self) {
        let Some((wake, thread)) = self.polling.take() else { return };
        drop(wake);
        if thread.join().is_err() {
            tracing::error!("the thread of a Kafka producer panicked");
        }
    }
}
