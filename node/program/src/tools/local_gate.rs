//! The gate for clicks that pass no node: those of `import`, of `watch --into-log` and of a replay.

use std::path::Path;
use std::time::Duration;

use clicktally_api::access::signed_link::LinkKeys;
use clicktally_capture::local_gate::LocalGate;
use clicktally_database::privacy::refresh_hidden;
use clicktally_database::{Database, PoolLimits};
use clicktally_node::config::Config;
use clicktally_node::fraud_lists::{self, SharedLists};
use clicktally_node::interface::read_link_keys;
use clicktally_node::rules::with_rules;
use clicktally_privacy::Hidden;
use clicktally_proto::identity::shard_key::Partitioner;

const OPT_OUTS_EVERY: Duration = Duration::from_secs(10);
const ONE_QUERY: PoolLimits = PoolLimits { connections_max: 1, acquire_timeout: Duration::from_secs(3) };

/// Reads the files of keys and lists once. A file that cannot be read gives a warning: a node's configuration may have
/// been copied without its files.
pub fn local_gate(config: &Config, source: &str, hidden: Hidden) -> LocalGate {
    let lists = fraud_lists::load(&config.fraud).inspect_err(|error| {
        tracing::warn!("the deny lists are not applied to these clicks: {error:#}");
    });
    let mut gate = config.click_gate(SharedLists::new(lists.unwrap_or_default()), hidden);
    let enrichment = config.enrichment().inspect_err(|error| tracing::warn!("no place is filled in: {error:#}"));
    gate.enrichment = enrichment.unwrap_or_default();
    let file = &config.capture.link_keys;
    let keys = if file.is_empty() { Ok(LinkKeys::default()) } else { read_link_keys(Path::new(file)) };
    let keys = keys.unwrap_or_else(|error| {
        tracing::warn!("signed prices are rejected, and other tokens are not checked: capture.link_keys: {error:#}");
        gate.rules.token_sources.clear();
        LinkKeys::default()
    });
    LocalGate {
        gate,
        source: source.to_owned(),
        keys: Box::new(keys),
        partitioner: Partitioner::new(config.cluster.groups),
        rules: vec![config.group_settings().event_time; usize::from(config.cluster.groups)],
        behind_max_ms: config.age_limits().named_ms,
    }
}

/// A watcher also works without PostgreSQL. The archive and the nightly run then apply the rules to its clicks.
pub async fn with_rules_if_reachable(config: Config) -> Config {
    let Ok(database) = Database::connect_lazy(&config.postgres.url, ONE_QUERY) else { return config };
    let ruled = with_rules(&config, &database).await;
    ruled.inspect_err(|error| tracing::warn!(%error, "the watcher follows the rules of its own file")).unwrap_or(config)
}

/// Reads the opt-outs and erasures, and keeps them current. There may be hundreds of watchers, so none holds a
/// connection in between. A watcher also works without PostgreSQL.
pub async fn follow_opt_outs(url: String) -> Hidden {
    let hidden = Hidden::default();
    let mut was_read = read_opt_outs(&url, &hidden, true).await;
    let followed = hidden.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(OPT_OUTS_EVERY).await;
            was_read = read_opt_outs(&url, &followed, was_read).await;
        }
    });
    hidden
}

/// Returns whether it succeeded.
async fn read_opt_outs(url: &str, hidden: &Hidden, warns: bool) -> bool {
    let read = match Database::connect_lazy(url, ONE_QUERY) {
        Ok(database) => refresh_hidden(&database, hidden).await,
        Err(error) => Err(error),
    };
    if let (Err(error), true) = (&read, warns) {
        tracing::warn!(%error, "cannot read new opt-outs: until then they apply to the archive, but not to Kafka");
    }
    read.is_ok()
}
