//! How this system reaches Kafka, and every client that it makes for that.
//!
//! `clients` has one constructor for each role, with the settings of that role; no other module knows a setting of the
//! client library. `security` protects the connections, with tokens of `password` that `token_feed` hands to the
//! library. `durable_producer`, `query_client` and `reading_client` last as long as a node:
//! `lasting_client` holds the client of each, and replaces it when `replacement_rule` says so.

mod acknowledgement;
mod clients;
mod durable_producer;
mod lasting_client;
mod password;
mod polled_producer;
mod query_client;
mod reading_client;
mod replacement_rule;
pub(crate) mod scram;
mod security;
mod token_feed;

pub use durable_producer::{DurableProducer, Lane};
pub use password::{Password, TokenIssuer};
pub use query_client::QueryClient;
pub(crate) use reading_client::ReadingClient;
pub use replacement_rule::Destination;
pub use security::{ClientCertificate, Login, SaslMechanism, SecureConnection};
pub use token_feed::TokenFeed;

use clicktally_proto::event_time::DAY_MS;

use acknowledgement::require_offset;
use security::Security;
pub(crate) use security::Stream;

/// Where the brokers are, and how connections to them are protected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaConnection {
    brokers: String,
    security: Security,
    topic_prefix: String,
    /// The period that this process's configuration asks for the archived topics.
    pub(crate) kept_ms: Option<u64>,
}

impl KafkaConnection {
    fn new(brokers: String, security: Security) -> KafkaConnection {
        KafkaConnection { brokers, security, topic_prefix: String::new(), kept_ms: None }
    }

    /// Connections that are neither encrypted nor authenticated. `brokers`: `host:port`, comma-separated.
    pub fn plaintext(brokers: impl Into<String>) -> KafkaConnection {
        KafkaConnection::new(brokers.into(), Security::Plaintext)
    }

    /// Connections with a login but without encryption, which suit only brokers on this machine.
    pub fn local(brokers: impl Into<String>, login: Login) -> KafkaConnection {
        KafkaConnection::new(brokers.into(), Security::Local(login))
    }

    /// Encrypted connections.
    pub fn secure(brokers: impl Into<String>, secure: SecureConnection) -> KafkaConnection {
        KafkaConnection::new(brokers.into(), Security::Secure(secure))
    }

    /// 0 asks for no period.
    #[must_use]
    pub fn with_kept_days(self, kept_days: u16) -> KafkaConnection {
        KafkaConnection { kept_ms: (kept_days > 0).then(|| u64::from(kept_days) * DAY_MS), ..self }
    }

    /// Puts a prefix before the names of all topics and consumer groups, so that clusters can share brokers.
    #[must_use]
    pub fn with_topic_prefix(self, prefix: &str) -> KafkaConnection {
        KafkaConnection { topic_prefix: prefix.to_owned(), ..self }
    }

    /// The name that the brokers know a topic by. Every function of this crate takes names without the prefix.
    pub fn topic(&self, name: &str) -> String {
        format!("{}{name}", self.topic_prefix)
    }

    /// Who this client is. `None`: the brokers ask for no login.
    pub(crate) fn login(&self) -> Option<&Login> {
        self.security.login()
    }

    /// For messages to people: `host:port`, comma-separated.
    pub fn brokers(&self) -> &str {
        &self.brokers
    }

    /// The brokers to ask first, each `host:port`.
    pub(crate) fn bootstrap_addresses(&self) -> Vec<String> {
        self.brokers.split(',').map(|broker| broker.trim().to_owned()).collect()
    }

    /// A socket to one broker, for Kafka's protocol as `direct` speaks it. `address`: `host:port`.
    pub(crate) async fn open_stream(&self, address: &str) -> std::io::Result<Box<dyn Stream>> {
        self.security.open_stream(address).await
    }
}
