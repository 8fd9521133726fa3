//! One TOML file. The environment can set every key (`CLICKTALLY_NODE__HTTP_LISTEN`). Unknown keys are rejected.
//!
//! To add a key: 1. Write one line in its section, with documentation, default and bound. 2. If it depends on another
//! key, refuse what does not fit in the section's `check`. 3. Add a case to the test of impossible values. 4. Run the
//! tests: the one that compares `docs/configuration.md` prints the new tables. Nothing else names the key, except the
//! code that uses it.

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
mod fraud;
mod invoices;
mod log;
mod nightly;
mod node;
mod postgres;
mod privacy;
mod region;
mod reports;
mod section;
mod source;
mod stream;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clicktally_billing::batch::{BatchOptions, ExecutorTls};
use clicktally_capture::arrival::AgeLimits;
use clicktally_capture::enrichment::Enrichment;
use clicktally_capture::source_name::ANONYMOUS;
use clicktally_proto::command::GroupSettings;
use clicktally_proto::identity::ids::NodeId;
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
pub use self::invoices::InvoicesSection;
pub use self::log::LogSection;
pub use self::nightly::NightlySection;
pub use self::node::{NodeSection, Role};
pub use self::postgres::PostgresSection;
use self::postgres::{MASK, masked_url};
pub use self::privacy::PrivacySection;
pub use self::region::RegionSection;
pub use self::reports::ReportsSection;
pub use self::source::SourceSection;
use self::source::check_all;
pub use self::stream::StreamSection;

/// What `config init` prints.
pub const PRODUCTION: &str = include_str!("production.toml");

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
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
    pub privacy: PrivacySection,
    pub access: AccessSection,
    pub admin: AdminSection,
    pub archive: ArchiveSection,
    pub billing: BillingSection,
    pub invoices: InvoicesSection,
    pub nightly: NightlySection,
    pub reports: ReportsSection,
    pub region: RegionSection,
    /// The sources that may send clicks, by bearer token. If empty, every sender is accepted as source "anonymous".
    pub sources: Vec<SourceSection>,
}

