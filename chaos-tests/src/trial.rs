//! A trial: a fresh cluster on fresh services, a load, a fault, and the checks that must hold afterwards.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::path::Path;
use std::sync::LazyLock;

use anyhow::Context;
use clicktally_agent::load::{LoadSummary, run};
use clicktally_chaos::click_audit::ClickAudit;
use clicktally_chaos::stream_rows::counts_of;
use clicktally_chaos::trial_load::{LoadTarget, TrialLoad, load_options};
use tempfile::TempDir;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::checks::{self, Violation};
use crate::cluster::{Cluster, ClusterOptions, binary_beside_this_program};
use crate::cluster_client::ClusterView;
use crate::database::{AdMinute, Database};
use crate::eventually::{HANG_MAX, eventually};
use crate::oracle::Counts;
use crate::sent::Sent;
use crate::services::Services;

/// How many trials run at once: one for every two cores, and at least three, because a trial waits for half of its time.
/// `CLICKTALLY_TRIALS_AT_ONCE` says another number.
static TRIALS: LazyLock<Semaphore> = LazyLock::new(|| {
    let asked = std::env::var("CLICKTALLY_TRIALS_AT_ONCE").ok().and_then(|number| number.parse().ok());
    let cores = || std::thread::available_parallelism().map_or(1, NonZero::get);
    Semaphore::new(asked.unwrap_or_else(|| (cores() / 2).max(3)).max(1))
});

pub struct Trial {
    pub services: Services,
    pub cluster: Cluster,
    pub database: Database,
    // After the processes that live in it.
    dir: TempDir,
    _turn: SemaphorePermit<'static>,
}

/// A turn for a trial that starts its processes by itself.
pub async fn turn() -> anyhow::Result<SemaphorePermit<'static>> {
    Ok(TRIALS.acquire().await?)
}

impl Trial {
    /// Services, tables and configurations; no node runs yet.
    pub async fn prepare(options: ClusterOptions) -> anyhow::Result<Trial> {
        let turn = turn().await?;
        let dir = tempfile::Builder::new().prefix("clicktally-trial-").tempdir()?;
        // Nodes are ready before they have made the tables, so a trial that used one at once would race with them.
        crate::migrated_postgres::unpack_into(&dir.path().join("postgres")).await?;
        let services = Services::for_tests(dir.path()).await?;
        let cluster = Cluster::prepare(dir.path(), &binary_beside_this_program()?, &services, options)?;
        let database = Database::new(&services.postgres.url())?;
        Ok(Trial { services, cluster, database, dir, _turn: turn })
    }

    /// Three nodes, ready.
    pub async fn start() -> anyhow::Result<Trial> {
        Trial::start_with(ClusterOptions::default()).await
    }

    pub async fn start_with(options: ClusterOptions) -> anyhow::Result<Trial> {
        let mut trial = Trial::prepare(options).await?;
        trial.cluster.start().await?;
        Ok(trial)
    }

    /// Where the trial's processes have their files; it goes with the trial.
    pub fn folder(&self) -> &Path {
        self.dir.path()
    }

    /// The raw log's topics, for a load that comes before the first node.
    pub async fn make_topics(&self) -> anyhow::Result<()> {
        self.services.make_topics(self.cluster.options.groups).await
    }

    /// Throws away everything that was made of the raw log: the nodes and their data, the other topics, PostgreSQL.
    /// What starts next on the same log is a new cluster with other settings, if they are given.
    pub async fn forget_all_but_the_log(&mut self, options: ClusterOptions) -> anyhow::Result<()> {
        self.cluster.stop().await?;
        self.services.forget_all_but_the_log(self.dir.path()).await?;
        let dir = tempfile::Builder::new().prefix("again-").tempdir_in(self.dir.path())?.keep();
        self.cluster = Cluster::prepare(&dir, &binary_beside_this_program()?, &self.services, options)?;
        self.database = Database::new(&self.services.postgres.url())?;
        Ok(())
    }

    /// The cluster as the first node sees it that answers. A request may time out on a busy machine, so it is repeated.
    pub async fn view(&self) -> anyhow::Result<ClusterView> {
        eventually("a node answers", HANG_MAX, async || self.cluster.client.cluster().await).await
    }

    /// The leader of the first group. A node names none during an election, which a busy machine causes at any time.
    pub async fn leader(&self) -> anyhow::Result<u64> {
        let leader = async || self.cluster.client.cluster().await?.leader().context("it names none");
        self.until("a node names a leader", leader).await
    }

    /// Waits as [`eventually`] does, for at most [`HANG_MAX`]. The error has the ends of the nodes' logs.
    pub async fn until<T>(&self, what: &str, condition: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
        eventually(what, HANG_MAX, condition).await.map_err(|error| self.cluster.with_log_tails(error))
    }

