//! One TOML file. The environment can set every key (`CLICKTALLY_NODE__HTTP_LISTEN`). Unknown keys are rejected.
//!
//! To add a key: 1. Write one line in its section, with documentation, default and bound. 2. If it depends on another
//! key, refuse what does not fit in the section's `check`. 3. Add a case to the test of impossible values. 4. Run the
//! tests: with `CLICKTALLY_WRITE_DOCS=1`, they rewrite `docs/configuration.md`. Nothing else names the key, except the
//! code that uses it, `files.rs` if it names a file, and `rules.rs` if it decides bills or deletion.

mod access;
mod admin;
mod anomalies;
mod archive;
mod billing;
mod bound;
mod budget;
mod capture;
mod cluster;
mod error;
mod event_time;
mod files;
mod fraud;
mod gone;
mod invoices;
mod log;
mod nightly;
mod node;
mod postgres;
mod privacy;
mod region;
mod reports;
mod rules;
mod section;
mod source;
mod stream;
mod webhooks;

use clicktally_archive::ReadOptions;
use clicktally_archive::ReportFiles;
use clicktally_database::Database;
use clicktally_database::reports::ReportStore;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clicktally_archive::Periods;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::engines::ExecutorTls;
use clicktally_billing_privacy::PrivacySettings;
use clicktally_billing_privacy::log_lifetime::OtherCopies;
use clicktally_capture::arrival::AgeLimits;
use clicktally_capture::enrichment::Enrichment;
use clicktally_capture::gate::Gate;
use clicktally_capture::inline_rules::InlineRules;
use clicktally_capture::source_name::ANONYMOUS;
use clicktally_fraud::lists::SharedLists;
use clicktally_kafka::{KafkaLog, KafkaLogSettings};
use clicktally_privacy::Hidden;
use clicktally_proto::click_log::LogError;
use clicktally_proto::command::GroupSettings;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::Partitioner;
use figment::Figment;
use figment::providers::{Env, Format, Serialized, Toml};
use figment::value::Value;
use serde::{Deserialize, Serialize};

pub use self::access::AccessSection;
pub use self::admin::AdminSection;
pub use self::anomalies::AnomaliesSection;
pub use self::archive::ArchiveSection;
pub use self::billing::BillingSection;
pub(crate) use self::bound::is_protected;
pub use self::budget::BudgetSection;
pub use self::capture::CaptureSection;
pub use self::cluster::ClusterSection;
pub use self::error::ConfigError;
use self::error::{explain, invalid, not_toml};
pub use self::event_time::EventTimeSection;
pub use self::fraud::FraudSection;
pub use self::gone::GONE_KEYS;
pub use self::invoices::InvoicesSection;
pub use self::log::LogSection;
pub use self::nightly::NightlySection;
pub use self::node::{NodeSection, Role};
pub use self::postgres::PostgresSection;
use self::postgres::{MASK, masked_url};
pub use self::privacy::PrivacySection;
pub use self::region::RegionSection;
pub use self::reports::ReportsSection;
pub use self::rules::InstallationRules;
pub use self::section::Key;
pub use self::source::SourceSection;
use self::source::check_all;
pub use self::stream::StreamSection;
pub use self::webhooks::WebhooksSection;

/// What `config init` prints.
pub const PRODUCTION: &str = include_str!("production.toml");
/// What `config init` adds for its larger sizes.
pub const LARGE_DAYS: &str = include_str!("large_days.toml");

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// The rules of money and deletion that a file or the environment names. The others have their defaults.
    #[serde(skip)]
    pub named_rules: BTreeSet<&'static str>,
    pub node: NodeSection,
    pub cluster: ClusterSection,
    pub log: LogSection,
    pub postgres: PostgresSection,
    pub event_time: EventTimeSection,
    pub stream: StreamSection,
    pub budget: BudgetSection,
    pub capture: CaptureSection,
    pub fraud: FraudSection,
    pub anomalies: AnomaliesSection,
    pub webhooks: WebhooksSection,
    pub privacy: PrivacySection,
    pub access: AccessSection,
    pub admin: AdminSection,
    pub archive: ArchiveSection,
    pub billing: BillingSection,
    pub invoices: InvoicesSection,
    pub nightly: NightlySection,
    pub reports: ReportsSection,
    pub region: RegionSection,
    /// The senders of clicks that have a token here instead of a key of the access file.
    pub sources: Vec<SourceSection>,
}

