//! Everything that needs PostgreSQL: the connection, then the window writer, the roll-ups, the catalogue writer, the
//! archive, the nights of billing, the record of requests, the heartbeat, and the metrics of reconciliation.
//! Counting never waits for any of it.

use std::sync::Arc;
use std::time::Duration;

use clicktally_billing::metrics::BillingMetrics;
use clicktally_database::Database;
use clicktally_database::audit::AuditedRequest;
use clicktally_database::billing::ArchivedStream;
use clicktally_proto::click_log::ClickLog;
use clicktally_proto::clock::Clock;
use clicktally_proto::next_move::NextMove;
use clicktally_raft_store::group::Group;
use clicktally_state::group_state::GroupState;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::archive::{self, ArchiveDuty};
use super::nights::{self, NightDuty};
use super::{alerts, cluster_file, compaction, heartbeat, reconciliation, requests, retention, roll_ups};
use crate::config::{Config, Role};
use crate::halts::{Halts, Part};
use crate::retry::{self, Backoff};
use crate::sink::kafka_out_topics::KafkaOutTopics;
use crate::sink::postgres_tables::{OwnCluster, PostgresTables};
use crate::sink::{catalog_writer, window_writer};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Runs until stopped. `changes`: the requests that this node records.
pub async fn run(
    config: Config,
    groups: Arc<[Group]>,
    click_log: Arc<dyn ClickLog>,
    changes: mpsc::Receiver<AuditedRequest>,
    clock: Arc<dyn Clock>,
    halts: Arc<Halts>,
    mut stop: watch::Receiver<bool>,
) {
    let mut duties = JoinSet::new();
    let (folder, first, stopped) = (config.node.data_dir.clone(), groups.first().cloned(), stop.clone());
    let named = async move {
        if let Some(first) = first {
            cluster_file::keep(&folder, &first, stopped).await;
        }
    };
    duties.spawn(supervised(Part::Founding, &halts, named));
    let Some(database) = connect(&config.postgres.url, &halts, &mut stop).await else { return };
    let heartbeat = heartbeat::run(database.clone(), config.node.id, Arc::clone(&halts), stop.clone());
    duties.spawn(supervised(Part::Heartbeat, &halts, heartbeat));
    let figures = reconciliation::show(database.clone(), Arc::clone(&clock), Arc::clone(&halts), stop.clone());
    duties.spawn(supervised(Part::Reconciliation, &halts, figures));
    let url_file = config.billing.alert_url_file.clone();
    if !url_file.is_empty() {
        let alerts = alerts::run(database.clone(), url_file, Arc::clone(&halts), stop.clone());
        duties.spawn(supervised(Part::Alerts, &halts, alerts));
    }
    let recorded = requests::run(database.clone(), config.node.id, changes, Arc::clone(&halts), stop.clone());
    duties.spawn(supervised(Part::RequestLog, &halts, recorded));
    let expiry = requests::expire(database.clone(), config.access.clone(), stop.clone());
    duties.spawn(supervised(Part::RequestLog, &halts, expiry));
    if config.has(Role::Serve) {
        let tables = Arc::new(PostgresTables::new(database.clone(), own_cluster(&groups), Arc::clone(&halts)));
        let topics = Arc::new(KafkaOutTopics::new(config.log.connection(), Arc::clone(&clock)));
        let windows = window_writer::run(tables, topics, Arc::clone(&groups), Arc::clone(&halts), stop.clone());
        duties.spawn(supervised(Part::WindowWriter, &halts, windows));
        let own = own_cluster(&groups);
        let sums = roll_ups::run(database.clone(), own, config.cluster.groups, Arc::clone(&halts), stop.clone());
        duties.spawn(supervised(Part::RollUps, &halts, sums));
        let (own, days) = (own_cluster(&groups), config.reports.retention());
        let expiry = retention::run(database.clone(), own, days, Arc::clone(&halts), stop.clone());
        duties.spawn(supervised(Part::Retention, &halts, expiry));
        let terms = catalog_writer::run(
            Arc::clone(&groups),
            database.clone(),
            Arc::clone(&clock),
            Arc::clone(&halts),
            stop.clone(),
        );
        duties.spawn(supervised(Part::CatalogueWriter, &halts, terms));
    }
    if config.has(Role::Archive) {
        if let Some(schedule) = config.nightly.schedule() {
            let duty = NightDuty {
                config: config.clone(),
                schedule,
                database: database.clone(),
                own: own_cluster(&groups),
                clock: Arc::clone(&clock),
            };
            let nights = nights::run(duty, Arc::clone(&halts), stop.clone());
            duties.spawn(supervised(Part::Nights, &halts, nights));
        }
        let own = own_cluster(&groups);
        let duty = ArchiveDuty { config, groups, click_log, database, own, clock };
        let merging = compaction::run(duty.clone(), Arc::clone(&halts), stop.clone());
        duties.spawn(supervised(Part::Compaction, &halts, merging));
        match BillingMetrics::register(prometheus::default_registry()) {
            Ok(metrics) => {
                let lag = duty.clone().watch(metrics.clone(), stop.clone());
                duties.spawn(supervised(Part::Archive, &halts, lag));
                for stream in [ArchivedStream::Clicks, ArchivedStream::Verdicts] {
                    let archive = duty.clone().run(stream, metrics.clone(), Arc::clone(&halts), stop.clone());
                    duties.spawn(supervised(archive::part_of(stream), &halts, archive));
                }
            }
            Err(error) => halts.halted(Part::Archive, &error),
        }
    }
    while duties.join_next().await.is_some() {}
}

/// The id is in replicated state from some moment on.
fn own_cluster(groups: &Arc<[Group]>) -> OwnCluster {
    let groups = Arc::clone(groups);
    Arc::new(move || groups.first().and_then(|group| group.read(GroupState::cluster_id)))
}

fn supervised(
    part: Part,
    halts: &Arc<Halts>,
    duty: impl Future<Output = ()> + Send + 'static,
) -> impl Future<Output = ()> + Send + 'static {
    let halts = Arc::clone(halts);
    async move { halts.supervise(part, duty).await }
}

async fn connect(url: &str, halts: &Halts, stop: &mut watch::Receiver<bool>) -> Option<Database> {
    let mut backoff = Backoff::steady(RETRY_PAUSE);
    let mut is_told = false;
    loop {
        let error = match Database::connect_and_migrate(url).await {
            Ok(database) => {
                halts.works(Part::PostgreSql);
                return Some(database);
            }
            Err(error) => error,
        };
        if error.next_move() != NextMove::Retry {
            halts.halted(Part::PostgreSql, &error);
        } else if !std::mem::replace(&mut is_told, true) {
            tracing::warn!(%error, "no PostgreSQL yet: counting goes on, reports and invoices are delayed");
        }
        retry::pause(backoff.after(error.next_move()), stop).await?;
    }
}
