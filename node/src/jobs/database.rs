//! Connects to PostgreSQL, and then starts everything that needs it. Counting never waits for any of it.

use super::store_sizes::StoreSizes;
use std::sync::Arc;
use std::time::Duration;

use clicktally_api::quality::tally::QualityTally;
use clicktally_database::Database;
use clicktally_database::audit::AuditedRequest;
use clicktally_proto::click_log::ClickLog;
use clicktally_proto::next_move::NextMove;
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::{Halts, Part};
use clicktally_runtime::job::{Job, JobError, Jobs};
use clicktally_runtime::retry::{self, Backoff};
use clicktally_state::group_state::GroupState;
use clicktally_stream::sink::kafka_out_topics::KafkaOutTopics;
use clicktally_stream::sink::postgres_tables::{OwnCluster, PostgresTables};
use clicktally_stream::sink::{catalog_writer, window_writer};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::archive::Archiving;
use super::attribution::Attribution;
use super::audit::requests;
use super::backup_age::BackupAge;
use super::billing::hand_over::HandOverJob;
use super::billing::import_pricing::ImportPricing;
use super::cluster_job::start_locked;
use super::fraud::ScoringJobs;
use super::quality::{DataQuality, QualityGauges};
use super::regions::progress::RegionExport;
use super::reports::marks::MarksExport;
use super::rules::RulesRecord;
use super::{anomalies, archive, audit, billing, cluster_file, fraud, impressions, privacy, reports, webhooks};
use crate::config::{Config, Role};
use crate::own_services::lost_books;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// What the jobs share with the HTTP interface.
pub struct SharedWithHttp {
    /// The requests that this node records.
    pub changes: mpsc::Receiver<AuditedRequest>,
    pub quality: Arc<QualityTally>,
    pub findings: watch::Sender<Vec<String>>,
}

