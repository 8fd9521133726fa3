//! The checks of capture that need a node's keys and lists, for clicks that pass no node: those of `import` and of
//! `watch --into-log`. The files are read once.

use std::path::Path;
use std::time::Duration;

use clicktally_api::access::signed_link::LinkKeys;
use clicktally_api::capture::price_token::with_checked_price;
use clicktally_api::state::inline_rules::InlineRules;
use clicktally_capture::click_fields::ClickRefusal;
use clicktally_database::privacy::refresh_hidden;
use clicktally_database::{Database, PoolLimits};
use clicktally_node::config::Config;
use clicktally_node::fraud_lists::{self, SharedLists};
use clicktally_node::interface::read_link_keys;
use clicktally_node::rules::with_rules;
use clicktally_privacy::Hidden;
use clicktally_privacy::consent::Collection;
use clicktally_proto::click::record::Click;

const OPT_OUTS_EVERY: Duration = Duration::from_secs(10);
const ONE_QUERY: PoolLimits = PoolLimits { connections_max: 1, acquire_timeout: Duration::from_secs(3) };

pub struct ClickChecks {
    source: String,
    keys: LinkKeys,
    rules: InlineRules,
    hidden: Hidden,
    truncates_addresses: bool,
}

impl ClickChecks {
    /// A file that cannot be read gives a warning: a node's configuration may have been copied without its files.
    pub fn of(config: &Config, source: &str, hidden: Hidden) -> ClickChecks {
        let file = &config.capture.link_keys;
        let keys = if file.is_empty() { Ok(LinkKeys::default()) } else { read_link_keys(Path::new(file)) };
        let mut token_sources = config.fraud.token_sources.clone();
        let keys = keys.unwrap_or_else(|error| {
            tracing::warn!(
                "signed prices are rejected, and other tokens are not checked: capture.link_keys: {error:#}"
            );
            token_sources.clear();
            LinkKeys::default()
        });
        let lists = fraud_lists::load(&config.fraud).inspect_err(|error| {
            tracing::warn!("the deny lists are not applied to these clicks: {error:#}");
        });
        let lists = SharedLists::new(lists.unwrap_or_default());
        let rules = InlineRules {
            mode: config.fraud.mode(),
            token_sources,
            lists,
            agents: config.fraud.agent_rules(),
            ..InlineRules::default()
        };
        let truncates_addresses = config.privacy.truncate_addresses;
        ClickChecks { source: source.to_owned(), keys, rules, hidden, truncates_addresses }
    }

    /// Marks the click if it is invalid traffic. Then drops the personal fields that must not be stored.
    ///
    /// # Errors
    /// Its price was not signed for it.
    pub fn pass(&self, click: Click) -> Result<Click, ClickRefusal> {
        let mut click = with_checked_price(click, &self.keys)?;
        self.rules.mark_posted(std::slice::from_mut(&mut click), &self.source, None, &self.keys);
        let collection = Collection { refused: self.hidden.refused(), truncates_addresses: self.truncates_addresses };
        self.rules.minimise(std::slice::from_mut(&mut click), |click| collection.apply(click));
        Ok(click)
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