impl Config {
    /// Loads the defaults, then the file, then the environment, and checks the result.
    pub fn load(path: Option<&Path>) -> Result<Config, ConfigError> {
        let mut figment = Figment::from(Serialized::defaults(Config::default()));
        if let Some(path) = path {
            let text = std::fs::read_to_string(path)
                .map_err(|source| ConfigError::Unreadable { path: path.display().to_string(), source })?;
            toml::from_str::<toml::Table>(&text).map_err(|error| not_toml(&text, &error))?;
            figment = figment.merge(Toml::string(&text));
        }
        // Read only keys with a section: CLICKTALLY_URL and the like are not configuration.
        let environment = Env::prefixed("CLICKTALLY_").filter(|key| key.as_str().contains("__")).split("__");
        let texts = texts_of(&environment);
        figment = texts.into_iter().fold(figment.merge(environment), |figment, text| figment.merge(text));
        let config: Config = figment.extract().map_err(|error| explain(&error))?;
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
        let primary_url = &self.region.primary_url;
        if !primary_url.is_empty() && !is_protected(primary_url) && !self.node.insecure {
            return invalid("region.primary_url carries keys: use https://, or accept it with node.insecure = true");
        }
        if self.access.covers_capture && (self.access.file.is_empty() || !self.sources.is_empty()) {
            return invalid("access.covers_capture needs access.file, and no [[sources]]: give each a key of its name");
        }
        self.check_token_sources()?;
        check_all(&self.sources)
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
        let may_send = |name: &str| match self.sources.is_empty() {
            true => self.access.covers_capture || name == ANONYMOUS,
            false => self.sources.iter().any(|source| source.name == name),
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

    /// Returns the founding members by id; a single node needs no list.
    pub fn founders(&self) -> Result<BTreeMap<NodeId, String>, ConfigError> {
        if self.cluster.peers.is_empty() {
            return Ok(BTreeMap::from([(self.node.id, self.node.peer_listen.clone())]));
        }
        self.cluster.founders()
    }

    pub fn batch_options(&self) -> BatchOptions {
        self.billing.options(self.executor_tls())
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
        for source in &mut masked.sources {
            source.token = MASK.into();
        }
        masked
    }
}

/// Whether only this machine can reach the address.
pub(crate) fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

/// Those values of the environment that are texts and look like numbers, as a postal code does.
fn texts_of(environment: &Env) -> Vec<(String, String)> {
    let defaults = Figment::from(Serialized::defaults(Config::default()));
    let is_text = |key: &str| defaults.find_value(key).is_ok_and(|default| default.as_str().is_some());
    let looks_like_text = |value: &str| value.parse::<Value>().is_ok_and(|value| value.as_str().is_some());
    let values = environment.iter().map(|(key, value)| (key.into_string(), value));
    values.filter(|(key, value)| is_text(key) && !looks_like_text(value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(text: &str) -> Result<Config, ConfigError> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("node.toml");
        std::fs::write(&path, text).unwrap();
        Config::load(Some(&path))
    }

    #[test]
    fn an_unknown_key_names_the_nearest_known_one() {
        let error = load("[node]\nhttp_listn = \"127.0.0.1:1\"").unwrap_err().to_string();
        assert!(error.contains("http_listn") && error.contains("did you mean 'http_listen'"), "{error}");
        let error = load("[clutser]\nname = \"x\"").unwrap_err().to_string();
        assert!(error.contains("did you mean 'cluster'"), "{error}");
    }

    #[test]
    fn impossible_values_say_what_is_possible() {
        for (text, expected) in [
            ("[log]\ntopic_prefix = 'a b'", "log.topic_prefix must be"),
            ("[log]\ntls = true\nkey_file = 'k'", "must both be set"),
            ("[log]\noauth_token_url = 'http://login.example.com'", "https://"),
            ("[log]\noauth_token_url = 'https://login.example.com'", "oauthbearer"),
            ("[capture]\nallowed_origins = ['https://shop.example.com/']", "without a path"),
            ("[capture]\nallowed_origins = ['*']", "wildcard"),
            ("[fraud]\nmode = 'block'", "block"),
            ("[fraud]\nrisk_percent = 101", "fraud.risk_percent"),
            ("[fraud]\nallowed_addresses = ['10.0.0.0/8', '10.0.0']", "a list with '10.0.0'"),
            ("[fraud]\ntoken_sources = ['anonymous']", "needs capture.link_keys"),
            ("[fraud]\ntoken_sources = ['shop']\n[capture]\nlink_keys = 'k'", "no source is named 'shop'"),
            ("[privacy]\nlog_days_max = 7", "privacy.log_days_max must be at least 8"),
            ("[node]\nid = 0", "node.id"),
            ("[node]\nhttp_listen = \"nowhere\"", "IP:PORT"),
            ("[access]\ncovers_capture = true", "needs access.file"),
            ("[admin]\nlisten = \"127.0.0.1:9\"", "must all be set"),
            ("[cluster]\ngroups = 0", "cluster.groups"),
            ("[cluster]\nelection_min_ms = 60", "heartbeat_ms"),
            ("[cluster]\nsnapshot_every_entries = 0", "snapshot_every_entries"),
            ("[cluster]\nsnapshot_every_bytes = 1", "snapshot_every_bytes"),
            ("[cluster]\nstate_bytes_max = 1", "state_bytes_max"),
            ("[log]\nfetch = \"telepathy\"", "telepathy"),
            ("[stream]\ncheckpoint_ms = 1", "checkpoint_ms"),
            ("[event_time]\nallowed_lateness_ms = 36000000", "allowed_lateness_ms"),
            ("[node]\nroles = [\"juggle\"]", "juggle"),
            ("[node]\nid = 9007199254740992", "node.id must be 1 to 9007199254740991"),
            ("[node]\nroles = []", "node.roles"),
            ("[node]\nroles = [\"serve\", \"serve\"]", "each once"),
            ("[node]\nhttp_listen = \"127.0.0.1:0\"", "node.http_listen"),
            ("[node]\nhttp_advertise = \"node-1\"", "node.http_advertise must be HOST:PORT"),
            ("[node]\npeer_listen = \"127.0.0.1:8080\"", "must differ"),
            ("[node]\ndata_dir = \"\"", "node.data_dir"),
            ("[node]\nactor_threads = 0", "node.actor_threads"),
            ("[node]\ntls_key = \"key.pem\"", "must both be set"),
            ("[cluster]\nname = \"\"", "cluster.name"),
            ("[cluster]\nheartbeat_ms = 0", "cluster.heartbeat_ms"),
            ("[cluster]\nnode_lease_ms = 36000000", "cluster.node_lease_ms"),
            ("[cluster.peers]\n1 = \"a:1\"\n01 = \"b:1\"", "cluster.peers"),
            ("[cluster.peers]\n1 = \"a:1\"\n2 = \"a:1\"", "different addresses"),
            ("[cluster.peers]\n1 = \"a\"", "HOST:PORT"),
            ("[cluster.peers]\n2 = \"a:1\"", "cluster.peers lacks this node (1)"),
            ("[cluster]\njoins = true", "cluster.joins needs cluster.peers"),
            ("[cluster]\njoins = true\n[cluster.peers]\n1 = \"a:1\"", "remove cluster.joins"),
            ("[cluster]\nauto_join = true", "needs node.peer_advertise"),
            ("[node]\npeer_advertise = 'a:1'\n[cluster]\nauto_join = true", "at least three"),
            ("[node]\nroles = ['capture']\n[cluster]\ntransient = true", "needs cluster.auto_join"),
            ("[cluster]\nauto_join = true\ntransient = true", "without aggregate"),
            ("[log]\nbrokers = \"\"", "log.brokers"),
            ("[log]\nbrokers = \"kafka\"", "log.brokers must be HOST:PORT"),
            ("[log]\nreplication = 33", "log.replication must be 0 to"),
            ("[postgres]\nurl = \"mysql://db/x\"", "postgres.url must be postgres://"),
            ("[event_time]\nout_of_orderness_ms = 36000000", "event_time.out_of_orderness_ms"),
            ("[event_time]\nretain_final_ms = 864000000", "event_time.retain_final_ms"),
            ("[event_time]\nmax_ahead_ms = -1", "event_time.max_ahead_ms"),
            ("[budget]\ncounting_lag_max_ms = 0", "budget.counting_lag_max_ms"),
            ("[stream]\ncheckpoint_ms = 6000", "twice stream.checkpoint_ms"),
            ("[archive]\nlocation = \"s3://\"", "archive.location must be a folder, s3://BUCKET/PREFIX"),
            ("[archive]\nflush_rows = 0", "archive.flush_rows"),
            ("[archive]\nflush_ms = 0", "archive.flush_ms"),
            ("[invoices]\nseries = \"a/b\"", "invoices.series"),
            ("[invoices]\nseller_country = \"Germany\"", "invoices.seller_country"),
            ("[invoices]\nseller_iban = \"DE89370400440532013001\"", "invoices.seller_iban"),
            ("[invoices]\nseller_bic = \"COBADEFF\"", "needs invoices.seller_iban"),
            ("[invoices]\nvat_basis_points = 10001", "invoices.vat_basis_points"),
            ("[billing]\nrepeats_within_days = 91", "billing.repeats_within_days"),
            ("[billing]\nmemory_mib = 15", "billing.memory_mib"),
            ("[nightly]\nschedule = \"3 o'clock\"", "nightly.schedule"),
            ("[nightly]\ntime_zone = \"Mars\"", "nightly.time_zone"),
            ("[[sources]]\nname = \"\"\ntoken = \"0123456789abcdef\"", "sources.name"),
            ("[[sources]]\nname = \"shop\"\ntoken = \"short\"", "sources.token"),
            ("[region]\nname = 'US East'", "region.name must be"),
            ("[region]\nnumber = 1", "needs region.name"),
            ("[region]\nname = 'us'\nnumber = 8", "region.number must be 0 to 7"),
            ("[region]\nname = 'us'\nprimary = 'eu'", "region.number must be 1 to 7"),
            ("[region]\nname = 'eu'\nsecondaries = ['eu']", "which is the primary"),
            ("[region]\nname = 'eu'\nsecondaries = ['us', 'us']", "different names"),
            ("not toml at all", "line 1 is not TOML"),
        ] {
            let error = load(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn other_hosts_reach_no_interface_without_tls_unless_that_is_accepted() {
        let insecure = |keys: &str| load(&format!("[node]\n{keys}")).map(|config| config.insecure_listeners());
        let http_tls = "tls_certificate = 'a'\ntls_key = 'b'";
        let peer_tls = format!("[cluster]\ntls_ca = 'c'\n{http_tls}");
        for (key, own_tls, other_tls) in [("http_listen", http_tls, &*peer_tls), ("peer_listen", &peer_tls, http_tls)] {
            for address in ["0.0.0.0:1", "[::]:1", "10.1.2.3:1"] {
                let with = |more: &str| insecure(&format!("{key} = '{address}'\n{more}"));
                let error = with(other_tls).unwrap_err().to_string();
                assert!(error.contains(key) && error.contains("node.insecure = true"), "{error}");
                assert_eq!(with("insecure = true").unwrap(), [format!("node.{key}")]);
                assert!(with(own_tls).unwrap().is_empty());
            }
            for address in ["127.0.0.2:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
                assert!(insecure(&format!("{key} = '{address}'")).unwrap().is_empty());
            }
        }
    }

    #[test]
    fn the_configuration_for_production_is_valid_and_closed() {
        let config = load(PRODUCTION).unwrap();
        assert!(config.insecure_listeners().is_empty() && config.access.covers_capture);
        assert_eq!((config.log.copies(), Config::default().log.copies()), (Some(3), None));
        assert_eq!([&config, &load("").unwrap()].map(|config| config.fraud.mode().as_str()), ["enforce", "observe"]);
        let periods = |config: &Config| (config.privacy.personal_days, config.privacy.archive_days);
        assert_eq!([&config, &load("").unwrap()].map(periods), [(90, 1_096), (0, 0)]);
        assert_eq!(config.fraud.thresholds(), Default::default());
    }

    #[test]
    fn a_node_that_joins_is_not_a_founding_member() {
        let text = "[node]\nid = 4\n[cluster]\njoins = true\n[cluster.peers]\n1 = \"a:1\"\n2 = \"b:1\"";
        assert!(!load(text).unwrap().founders().unwrap().contains_key(&4));
    }

    #[test]
    fn two_sources_never_share_a_token_and_one_may_have_two() {
        let source = |name: &str, token: char| {
            format!("[[sources]]\nname = \"{name}\"\ntoken = \"{}\"\n", token.to_string().repeat(16))
        };
        let error = load(&(source("shop", 'a') + &source("news", 'a'))).unwrap_err().to_string();
        assert!(error.contains("'shop' and 'news' have the same token") && !error.contains("aaaa"), "{error}");
        assert_eq!(load(&(source("shop", 'a') + &source("shop", 'b'))).unwrap().sources.len(), 2);
    }

    #[test]
    fn an_error_never_repeats_a_secret() {
        for text in [
            "[[sources]]\nname = \"shop\"\ntoken = hunter2hunter2hunter2",
            "[[sources]]\nname = \"shop\"\ntoken = \"hunter2\"",
            "[[sources]]\nname = \"shop\"\ntoken = [\"hunter2\"]",
            "[[sources]]\nname = \"shop\"\ntoken = \"hunter2 \ttabs are not visible\"",
            "[[sources]]\nname = 5\ntoken = \"hunter2hunter2hunter2\"",
            "[postgres]\nurl = \"mysql://me:hunter2@db/x\"",
            "[postgres]\nurl = \"postgres://me:hunter2@db/x",
            "[postgres]\nurl = {password = \"hunter2\"}",
            "[archive]\nlocation = \"s3://key:hunter2@bucket/x\"",
            "postgres = \"postgres://me:hunter2@db/x\"",
            "sources = \"hunter2hunter2hunter2\"",
        ] {
            let error = load(text).unwrap_err().to_string();
            assert!(!error.contains("hunter2"), "{error}");
        }
        let error = load("[[sources]]\nname = \"shop\"\ntoken = 12345678901234567").unwrap_err().to_string();
        assert!(error.contains("token") && !error.contains("12345678901234567"), "{error}");
    }

    #[test]
    fn secrets_are_not_shown() {
        let config = load("[postgres]\nurl = \"postgres://me:hunter2@db/x\"\n[log]\ntls = true\nuser = \"me\"\npassword = \"hunter2\"\n[[sources]]\nname = \"shop\"\ntoken = \"0123456789abcdef\"").unwrap();
        let shown = format!("{config:?}{}", toml::to_string(&config.masked()).unwrap());
        assert!(!shown.contains("hunter2") && !shown.contains("0123456789abcdef"), "{shown}");
    }

    /// A key, what it may be, and its documentation.
    type Key = (&'static str, String, &'static str);

    /// The keys by section.
    fn sections() -> [(&'static str, Vec<Key>); 19] {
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

    /// The generated part of the page begins below this line.
    const TABLES: &str = "<!-- Generated from node/src/config: see its documentation. -->\n";

    fn tables() -> String {
        let defaults = serde_json::to_value(Config::default()).unwrap();
        let mut page = String::new();
        for (section, keys) in sections() {
            page += &format!("\n## `[{section}]`\n\n| key | default | allowed | meaning |\n|---|---|---|---|\n");
            for (key, allowed, meaning) in keys {
                let default = &defaults[section][key];
                page += &format!("| `{key}` | `{default}` | {allowed} | {} |\n", meaning.trim());
            }
        }
        page
    }

    #[test]
    fn the_reference_page_lists_every_key_with_its_default_and_no_other() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/configuration.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (_, written) = page.split_once(TABLES).unwrap();
        assert_eq!(written, tables(), "replace the tables of docs/configuration.md with:\n{}", tables());
    }

    #[test]
    fn every_section_of_the_file_is_in_the_reference() {
        let defaults = serde_json::to_value(Config::default()).unwrap();
        assert_eq!(defaults.as_object().unwrap().len(), sections().len() + 1, "and the sources");
        for (section, keys) in sections() {
            let found: Vec<&String> = defaults[section].as_object().unwrap().keys().collect();
            assert_eq!(found.len(), keys.len(), "{section}");
            assert!(keys.iter().all(|(key, ..)| found.contains(&&(*key).to_owned())), "{section}: {found:?}");
        }
    }
}
