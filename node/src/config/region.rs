//! `[region]`: the place of this cluster among several. The primary counts and bills the clicks of all.

use clicktally_proto::region::{REGION_NUMBER_MAX, is_region_name};

use super::bound::{BASE_URL, OPTIONAL_FILE, REGION_NAME, RegionNames};
use super::error::{ConfigError, invalid};
use super::section::section;

section! {
    #[derive(Debug)]
    ["region"] pub struct RegionSection {
        /// The name of this cluster's region. Empty: there are no regions. All of `[region]` must be the same on every
        /// node of a cluster.
        pub name: String = String::new(), in REGION_NAME;
        /// Selects the region's 128 worker ids, and must differ between regions. A secondary needs 1 or more.
        pub number: u8 = 0, in 0..=REGION_NUMBER_MAX;
        /// The name of the primary region. Empty, or equal to `name`: this cluster is the primary.
        pub primary: String = String::new(), in REGION_NAME;
        /// The regions whose clicks the primary waits for. Budgets pause while one of them lags. A secondary ignores it.
        pub secondaries: Vec<String> = Vec::new(), in RegionNames;
        /// Where a secondary calls the primary: the load balancer of its nodes with the role `serve`. It must be
        /// https://, unless it is a loopback address or `node.insecure` is true.
        pub primary_url: String = String::new(), in BASE_URL;
        /// A file with a key of the role `region`, if the primary has an access file. A change needs no restart.
        pub primary_key_file: String = String::new(), in OPTIONAL_FILE;
        /// CA certificates for `primary_url`, as PEM, in addition to those of the system.
        pub primary_ca: String = String::new(), in OPTIONAL_FILE;
    }
}

impl RegionSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()?;
        if !self.is_set() && (self.number > 0 || !self.primary.is_empty() || !self.secondaries.is_empty()) {
            return invalid("[region] needs region.name: name the region of this cluster, or remove the section");
        }
        if self.is_secondary() && self.number == 0 {
            return invalid(format!(
                "region.number must be 1 to {REGION_NUMBER_MAX} in a secondary, and differ between regions: regions \
                 with one number mint the same click ids"
            ));
        }
        if self.secondaries.iter().any(|name| name == self.primary_name()) {
            return invalid(format!(
                "region.secondaries has '{}', which is the primary: remove it",
                self.primary_name()
            ));
        }
        Ok(())
    }

    /// `task` completes "only the primary …".
    ///
    /// # Errors
    /// This is a secondary.
    pub fn require_primary(&self, task: &str) -> anyhow::Result<()> {
        anyhow::ensure!(
            !self.is_secondary(),
            "region {} is a secondary, and only the primary {task}: use the configuration of a node in {}",
            self.name,
            self.primary
        );
        Ok(())
    }

    pub fn is_set(&self) -> bool {
        is_region_name(&self.name)
    }

    pub fn is_primary(&self) -> bool {
        self.is_set() && self.primary_name() == self.name
    }

    pub fn is_secondary(&self) -> bool {
        self.is_set() && !self.is_primary()
    }

    pub fn primary_name(&self) -> &str {
        if self.primary.is_empty() { &self.name } else { &self.primary }
    }
}
