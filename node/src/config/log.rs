//! `[log]`: the Kafka of the raw clicks.

use std::collections::BTreeMap;
use std::fmt;

use clicktally_kafka::connection::{ClientCertificate, Login, Password, SaslMechanism, SecureConnection, TokenIssuer};
use clicktally_kafka::{FetchBy, KafkaConnection};

use super::bound::{
    BROKERS, Bound, OPTIONAL_FILE, OPTIONAL_TEXT, PASSWORD, Switch, TOKEN_URL, TOPIC_PREFIX, USER, Variants,
    is_local_host,
};
use super::error::{ConfigError, invalid};
use super::section::section;

/// More copies than any Kafka cluster keeps.
const REPLICATION_MAX: i32 = 32;
const EXTENSIONS_MAX: usize = 16;

/// SASL extensions in the grammar of RFC 7628, section 3.1.
struct Extensions;

impl Bound<Vec<String>> for Extensions {
    fn allowed(&self) -> String {
        format!(
            "a list of up to {EXTENSIONS_MAX} NAME=VALUE, with different names of letters, other than auth, and values \
             in printable ASCII"
        )
    }

    fn allows(&self, pairs: &Vec<String>) -> bool {
        pairs.len() <= EXTENSIONS_MAX && extensions_of(pairs).len() == pairs.len()
    }

    fn shown(&self, pairs: &Vec<String>) -> Option<String> {
        Some(format!("{pairs:?}"))
    }
}

