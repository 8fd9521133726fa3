//! A client that outlives its faults: it is never repaired, it is replaced.
//!
//! The producer, the client that asks questions and that of the readers are held here. `replacement_rule` decides when
//! one is replaced.
//!
//! A replaced client ends once no caller waits for it any more. Each caller gets the truth from it: the record was
//! acknowledged, or the outcome is unknown and the caller sends the record again. So nothing is dropped, and a repeat
//! is absorbed by the identity of what the record holds.
//!
//! A reader moves to the new client at its position. But it ends with its first error, because records behind the error
//! may lie behind a hole. Its owner opens another one at the offset that is due.

use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::click_log::LogError;
use clicktally_proto::clock::{Clock, SystemClock};
use parking_lot::Mutex;
use rdkafka::ClientContext;
use rdkafka::client::Client;
use rdkafka::error::KafkaError;

use super::replacement_rule::{Destination, ReplacementRule};
use super::{KafkaConnection, TokenFeed};
use crate::client_error::log_error;

/// Between two looks whether a caller still waits for a replaced client.
const RETIREMENT_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct LastingClient<C: Send + Sync + 'static> {
    connection: KafkaConnection,
    make: fn(&KafkaConnection) -> Result<C, KafkaError>,
    clock: Arc<dyn Clock>,
    current: Mutex<Current<C>>,
    tokens: Mutex<TokenFeed>,
}

struct Current<C> {
    client: Arc<C>,
    rule: ReplacementRule,
}

/// One request, and the client that it goes to. Without [`PendingRequest::settle`] it counts as unanswered, also if
/// its caller stopped waiting.
pub(super) struct PendingRequest<'a, C: Send + Sync + 'static> {
    of: &'a LastingClient<C>,
    pub(super) client: Arc<C>,
    pub(super) destination: Destination,
    asked_at: Duration,
    is_answered: bool,
}

impl<C: Send + Sync + 'static> LastingClient<C> {
    /// Connects in the background.
    pub(super) fn new(
        connection: &KafkaConnection,
        make: fn(&KafkaConnection) -> Result<C, KafkaError>,
    ) -> Result<LastingClient<C>, KafkaError> {
        let current = Current { client: Arc::new(make(connection)?), rule: ReplacementRule::default() };
        let clock = Arc::new(SystemClock);
        Ok(LastingClient {
            connection: connection.clone(),
            make,
            clock,
            current: Mutex::new(current),
            tokens: Mutex::default(),
        })
    }

    pub(super) fn connection(&self) -> &KafkaConnection {
        &self.connection
    }

    /// `client`: of the client in use.
    pub(super) fn feed_token<X: ClientContext>(&self, client: &Client<X>) {
        self.tokens.lock().feed(&self.connection, client);
    }

    /// The client in use.
    pub(super) fn client(&self) -> Arc<C> {
        Arc::clone(&self.current.lock().client)
    }

    pub(super) fn ask(&self, destination: Destination) -> PendingRequest<'_, C> {
        self.ask_through(self.client(), destination)
    }

    pub(super) fn ask_through(&self, client: Arc<C>, destination: Destination) -> PendingRequest<'_, C> {
        PendingRequest { of: self, client, destination, asked_at: self.clock.monotonic(), is_answered: false }
    }

    /// The outcome of a question that its caller has kept track of itself.
    pub(super) fn report(&self, client: &Arc<C>, destination: Destination, asked_at: Duration, is_answered: bool) {
        drop(PendingRequest { of: self, client: Arc::clone(client), destination, asked_at, is_answered });
    }

    /// Replaces a client that has failed for good, or whose state is outdated.
    pub(super) fn replace(&self, failed: &Arc<C>) {
        let mut current = self.current.lock();
        // Another caller may have replaced it already.
        if Arc::ptr_eq(&current.client, failed) {
            current.rule.replaced(self.clock.monotonic());
            self.put_another(&mut current);
        }
    }

    fn note(&self, question: &PendingRequest<'_, C>) {
        let mut current = self.current.lock();
        // What a former client did says nothing about its successor.
        if !Arc::ptr_eq(&current.client, &question.client) {
            return;
        }
        if question.is_answered {
            return current.rule.answered(question.destination);
        }
        if current.rule.unanswered(question.destination, question.asked_at, self.clock.monotonic()) {
            tracing::warn!(silent = ?question.destination, "a Kafka client gets no response; creating a new one");
            self.put_another(&mut current);
        }
    }

    fn put_another(&self, current: &mut Current<C>) {
        match (self.make)(&self.connection) {
            Ok(client) => retire(std::mem::replace(&mut current.client, Arc::new(client))),
            // The rule asks again after the next silence.
            Err(error) => tracing::error!(%error, "cannot create a new Kafka client; keeping the previous one"),
        }
    }
}