    /// The value of a metric summed over its series and all nodes. `labelled` selects the series that name this label.
    pub async fn metric(&self, name: &str, labelled: &str) -> anyhow::Result<f64> {
        let mut sum = 0.0;
        for url in &self.cluster.client.urls {
            let page = reqwest::get(format!("{url}/metrics")).await?.text().await?;
            let lines =
                page.lines().filter(|line| line.strip_prefix(name).is_some_and(|rest| rest.starts_with(['{', ' '])));
            for line in lines.filter(|line| line.contains(labelled)) {
                sum += line.rsplit(' ').next().unwrap_or_default().parse::<f64>()?;
            }
        }
        Ok(sum)
    }

    /// Starts a load through both doors with repeats, disorder, late, invalid and malformed clicks; `more` is
    /// appended to it. It goes on until [`TrialLoad::end`].
    pub fn start_load(&self, more: &[&str]) -> anyhow::Result<TrialLoad> {
        TrialLoad::start(&self.load_target(self.cluster.client.urls.clone()), more)
    }

    /// The same, straight into the log.
    pub fn start_log_load(&self, more: &[&str]) -> anyhow::Result<TrialLoad> {
        TrialLoad::start(&self.load_target(Vec::new()), more)
    }

    fn load_target(&self, urls: Vec<String>) -> LoadTarget {
        self.cluster.load_target(urls, self.services.kafka.bootstrap())
    }

    /// A whole load, to its last acknowledgement.
    pub async fn load(&self, more: &[&str]) -> anyhow::Result<LoadSummary> {
        self.start_load(more)?.end().await
    }

    /// Writes an hour of old clicks into the log, before the first node starts. Their windows become final as soon as
    /// they are counted, so a test has blocks without waiting for the allowed lateness.
    pub async fn load_backlog(&self) -> anyhow::Result<LoadSummary> {
        self.make_topics().await?;
        self.start_log_load(&["--behind-s=7200", "--span-s=3600", "--rate=0"])?.end().await
    }

    /// A load by these arguments alone, as a user would type them.
    pub async fn load_exactly(&self, arguments: &[String]) -> anyhow::Result<LoadSummary> {
        run(load_options(arguments)?).await
    }

    /// Waits until every shard has read to the end of the log and the rows hold at least as many clicks as
    /// expected; then checks that they are exactly those.
    pub async fn settle_and_check(&self, sent: impl Into<Sent>) -> anyhow::Result<()> {
        let sent = sent.into();
        let settled = self.audit().settle(&sent).await;
        // Also where it never settled: which windows are wrong says more than that it took too long.
        let checked = checks::require_none(&self.violations(sent).await?);
        match (settled, checked) {
            (Err(late), Err(wrong)) => Err(wrong.context(late)),
            (settled, checked) => settled.and(checked),
        }
        .map_err(|error| self.cluster.with_log_tails(error))
    }

    pub async fn settle(&self, sent: impl Into<Sent>) -> anyhow::Result<()> {
        self.audit().settle(&sent.into()).await
    }

    /// What differs between the generator's tally, a naive recount of the log, and the stream's rows.
    pub async fn violations(&self, sent: impl Into<Sent>) -> anyhow::Result<Vec<Violation>> {
        let checked = self.audit().check(&sent.into()).await?;
        Ok(checked.into_iter().flat_map(|checked| checked.violations).collect())
    }

    /// Waits until the archive reaches the end of the log; then checks that it holds all of it, once.
    pub async fn check_archive(&self) -> anyhow::Result<()> {
        checks::require_none(&self.audit().check_archive().await?.violations)
    }

    /// Waits until PostgreSQL has the final rows of all these clicks: see [`ClusterOptions::soon_final`].
    pub async fn until_final(&self, sent: impl Into<Sent>) -> anyhow::Result<()> {
        self.audit().until_final(sent.into().minutes().max().context("no click was sent")?).await
    }

    /// The stream's rows as they are now: the final ones of PostgreSQL, and the recent ones of the reports.
    pub async fn stream_rows(&self) -> anyhow::Result<Vec<AdMinute>> {
        self.audit().rows().all().await.map_err(|error| self.cluster.with_log_tails(error))
    }

    pub async fn stream_counts(&self) -> anyhow::Result<Counts> {
        Ok(counts_of(&self.stream_rows().await?))
    }

    fn audit(&self) -> ClickAudit {
        let Cluster { client, options, .. } = &self.cluster;
        let audit = ClickAudit::new(client.clone(), self.database.clone(), self.services.kafka.bootstrap(), options);
        ClickAudit { patience: HANG_MAX, ..audit }
    }

    /// Who owns what, by node.
    pub async fn shards_by_owner(&self) -> anyhow::Result<BTreeMap<u64, Vec<u16>>> {
        let mut owners: BTreeMap<u64, Vec<u16>> = BTreeMap::new();
        for (shard, seen) in self.view().await?.shards() {
            if let Some(owner) = seen.owner {
                owners.entry(owner).or_default().push(shard);
            }
        }
        Ok(owners)
    }
}
