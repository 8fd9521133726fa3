//! `[anomalies]`: spikes and drops of clicks, and who is told of them.

use super::bound::{OPTIONAL_FILE, Switch};
use super::error::{ConfigError, invalid};
use super::section::section;

section! {
    #[derive(Debug)]
    ["anomalies"] pub struct AnomaliesSection {
        /// One node with the role `serve` looks for spikes and drops of each campaign, each source and the cluster.
        pub enabled: bool = true, in Switch;
        /// A file with the URL of a webhook, which gets a signed POST for each episode. It may change while the node
        /// runs.
        pub webhook_url_file: String = String::new(), in OPTIONAL_FILE;
        /// A file with the webhook's secret: `whsec_` and at least 24 random bytes in Base64. With several lines, each
        /// POST has a signature for each. It may change while the node runs.
        pub webhook_secret_file: String = String::new(), in OPTIONAL_FILE;
    }
}

impl AnomaliesSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()?;
        if self.webhook_url_file.is_empty() != self.webhook_secret_file.is_empty() {
            return invalid(
                "set both anomalies.webhook_url_file and anomalies.webhook_secret_file: every POST is signed",
            );
        }
        Ok(())
    }
}