impl<C: Send + Sync + 'static> PendingRequest<'_, C> {
    /// Takes what the client said. An error that only an operator can cure is an answer: another client would get the
    /// same.
    pub(super) fn settle<A>(mut self, said: Result<A, KafkaError>) -> Result<A, LogError> {
        let answer = said.map_err(log_error);
        self.is_answered = !matches!(answer, Err(LogError::Unavailable(_)));
        answer
    }
}

impl<C: Send + Sync + 'static> Drop for PendingRequest<'_, C> {
    fn drop(&mut self) {
        self.of.note(self);
    }
}

/// Keeps a replaced client until no caller holds it. Its end may block, so it has a thread of its own.
fn retire<C: Send + Sync + 'static>(client: Arc<C>) {
    let wait = move || {
        let mut held = client;
        while let Err(shared) = Arc::try_unwrap(held) {
            held = shared;
            std::thread::sleep(RETIREMENT_PAUSE);
        }
    };
    if let Err(error) = std::thread::Builder::new().name("log-client-end".into()).spawn(wait) {
        tracing::warn!(%error, "a replaced Kafka client will be closed by its last caller");
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::clock::ManualClock;
    use rdkafka::consumer::BaseConsumer;

    use super::*;
    use crate::connection::replacement_rule::SILENCE_MIN;

    const CLUSTER: Destination = Destination::Cluster;

    fn lasting() -> (LastingClient<BaseConsumer>, Arc<ManualClock>) {
        let connection = KafkaConnection::plaintext("127.0.0.1:1");
        let clock = Arc::new(ManualClock::default());
        let lasting = LastingClient::new(&connection, KafkaConnection::metadata_reader).unwrap();
        (LastingClient { clock: Arc::clone(&clock) as _, ..lasting }, clock)
    }

    #[test]
    fn a_client_that_failed_for_good_is_replaced_once() {
        let (lasting, _) = lasting();
        let first = lasting.client();
        lasting.replace(&first);
        let second = lasting.client();
        assert!(!Arc::ptr_eq(&first, &second));
        lasting.replace(&first);
        assert!(Arc::ptr_eq(&second, &lasting.client()), "another caller had replaced it already");
    }

    #[test]
    fn a_question_that_its_caller_gave_up_counts_as_unanswered() {
        let (lasting, clock) = lasting();
        let [given_up, late] = [lasting.ask(CLUSTER), lasting.ask(CLUSTER)];
        let first = Arc::clone(&given_up.client);
        clock.advance(SILENCE_MIN);
        drop(given_up);
        let second = lasting.client();
        assert!(!Arc::ptr_eq(&first, &second));
        drop(late);
        assert!(Arc::ptr_eq(&second, &lasting.client()), "the former client's silence is not the new one's");
    }

    #[test]
    fn what_an_operator_must_cure_is_an_answer() {
        let (lasting, clock) = lasting();
        let question = lasting.ask(CLUSTER);
        let first = Arc::clone(&question.client);
        clock.advance(Duration::from_secs(3_600));
        let refused = KafkaError::MetadataFetch(rdkafka::error::RDKafkaErrorCode::TopicAuthorizationFailed);
        assert!(matches!(question.settle::<()>(Err(refused)), Err(LogError::Fatal(_))));
        assert!(Arc::ptr_eq(&first, &lasting.client()));
    }
}
