//! The checks of capture that need a node's keys and lists, for clicks that pass no node: those of `import` and of
//! `watch --into-log`. The files are read once.

use std::path::Path;

use clicktally_api::access::signed_link::LinkKeys;
use clicktally_api::capture::price_token::with_checked_price;
use clicktally_api::inline_rules::InlineRules;
use clicktally_capture::click_fields::ClickRefusal;
use clicktally_node::config::Config;
use clicktally_node::fraud_lists::{self, SharedLists};
use clicktally_node::interface::read_link_keys;
use clicktally_proto::click::record::Click;

pub struct ClickChecks {
    source: String,
    keys: LinkKeys,
    rules: InlineRules,
}

impl ClickChecks {
    /// A file that cannot be read gives a warning: a node's configuration may have been copied without its files.
    pub fn of(config: &Config, source: &str) -> ClickChecks {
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
        let rules = InlineRules { mode: config.fraud.mode(), token_sources, lists };
        ClickChecks { source: source.to_owned(), keys, rules }
    }

    /// Marks the click if it is invalid traffic.
    ///
    /// # Errors
    /// Its price was not signed for it.
    pub fn pass(&self, click: Click) -> Result<Click, ClickRefusal> {
        let mut click = with_checked_price(click, &self.keys)?;
        self.rules.mark_posted(std::slice::from_mut(&mut click), &self.source, None, &self.keys);
        Ok(click)
    }
}
