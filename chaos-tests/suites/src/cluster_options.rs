//! How a cluster of the tests differs from the installation that users get: the defaults, with shorter times.

use anyhow::Context;
use toml::{Table, Value};

use crate::stream_rows::RecentRows;

/// A value of [`ClusterOptions::settings`]: PostgreSQL gets a row when its window fires, and at each change.
pub const EVERY_REVISION: &str = "reports.rows = \"every_revision\"\n";
/// A value of [`ClusterOptions::settings`]: suspected fraud is marked, and billed.
pub const OBSERVE_FRAUD: &str = "fraud.mode = \"observe\"\n";

/// What a test may choose; the rest are the defaults.
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    pub nodes: u64,
    pub groups: u16,
    pub allowed_lateness_ms: u64,
    pub out_of_orderness_ms: u64,
    /// The product's default where it is not set; tests take less, to be done sooner.
    pub checkpoint_interval_ms: Option<u64>,
    /// How long arrived clicks may wait before the archive writes its files.
    pub archive_flush_ms: u64,
    /// Log entries between two snapshots of a group; the product's default where it is not set.
    pub snapshot_every_entries: Option<u64>,
    /// What one group's state may take in memory; the product's default where it is not set.
    pub state_bytes_max: Option<u64>,
    /// `None`: the product's default. A trial that must not see a lease run out takes one far longer than any delay
    /// of a busy machine; elections then wait as long as the lease allows.
    pub node_lease_ms: Option<u64>,
    /// Each node is known to the others by the address of a door before it, which
    /// [`PeerLinks`](crate::peer_links::PeerLinks) must keep open.
    pub has_doors: bool,
    /// How the nodes reach PostgreSQL; `None` for its own address.
    pub database_url: Option<String>,
    /// TOML that is merged into the file of every node. A test of an older mode names the mode here.
    pub settings: String,
}

impl Default for ClusterOptions {
    fn default() -> ClusterOptions {
        ClusterOptions {
            nodes: 3,
            groups: 1,
            allowed_lateness_ms: 15 * 60_000,
            out_of_orderness_ms: 5_000,
            checkpoint_interval_ms: Some(250),
            archive_flush_ms: 1_000,
            snapshot_every_entries: None,
            state_bytes_max: None,
            node_lease_ms: None,
            has_doors: false,
            database_url: None,
            settings: String::new(),
        }
    }
}

impl ClusterOptions {
    /// For a test that waits until its last minute is final. A fault may still hold a click back for over a minute.
    pub fn soon_final() -> ClusterOptions {
        ClusterOptions { allowed_lateness_ms: 5 * 60_000, ..ClusterOptions::default() }
    }

    /// For a test of the form of rows that clusters of earlier releases keep.
    pub fn every_revision() -> ClusterOptions {
        ClusterOptions { settings: EVERY_REVISION.to_owned(), ..ClusterOptions::default() }
    }

    /// For a cluster that 0.4.0 founds. It writes out the defaults that differ there, so both releases run alike.
    pub fn founded_by_previous_release(self) -> ClusterOptions {
        let defaults = "fraud.mode = \"enforce\"\nbilling.free_after_stop_s = 3600\nreports.postgres_days = 7\n";
        ClusterOptions { settings: format!("{defaults}{}", self.settings), ..self }
    }

    pub fn recent_rows(&self) -> RecentRows {
        if self.settings.contains(EVERY_REVISION) { RecentRows::Table } else { RecentRows::Route }
    }

    /// Completes the file of a node, which has its addresses and folders.
    pub(crate) fn add_to(&self, file: &mut Table) -> anyhow::Result<()> {
        let numbers = [
            ("cluster.groups", Some(self.groups.into())),
            ("cluster.snapshot_every_entries", self.snapshot_every_entries),
            ("cluster.state_bytes_max", self.state_bytes_max),
            ("cluster.node_lease_ms", self.node_lease_ms),
            ("cluster.election_min_ms", self.node_lease_ms.map(|lease_ms| lease_ms / 2)),
            ("cluster.election_max_ms", self.node_lease_ms),
            ("event_time.out_of_orderness_ms", Some(self.out_of_orderness_ms)),
            ("event_time.allowed_lateness_ms", Some(self.allowed_lateness_ms)),
            ("stream.checkpoint_ms", self.checkpoint_interval_ms),
            ("archive.flush_ms", Some(self.archive_flush_ms)),
        ];
        let lines = numbers.into_iter().filter_map(|(key, value)| Some(format!("{key} = {}\n", value?)));
        merge(file, lines.collect::<String>().parse()?);
        // Tests start their nightly runs themselves, so that no result depends on the time of day.
        merge(file, "nightly.schedule = \"\"".parse()?);
        merge(file, self.settings.parse().context("the settings of the test are not TOML")?);
        Ok(())
    }
}

fn merge(file: &mut Table, settings: Table) {
    for (key, value) in settings {
        match (file.get_mut(&key), value) {
            (Some(Value::Table(section)), Value::Table(keys)) => merge(section, keys),
            (_, value) => drop(file.insert(key, value)),
        }
    }
}