/// Runs until stopped.
#[clicktally_proto::boxed]
pub async fn run(
    mut config: Config,
    groups: Arc<[Group]>,
    click_log: Arc<dyn ClickLog>,
    shared: SharedWithHttp,
    scoring: ScoringJobs,
    jobs: Jobs,
) {
    let SharedWithHttp { changes, quality, findings } = shared;
    if config.region.is_secondary() {
        // The primary bills this region's clicks.
        config.nightly.schedule.clear();
    }
    fraud::register_metrics(&config);
    let quality_gauges = QualityGauges::register();
    anomalies::register_metrics();
    webhooks::register_metrics();
    let Jobs { halts, clock, mut stop, .. } = jobs.clone();
    let mut tasks = JoinSet::new();
    let (folder, first, stopped) = (config.node.data_dir.clone(), groups.first().cloned(), stop.clone());
    let named = async move {
        if let Some(first) = first {
            cluster_file::keep(&folder, &first, stopped).await;
        }
    };
    tasks.spawn(supervised(Part::Founding, &halts, named));
    if config.has(Role::Archive) {
        jobs.start(archive::RollCall::new(&config));
    }
    let Some(database) = connect(&config, &halts, &mut stop).await else { return };
    jobs.start(DataQuality::new(database.clone(), config.node.id, Arc::clone(&clock), quality, quality_gauges));
    // All other jobs are those of members.
    if groups.is_empty() {
        let recorded = requests::run(database, config.node.id, changes, Arc::clone(&halts), stop);
        return supervised(Part::RequestLog, &halts, recorded).await;
    }
    let mut rules =
        RulesRecord { config: config.clone(), database: database.clone(), group: groups[0].clone(), findings };
    // No other job may delete by the periods that this node had before its restart.
    while let Err(error) = rules.run().await {
        halts.halted(super::rules::PART, &error.reason);
        let Some(()) = retry::pause(RETRY_PAUSE, &mut stop).await else { return };
    }
    halts.works(super::rules::PART);
    jobs.start(rules);
    let own = own_cluster(&groups);
    audit::start(&jobs, &config, &database);
    billing::start(&jobs, &config, &database, &own);
    super::clock::start(&jobs, &config, &database, &groups, Arc::clone(&scoring.log_clock));
    if !config.region.is_secondary() {
        jobs.start(BackupAge { database: database.clone(), age_max_hours: config.archive.backup_age_max_hours });
        jobs.start(HandOverJob::new(&database, &groups, &own, &clock));
        let (groups, own, clock) = (Arc::clone(&groups), Arc::clone(&own), Arc::clone(&clock));
        jobs.start(RegionExport { database: database.clone(), groups, own, clock, is_idle: false });
    }
    jobs.start(MarksExport { database: database.clone(), groups: Arc::clone(&groups), own: Arc::clone(&own) });
    scoring.start(&jobs, &config, &database);
    anomalies::start(&jobs, &config, &database, &groups, &own);
    webhooks::start(&jobs, &config, &database, &groups, &own);
    jobs.start(StoreSizes { config: config.clone(), database: database.clone(), clock: Arc::clone(&clock) });
    let recorded = requests::run(database.clone(), config.node.id, changes, Arc::clone(&halts), stop.clone());
    tasks.spawn(supervised(Part::RequestLog, &halts, recorded));
    if config.has(Role::Serve) {
        reports::start(&jobs, &config, &database, &own);
        let tables = Arc::new(PostgresTables::new(database.clone(), Arc::clone(&own), Arc::clone(&halts)));
        let topics = Arc::new(KafkaOutTopics::new(config.log.connection(), Arc::clone(&clock)));
        let windows = window_writer::run(tables, topics, Arc::clone(&groups), Arc::clone(&halts), stop.clone());
        tasks.spawn(supervised(Part::WindowWriter, &halts, windows));
        let (groups, clock) = (Arc::clone(&groups), Arc::clone(&clock));
        let terms = catalog_writer::run(groups, database.clone(), clock, Arc::clone(&halts), stop.clone());
        tasks.spawn(supervised(Part::CatalogueWriter, &halts, terms));
    }
    if config.has(Role::Archive) {
        let archiving = Archiving { config, groups, click_log, database, own, clock, halts };
        archive::start(&jobs, &archiving, &mut tasks);
        privacy::start(&jobs, &archiving);
        reports::start_with_archive(&jobs, &archiving);
        impressions::start(&jobs, &archiving);
        if !archiving.config.region.is_secondary() {
            start_locked(&jobs, &archiving.database, ImportPricing(archiving.clone()));
        }
        if archiving.config.nightly.schedule().is_some() {
            start_locked(&jobs, &archiving.database, Attribution(archiving.clone()));
        }
    }
    while tasks.join_next().await.is_some() {}
}

/// The id is in replicated state from some moment on.
fn own_cluster(groups: &Arc<[Group]>) -> OwnCluster {
    let groups = Arc::clone(groups);
    Arc::new(move || groups.first().and_then(|group| group.read(GroupState::cluster_id)))
}

fn supervised(
    part: Part,
    halts: &Arc<Halts>,
    task: impl Future<Output = ()> + Send + 'static,
) -> impl Future<Output = ()> + Send + 'static {
    let halts = Arc::clone(halts);
    async move { halts.supervise(part, task).await }
}

async fn migrated(config: &Config) -> Result<Database, JobError> {
    // A restore needs a database without tables, so this comes before the migration.
    if let Some(fault) = lost_books(config, &Database::connect(&config.postgres.url).await?).await? {
        return Err(JobError::halt(fault));
    }
    let database = Database::connect_and_migrate(&config.postgres.url).await?;
    if config.cluster.auto_finalize {
        database.finalize_migrations().await?;
    }
    Ok(database)
}

async fn connect(config: &Config, halts: &Halts, stop: &mut watch::Receiver<bool>) -> Option<Database> {
    let mut backoff = Backoff::steady(RETRY_PAUSE);
    let mut is_told = false;
    loop {
        let error = match migrated(config).await {
            Ok(database) => {
                halts.works(Part::PostgreSql);
                return Some(database);
            }
            Err(error) => error,
        };
        if error.next_move != NextMove::Retry {
            halts.halted(Part::PostgreSql, &error.reason);
        } else if !std::mem::replace(&mut is_told, true) {
            tracing::warn!(
                error = error.reason,
                "no PostgreSQL yet: counting continues, reports and invoices are delayed"
            );
        }
        retry::pause(backoff.after(error.next_move), stop).await?;
    }
}
