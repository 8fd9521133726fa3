//! `[webhooks]`: who is told of budgets, pauses and invoices.

use clicktally_database::webhooks::outbox::EventType;

use super::bound::{Bound, HostPatterns, OPTIONAL_FILE};
use super::error::{ConfigError, invalid};
use super::section::section;

section! {
    #[derive(Debug)]
    ["webhooks"] pub struct WebhooksSection {
        /// A file with the URL of the operator's webhook, which gets the events of all advertisers. It may change while
        /// the node runs. All of `[webhooks]` must be the same on every node.
        pub url_file: String = String::new(), in OPTIONAL_FILE;
        /// A file with that webhook's secret: `whsec_` and at least 24 random bytes in Base64. With several lines, each
        /// POST has a signature for each. It may change while the node runs.
        pub secret_file: String = String::new(), in OPTIONAL_FILE;
        /// The types of event that the operator's webhook gets.
        pub events: Vec<String> = EventType::ALL.map(|kind| kind.as_str().to_owned()).into(), in EventTypes;
        /// The hosts to which the webhooks of advertisers may go. The default port is 443. Empty: advertisers have no
        /// webhooks.
        pub allowed_hosts: Vec<String> = Vec::new(), in HostPatterns;
        /// The share of a total or daily budget at which `budget.nearly_spent` is sent.
        pub nearly_spent_percent: u8 = 90, in 1..=99;
    }
}

struct EventTypes;

impl Bound<Vec<String>> for EventTypes {
    fn allowed(&self) -> String {
        format!("a list of some of {}", EventType::ALL.map(EventType::as_str).join(", "))
    }

    fn allows(&self, value: &Vec<String>) -> bool {
        value.iter().all(|text| EventType::ALL.iter().any(|kind| kind.as_str() == text))
    }

    fn shown(&self, value: &Vec<String>) -> Option<String> {
        Some(format!("{value:?}"))
    }
}

impl WebhooksSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()?;
        if self.url_file.is_empty() != self.secret_file.is_empty() {
            return invalid("set both webhooks.url_file and webhooks.secret_file: every POST is signed");
        }
        Ok(())
    }

    pub fn has_operator_endpoint(&self) -> bool {
        !self.url_file.is_empty()
    }

    pub fn operator_events(&self) -> &[String] {
        if self.has_operator_endpoint() { &self.events } else { &[] }
    }

    pub fn is_on(&self) -> bool {
        self.has_operator_endpoint() || !self.allowed_hosts.is_empty()
    }
}
