//! A cluster that the run did not start: where it is, and whether the operator has agreed to a run on it.

use std::collections::BTreeSet;

use anyhow::Context;
use clap::Args;
use url::{Host, Url};

#[derive(Debug, Clone, Default, Args)]
pub struct OtherCluster {
    /// A running cluster instead of one of the run's own: the URLs of its nodes. It gets only faults that are safe
    /// there: loads, storms and unreadable records.
    #[arg(long, value_name = "URL,…", value_delimiter = ',', requires_all = ["brokers", "postgres"])]
    pub nodes: Vec<String>,
    /// Its Kafka bootstrap servers.
    #[arg(long, value_name = "HOST:PORT,…", requires = "nodes")]
    pub brokers: Option<String>,
    /// Its PostgreSQL, which is only read.
    #[arg(long, value_name = "URL", env = "DATABASE_URL", hide_env_values = true)]
    pub postgres: Option<String>,
    /// The hosts of --nodes and --brokers, as your consent: their cluster gets load, and keeps the clicks.
    #[arg(long, value_name = "HOST,…", value_delimiter = ',')]
    pub yes_on: Vec<String>,
}

impl OtherCluster {
    /// The run starts a cluster for itself if no other is named.
    pub fn is_named(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// # Errors
    /// Fails if a host lacks the operator's consent, and names it.
    pub fn check_consent(&self) -> anyhow::Result<()> {
        let missing: Vec<String> = self.hosts()?.into_iter().filter(|host| !self.yes_on.contains(host)).collect();
        anyhow::ensure!(
            missing.is_empty(),
            "this run sends clicks to a cluster that it did not start. If you agree, add --yes-on {}",
            missing.join(",")
        );
        Ok(())
    }

    fn hosts(&self) -> anyhow::Result<BTreeSet<String>> {
        let of_node = |node: &String| {
            let url =
                Url::parse(node).with_context(|| format!("--nodes: {node} is not a URL such as http://host:8080"))?;
            url.host().map(|host: Host<&str>| host.to_string()).with_context(|| format!("--nodes: {node} has no host"))
        };
        let brokers = self.brokers.iter().flat_map(|brokers| brokers.split(','));
        let of_brokers = brokers.map(|broker| Ok(broker.rsplit_once(':').map_or(broker, |(host, _)| host).to_owned()));
        self.nodes.iter().map(of_node).chain(of_brokers).collect()
    }
}