impl Config {
    /// Loads the defaults, then the file, then the environment, and checks the result.
    pub fn load(path: Option<&Path>) -> Result<Config, ConfigError> {
        Config::load_all("", path)
    }

    /// Like [`Config::load`]. The files override the text `base`, and a later file overrides an earlier file.
    pub fn load_all<'a>(base: &str, paths: impl IntoIterator<Item = &'a Path>) -> Result<Config, ConfigError> {
        let mut chosen = layer_of(base)?;
        let mut gone_keys = Vec::new();
        for path in paths {
            let text = std::fs::read_to_string(path)
                .map_err(|source| ConfigError::Unreadable { path: path.display().to_string(), source })?;
            let layer = layer_of(&text)?;
            gone_keys.extend(gone::gone_keys(&layer, &path.display().to_string()));
            chosen = chosen.merge(layer);
        }
        // Read only keys with a section: CLICKTALLY_URL and the like are not configuration.
        let environment = Env::prefixed("CLICKTALLY_").filter(|key| key.as_str().contains("__")).split("__");
        let mut texts = texts_of(&environment);
        let profile = Env::var("CLICKTALLY_PROFILE").filter(|name| !name.is_empty());
        texts.extend(profile.map(|name| ("profile".to_owned(), name)));
        let environment = texts.into_iter().fold(Figment::from(environment), |layer, text| layer.merge(text));
        gone_keys.extend(gone::gone_keys(&environment, "the environment"));
        gone::refuse(gone_keys)?;
        Config::complete(chosen.merge(environment))
    }

    /// Like [`Config::load`] for the text of a file, but without the environment.
    pub fn from_toml(text: &str) -> Result<Config, ConfigError> {
        let chosen = layer_of(text)?;
        gone::refuse(gone::gone_keys(&chosen, "configuration"))?;
        Config::complete(chosen)
    }

    /// The settings of `config init`. They add the periods that erase data to the defaults.
    pub fn production() -> Config {
        Config::from_toml(PRODUCTION).expect("a test loads this file")
    }

    /// The keys of each section, in the order of the manual.
    pub fn keys() -> [(&'static str, Vec<Key>); 20] {
        [
            ("node", NodeSection::keys()),
            ("cluster", ClusterSection::keys()),
            ("log", LogSection::keys()),
            ("postgres", PostgresSection::keys()),
            ("event_time", EventTimeSection::keys()),
            ("stream", StreamSection::keys()),
            ("budget", BudgetSection::keys()),
            ("capture", CaptureSection::keys()),
            ("fraud", FraudSection::keys()),
            ("anomalies", AnomaliesSection::keys()),
            ("webhooks", WebhooksSection::keys()),
            ("privacy", PrivacySection::keys()),
            ("access", AccessSection::keys()),
            ("admin", AdminSection::keys()),
            ("archive", ArchiveSection::keys()),
            ("billing", BillingSection::keys()),
            ("invoices", InvoicesSection::keys()),
            ("nightly", NightlySection::keys()),
            ("reports", ReportsSection::keys()),
            ("region", RegionSection::keys()),
        ]
    }

    /// Takes each key that the operator has not chosen from the defaults.
    fn complete(chosen: Figment) -> Result<Config, ConfigError> {
        let named_rules = rules::rule_keys().filter(|key| chosen.contains(key)).collect();
        let figment = Figment::from(Serialized::defaults(Config::default())).merge(chosen);
        let config = Config { named_rules, ..figment.extract().map_err(|error| explain(&error))? };
        config.check()?;
        Ok(config)
    }

    pub fn check(&self) -> Result<(), ConfigError> {
        self.node.check()?;
        self.cluster.check()?;
        self.cluster.check_membership(&self.node)?;
        self.log.check()?;
        self.postgres.check()?;
        self.event_time.check()?;
        self.stream.check()?;
        self.budget.check()?;
        self.capture.check()?;
        self.fraud.check()?;
        self.anomalies.check()?;
        self.webhooks.check()?;
        self.privacy.check()?;
        self.access.check()?;
        self.admin.check()?;
        self.archive.check()?;
        self.billing.check()?;
        self.invoices.check()?;
        self.nightly.check()?;
        self.reports.check()?;
        self.region.check()?;
        if self.budget.counting_lag_max_ms < self.stream.checkpoint_ms.saturating_mul(2) {
            return invalid(
                "budget.counting_lag_max_ms must be at least twice stream.checkpoint_ms: counts are that far behind in \
                 regular operation, and every budget would pause",
            );
        }
        if let Some(key) = self.insecure_listeners().first().filter(|_| !self.node.insecure) {
            return invalid(format!(
                "other hosts can reach {key} without TLS: set the tls_ keys ([node] for HTTP, [cluster] for peers), \
                 listen on 127.0.0.1, or accept it with node.insecure = true"
            ));
        }
        if let Some((key, remedy)) = self.insecure_services().next().filter(|_| !self.node.insecure) {
            return invalid(format!(
                "{key} names another machine, so personal data or passwords would travel in clear text: {remedy}, or \
                 accept it with node.insecure = true"
            ));
        }
        let primary_url = &self.region.primary_url;
        if !primary_url.is_empty() && !is_protected(primary_url) && !self.node.insecure {
            return invalid("region.primary_url carries keys: use https://, or accept it with node.insecure = true");
        }
        self.access.check_listeners(&self.node, &self.admin)?;
        self.check_token_sources()?;
        check_all(&self.sources, &self.capture.allowed_origins)
    }

    fn check_token_sources(&self) -> Result<(), ConfigError> {
        // Other nodes need no keys, and the names of an access file may change while the node runs.
        if self.fraud.token_sources.is_empty() || !self.has(Role::Capture) {
            return Ok(());
        }
        if self.capture.link_keys.is_empty() && !self.region.is_secondary() {
            return invalid(
                "fraud.token_sources needs capture.link_keys, which verify the tokens: see `clicktally link add-key`",
            );
        }
        let may_send = |name: &str| {
            !self.access.file.is_empty()
                || self.sources.is_empty() && name == ANONYMOUS
                || self.sources.iter().any(|source| source.name == name)
        };
        match self.fraud.token_sources.iter().find(|name| !may_send(name)) {
            Some(name) => invalid(format!(
                "fraud.token_sources: no source is named '{name}': use a name of [[sources]], or without any, \
                 '{ANONYMOUS}'"
            )),
            None => Ok(()),
        }
    }

    /// The keys of the interfaces that other hosts can reach without TLS.
    pub fn insecure_listeners(&self) -> Vec<&'static str> {
        let is_loopback = |address: &str| address.parse().is_ok_and(is_loopback);
        let listeners = [
            ("node.http_listen", &self.node.http_listen, &self.node.tls_certificate),
            ("node.peer_listen", &self.node.peer_listen, &self.cluster.tls_certificate),
        ];
        let plain = listeners.into_iter().filter(|(.., certificate)| certificate.is_empty());
        plain.filter(|(_, address, _)| !is_loopback(address)).map(|(key, ..)| key).collect()
    }

    /// The keys of the services on other machines that this process reaches without TLS, each with its remedy.
    fn insecure_services(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let kafka = (!self.log.tls && !self.log.is_local()).then_some(("log.brokers", "set log.tls = true"));
        let postgres = self.postgres.is_remote_without_tls().then_some(("postgres.url", "add ?sslmode=verify-full"));
        kafka.into_iter().chain(postgres)
    }

    /// The keys of all that `node.insecure` accepts for this node's ports and services.
    pub fn insecure_keys(&self) -> Vec<&'static str> {
        self.insecure_listeners().into_iter().chain(self.insecure_services().map(|(key, _)| key)).collect()
    }

    /// Returns the founding members by id; a single node needs no list.
    pub fn founders(&self) -> Result<BTreeMap<NodeId, String>, ConfigError> {
        if self.cluster.peers.is_empty() {
            return Ok(BTreeMap::from([(self.node.id, self.node.peer_listen.clone())]));
        }
        self.cluster.founders()
    }

    pub fn batch_options(&self) -> BatchOptions {
        let (placement, max_ahead_ms) = (self.reports.placement(), self.event_time.max_ahead_ms);
        BatchOptions { placement, max_ahead_ms, ..self.billing.options(self.executor_tls()) }
    }

    /// For tasks outside the nightly run. They wait for no executor, because those may run only at night.
    pub fn daytime_options(&self) -> BatchOptions {
        let billing = BillingSection { executors_required: false, ..self.billing.clone() };
        BatchOptions { executors: billing.options(self.executor_tls()).executors, ..self.batch_options() }
    }

    /// The archive is opened when a file is first needed.
    pub fn report_store(&self, database: &Database) -> ReportStore {
        ReportFiles::beside_at(database, self.archive_location()).placing(self.reports.placement())
    }

    /// For the tasks that erase personal data.
    pub fn erasure_options(&self) -> ReadOptions {
        self.daytime_options().reading()
    }

    /// Executors trust each other as nodes do.
    pub fn executor_tls(&self) -> Option<ExecutorTls> {
        let ClusterSection { tls_ca, tls_certificate, tls_key, .. } = &self.cluster;
        let files = ExecutorTls { ca: tls_ca.into(), certificate: tls_certificate.into(), key: tls_key.into() };
        (!tls_ca.is_empty()).then_some(files)
    }

    /// # Errors
    /// The file of places cannot be read.
    pub fn enrichment(&self) -> anyhow::Result<Enrichment> {
        let file = &self.capture.places_file;
        if file.is_empty() {
            return Ok(Enrichment::default());
        }
        Enrichment::with_places(Path::new(file)).with_context(|| {
            format!("capture.places_file: '{file}' cannot be read as an MMDB file; correct the setting or remove it")
        })
    }

    /// The gate without a file of places, which [`Config::enrichment`] reads.
    pub fn click_gate(&self, lists: SharedLists, hidden: Hidden) -> Gate {
        let (token_sources, agents) = (self.fraud.token_sources.clone(), self.fraud.agent_rules());
        let rules = InlineRules { mode: self.fraud.mode(), token_sources, agents, lists, ..InlineRules::default() };
        Gate { rules, hidden, truncates_addresses: self.privacy.truncate_addresses, ..Gate::default() }
    }

    /// A named source may deliver for as long as the batch recognises repeats.
    pub fn age_limits(&self) -> AgeLimits {
        let anonymous_ms = self.capture.anonymous_age_max_s * 1_000;
        AgeLimits { anonymous_ms, named_ms: anonymous_ms.max(self.billing.repeats_within_days * 24 * 60 * 60 * 1_000) }
    }

    pub fn has(&self, role: Role) -> bool {
        self.node.roles.contains(&role)
    }

    pub fn http_advertised(&self) -> &str {
        let named = [&self.node.http_advertise, &self.admin.listen].into_iter().find(|address| !address.is_empty());
        named.unwrap_or(&self.node.http_listen)
    }

    /// Without a slash at its end. `None`: it is not set.
    pub fn public_url(&self) -> Option<&str> {
        Some(self.node.public_url.trim_end_matches('/')).filter(|url| !url.is_empty())
    }

    pub fn peer_advertised(&self) -> &str {
        if self.node.peer_advertise.is_empty() { &self.node.peer_listen } else { &self.node.peer_advertise }
    }

    pub fn raft_folder(&self) -> PathBuf {
        self.node.data_dir.join("raft")
    }

    pub fn group_settings(&self) -> GroupSettings {
        GroupSettings {
            groups: self.cluster.groups,
            event_time: self.event_time.rules(),
            state_bytes_max: self.cluster.state_bytes_max,
        }
    }

    pub fn checkpoint_interval(&self) -> Duration {
        Duration::from_millis(self.stream.checkpoint_ms)
    }

    pub fn archive_location(&self) -> String {
        if self.archive.location.is_empty() {
            self.node.data_dir.join("archive").display().to_string()
        } else {
            self.archive.location.clone()
        }
    }

    pub fn privacy_settings(&self) -> PrivacySettings {
        PrivacySettings {
            archive_location: self.archive_location(),
            log: self.log.connection(),
            partitioner: Partitioner::new(self.cluster.groups),
            personal_days: self.privacy.personal_days,
            archive_days: self.privacy.archive_days,
            other_copies: OtherCopies {
                old_versions_days: self.privacy.old_versions_days,
                set_aside_days: self.privacy.set_aside_days,
                has_secondaries: !self.region.secondaries.is_empty(),
            },
            refusal: self
                .region
                .require_primary("takes erasures and opt-outs")
                .err()
                .map(|refusal| refusal.to_string()),
        }
    }

    /// For how many days the archive keeps personal fields. `None`: for ever.
    pub fn personal_days(&self) -> Option<u32> {
        [self.privacy.personal_days, self.privacy.archive_days].into_iter().filter(|days| *days > 0).min()
    }

    pub fn archive_periods(&self) -> Periods {
        let (privacy, is_never_billed) = (&self.privacy, self.region.is_secondary());
        Periods { personal_days: privacy.personal_days, archive_days: privacy.archive_days, is_never_billed }
    }

    /// A client for a subcommand that reads Kafka, and creates no topic.
    ///
    /// # Errors
    /// Kafka's client refuses a setting of `[log]`.
    pub fn kafka_reader(&self) -> Result<KafkaLog, LogError> {
        let (connection, partitioner) = (self.log.connection(), Partitioner::new(self.cluster.groups));
        KafkaLog::connect(KafkaLogSettings { connection, partitioner, replication: None, fetch: self.log.fetch })
    }

    /// It has the id of the node in its name, because two nodes must never share one.
    pub fn spool_folder(&self) -> PathBuf {
        let own = &self.capture.spool_dir;
        let parent = if own.is_empty() { self.node.data_dir.as_path() } else { Path::new(own) };
        parent.join(format!("spool-{}", self.node.id))
    }

    /// The settings for `config show`, without secrets.
    pub fn masked(&self) -> Config {
        let mut masked = self.clone();
        masked.postgres.url = masked_url(&self.postgres.url);
        if !self.log.password.is_empty() {
            masked.log.password = MASK.into();
        }
        for source in masked.sources.iter_mut().filter(|source| !source.is_open()) {
            source.token = MASK.into();
        }
        masked
    }
}

/// Whether only this machine can reach the address.
pub(crate) fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

fn layer_of(text: &str) -> Result<Figment, ConfigError> {
    toml::from_str::<toml::Table>(text).map_err(|error| not_toml(text, &error))?;
    Ok(Figment::from(Toml::string(text)))
}

/// Those values of the environment that are texts and look like numbers, as a postal code does.
fn texts_of(environment: &Env) -> Vec<(String, String)> {
    let defaults = Figment::from(Serialized::defaults(Config::default()));
    let is_text = |key: &str| defaults.find_value(key).is_ok_and(|default| default.as_str().is_some());
    let looks_like_text = |value: &str| value.parse::<Value>().is_ok_and(|value| value.as_str().is_some());
    let values = environment.iter().map(|(key, value)| (key.into_string(), value));
    values.filter(|(key, value)| is_text(key) && !looks_like_text(value)).collect()
}