/// Leaves out what is malformed.
fn extensions_of(pairs: &[String]) -> BTreeMap<String, String> {
    let is_name = |name: &str| !matches!(name, "" | "auth") && name.bytes().all(|byte| byte.is_ascii_alphabetic());
    let is_value = |value: &str| !value.is_empty() && value.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    let pairs = pairs.iter().filter_map(|pair| pair.split_once('='));
    let pairs = pairs.filter(|&(name, value)| is_name(name) && is_value(value));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

section! {
    ["log"] pub struct LogSection {
        /// Kafka bootstrap servers, `host:port,host:port`.
        pub brokers: String = "127.0.0.1:9092".into(), in BROKERS;
        /// The replication factor of the topics that this node creates. 0: the brokers' default, and at least 3 on
        /// three brokers or more.
        pub replication: i32 = 0, in 0..=REPLICATION_MAX;
        /// Precedes the names of all topics and consumer groups, so that clusters can share brokers. Fixed at the first
        /// start.
        pub topic_prefix: String = String::new(), in TOPIC_PREFIX;
        /// The Kafka client that reads and writes clicks: `direct`, or `librdkafka` for batches older than Kafka 0.11.
        pub fetch: FetchBy = FetchBy::default(), in Variants("direct or librdkafka");
        /// Retention of the topic `window_counts`, which nodes give it. A reader that is away for longer loses rows. 0:
        /// the topic stays as it is, and a new one gets a week.
        pub window_counts_days: u16 = 0, in 0..=36_500;
        /// How long Kafka keeps clicks, verdicts and conversions, at least 7. It deletes none that the archive lacks.
        /// The longest value of any node applies. 0: the period that the topics have, which is a week for new ones.
        pub kept_days: u16 = 0, in 0..=36_500;
        /// The room that all replicas of the topics may take. An alert fires two weeks before it is used up. 0: what
        /// the brokers report, from Kafka 3.3 on.
        pub disk_gib: u32 = 0, in 0..=1 << 30;
        /// Encrypts the connections to the brokers with TLS. Brokers on other machines need it, or `node.insecure`.
        pub tls: bool = false, in Switch;
        /// The CA certificates for the brokers' certificates, as PEM. Empty: the system's trust store.
        pub ca_file: String = String::new(), in OPTIONAL_FILE;
        /// The client certificate chain as PEM, for brokers that require mutual TLS.
        pub certificate_file: String = String::new(), in OPTIONAL_FILE;
        /// The private key of that certificate, as PEM.
        pub key_file: String = String::new(), in OPTIONAL_FILE;
        /// The SASL user name. Empty: no authentication. Authentication needs `tls`, unless the brokers are
        /// on this machine.
        pub user: String = String::new(), in USER;
        /// The SASL password.
        pub password: String = String::new(), in PASSWORD;
        /// The SASL mechanism.
        pub sasl_mechanism: SaslMechanism = SaslMechanism::default(), in Variants("scram-sha-512, scram-sha-256, plain or oauthbearer");
        /// A file with the password, instead of `password`. It may change while the node runs, unless `fetch` is
        /// `librdkafka`.
        pub password_file: String = String::new(), in OPTIONAL_FILE;
        /// For `oauthbearer`: the token endpoint, which gets `user` and the password as client credentials. Empty: the
        /// password is the token.
        pub oauth_token_url: String = String::new(), in TOKEN_URL;
        /// The scope that is requested there.
        pub oauth_scope: String = String::new(), in OPTIONAL_TEXT;
        /// SASL extensions for `oauthbearer`. Confluent Cloud needs `logicalCluster` and `identityPoolId`.
        pub oauth_extensions: Vec<String> = Vec::new(), in Extensions;
    }
}

impl LogSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()?;
        if (1..7).contains(&self.kept_days) {
            return invalid("log.kept_days must be 0, or at least 7: a click may be repeated for a week");
        }
        if self.certificate_file.is_empty() != self.key_file.is_empty() {
            return invalid("log.certificate_file and log.key_file must both be set, or neither");
        }
        let is_oauth = self.sasl_mechanism == SaslMechanism::OAuthBearer;
        if is_oauth && self.user.is_empty() || !is_oauth && !self.oauth_token_url.is_empty() {
            return invalid("log.oauth_token_url needs log.sasl_mechanism = \"oauthbearer\", and that needs log.user");
        }
        if !is_oauth && !self.oauth_extensions.is_empty() {
            return invalid("log.oauth_extensions needs log.sasl_mechanism = \"oauthbearer\"");
        }
        let sends_login = !self.user.is_empty() && !self.is_local();
        if !self.tls && (sends_login || !self.ca_file.is_empty() || !self.certificate_file.is_empty()) {
            return invalid(
                "log.tls must be true where log.user, log.ca_file or log.certificate_file is set".to_owned(),
            );
        }
        let passwords = [&self.password, &self.password_file].into_iter().filter(|set| !set.is_empty()).count();
        if passwords != usize::from(!self.user.is_empty()) {
            return invalid(
                "log.user and log.password must be set together; log.password_file may take the place of the password"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Whether all brokers are on this machine.
    pub(super) fn is_local(&self) -> bool {
        self.brokers
            .split(',')
            .all(|broker| broker.trim().rsplit_once(':').is_some_and(|(host, _)| is_local_host(host)))
    }

    /// `None`: it depends on the brokers.
    pub fn copies(&self) -> Option<i32> {
        (self.replication > 0).then_some(self.replication)
    }

    pub fn connection(&self) -> KafkaConnection {
        self.way_to_brokers().with_topic_prefix(&self.topic_prefix).with_kept_days(self.kept_days)
    }

    fn way_to_brokers(&self) -> KafkaConnection {
        if !self.tls && self.user.is_empty() {
            return KafkaConnection::plaintext(self.brokers.clone());
        }
        let password = match self.password_file.as_str() {
            "" => Password::Given(self.password.clone()),
            file => Password::InFile(file.into()),
        };
        let password = match self.oauth_token_url.as_str() {
            "" => password,
            url => Password::FromIssuer(TokenIssuer {
                url: url.to_owned(),
                client_id: self.user.clone(),
                client_secret: Box::new(password),
                scope: self.oauth_scope.clone(),
            }),
        };
        let (chain_file, key_file) = (self.certificate_file.clone().into(), self.key_file.clone().into());
        let extensions = extensions_of(&self.oauth_extensions);
        let login = Login { mechanism: self.sasl_mechanism, user: self.user.clone(), password, extensions };
        if !self.tls {
            return KafkaConnection::local(self.brokers.clone(), login);
        }
        let secure = SecureConnection {
            ca_file: (!self.ca_file.is_empty()).then(|| self.ca_file.clone().into()),
            login: (!self.user.is_empty()).then_some(login),
            certificate: (!self.key_file.is_empty()).then_some(ClientCertificate { chain_file, key_file }),
        };
        KafkaConnection::secure(self.brokers.clone(), secure)
    }
}

/// Never shows the password.
impl fmt::Debug for LogSection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LogSection({:?}, {} copies, {:?})", self.connection(), self.replication, self.fetch)
    }
}
