//! What nodes and operators do to an archive, in this process or in one that is killed on the way.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use clicktally_archive::metrics::ArchiveMetrics;
use clicktally_archive::{
    ArchiveError, ArchiveOptions, ArchiveStore, Archiver, CatalogueJournal, Compaction, Periods, RelinkOptions,
    compact_next, erase, expire, log_end_offsets, lost_offsets, relink, remove_orphans, remove_replaced, repair,
};
use clicktally_billing::batch::BatchOptions;
use clicktally_billing_privacy::PrivacyRequests;
use clicktally_database::billing::{ArchivedStream, CountedTopic, LogGap, log_generations};
use clicktally_database::privacy::{open_erasures, reopen_erasures};
use clicktally_database::{AdvisoryLock, Database};
use clicktally_kafka::{FetchBy, KafkaConnection, KafkaLog, KafkaLogSettings, topic_id};
use clicktally_privacy::Subjects;
use clicktally_proto::click_log::RAW_CLICKS;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::command::Decision;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::GroupId;
use serde::{Deserialize, Serialize};

use crate::clicks::HOUR_MS;
use crate::environment::{child, duty, hold, is_killed_at, partitioner};
use crate::gap_claims::gap;

/// Set for a child process that does one job: its site and the job, in JSON.
const CHILD: &str = "CLICKTALLY_TEST_JOB";
pub(crate) const CLUSTER: ClusterId = ClusterId([7; 16]);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Job {
    Archive,
    Compact,
    DeleteParts,
    Erase,
    ExpireFields,
    ExpireFiles,
    Repair,
    GiveUp,
    Restore,
}

impl Job {
    pub(crate) fn crash_points(self) -> &'static [&'static str] {
        match self {
            Job::Archive => &["archive.after_upload", "archive.after_manifest"],
            Job::Compact => &["compaction.after_upload", "compaction.after_manifest"],
            Job::DeleteParts => &[],
            Job::Erase | Job::ExpireFields | Job::ExpireFiles => {
                &["erasure.after_upload", "erasure.after_manifest", "erasure.before_deletion"]
            }
            Job::Repair | Job::GiveUp | Job::Restore => &["relink.after_upload", "relink.after_manifest"],
        }
    }
}

/// Where the three stores are now.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Site {
    pub(crate) brokers: String,
    pub(crate) topic_prefix: String,
    pub(crate) database_url: String,
    pub(crate) folder: String,
    pub(crate) first_log: [u8; 16],
}

pub(crate) fn journal(store: &ArchiveStore) -> CatalogueJournal {
    CatalogueJournal { store: store.clone(), cluster: CLUSTER, partitioner: partitioner(), group: GroupId(0) }
}

impl Site {
    pub(crate) fn kafka(&self) -> KafkaConnection {
        KafkaConnection::plaintext(&self.brokers).with_topic_prefix(&self.topic_prefix)
    }

    /// The job may also end before it reaches the point.
    pub(crate) fn crash(&self, job: Job, point: &str) {
        is_killed_at(point, child(CHILD, &serde_json::to_string(&(self, job)).unwrap()));
    }

    pub(crate) async fn work(&self, database: &Database, job: Job) -> Result<(), Box<dyn Error + Send + Sync>> {
        let (store, now_ms) = (&ArchiveStore::open(&self.folder)?, SystemClock.now_ms());
        let (requests, compactor) = (PrivacyRequests { database, store }, || hold(database, AdvisoryLock::Compactor));
        match job {
            Job::Archive => self.archive(database, store).await,
            Job::Compact => {
                let mut session = compactor().await;
                let mut compaction = Compaction::plan(database, 128 << 20, now_ms + 2 * HOUR_MS).await?;
                while compact_next(&mut session, store, &mut compaction).await? {}
            }
            Job::DeleteParts => {
                remove_replaced(&mut compactor().await, store, Duration::ZERO).await?;
                drop(compactor().await);
                remove_orphans(database, store).await?;
            }
            Job::Erase => {
                self.archive(database, store).await;
                let (key, open) = (requests.secret().await?.subject_key(), open_erasures(database).await?);
                let subjects = Subjects::new(key, open.iter().flat_map(|(_, hashes)| hashes.iter().copied()));
                if !open.is_empty() {
                    erase(database, store, &BatchOptions::default().reading(), &subjects).await?;
                }
                for erasure in open {
                    requests.close(erasure, &requests.own_signer().await?, now_ms, None).await?;
                }
            }
            Job::ExpireFields | Job::ExpireFiles => {
                let periods = Periods {
                    personal_days: 1,
                    archive_days: (job == Job::ExpireFiles).into(),
                    is_never_billed: false,
                };
                expire(
                    database,
                    &mut compactor().await,
                    store,
                    &BatchOptions::default().reading(),
                    periods,
                    now_ms + 72 * HOUR_MS,
                )
                .await?;
            }
            Job::Repair | Job::GiveUp | Job::Restore => {
                let (connection, fetch) = (self.kafka(), FetchBy::default());
                let log = KafkaLog::connect(KafkaLogSettings {
                    connection,
                    partitioner: partitioner(),
                    replication: None,
                    fetch,
                })?;
                let decision = Decision { by: "eve".to_owned(), reason: "no copy has it".to_owned(), at_ms: now_ms };
                let decision = Some(&decision).filter(|_| job != Job::Repair);
                let options = RelinkOptions { log: Some(&log), decision, ..RelinkOptions::default() };
                if job != Job::Restore {
                    return Ok(repair(database, store, options).await.map(drop)?);
                }
                requests.reload().await?;
                reopen_erasures(database).await?;
                let options = RelinkOptions { restored_log: Some(LogId(self.first_log)), ..options };
                relink(database, &mut compactor().await, store, options).await?;
                if let Some(catalogue) = journal(store).read().await?.catalogue {
                    journal(store).reload_terms(database, &catalogue).await?;
                }
            }
        }
        Ok(())
    }

    /// Offsets that Kafka has deleted are skipped, as by `archive skip`.
    async fn archive(&self, database: &Database, store: &ArchiveStore) {
        let kafka = self.kafka();
        let counted =
            CountedTopic { id: topic_id(&kafka, RAW_CLICKS).await.unwrap().unwrap(), first: LogId(self.first_log) };
        let options = ArchiveOptions {
            counted: Some(counted),
            file_records_max: 3,
            ..ArchiveOptions::new(kafka.clone(), partitioner())
        };
        let metrics = ArchiveMetrics::register(&prometheus::Registry::new()).unwrap();
        let started =
            Archiver::start(options, duty(database).await, database, store.clone(), Arc::new(SystemClock), metrics);
        let (mut archiver, ends) =
            (started.await.unwrap(), log_end_offsets(&kafka, RAW_CLICKS, partitioner()).await.unwrap());
        while let Err(error) = archiver.archive_until(&ends).await {
            let ArchiveError::Log(error) = &error else { panic!("{error}") };
            let log_generation = log_generations(database, ArchivedStream::Clicks).await.unwrap().newest();
            let lost = lost_offsets(&kafka, RAW_CLICKS, partitioner(), database).await.unwrap().into_iter();
            let skips =
                Vec::from_iter(lost.map(|(shard, lost)| LogGap { log_generation, ..gap(shard, lost.start, lost.end) }));
            assert!(archiver.pass_gap(error, &skips).await.unwrap(), "{error}");
        }
    }
}

/// If this process was started for a job, it does it, and this returns true.
pub(crate) fn work_as_child(runtime: &tokio::runtime::Runtime) -> bool {
    let Ok(task) = std::env::var(CHILD) else { return false };
    let (site, job): (Site, Job) = serde_json::from_str(&task).unwrap();
    runtime.block_on(async { site.work(&Database::connect(&site.database_url).await.unwrap(), job).await.unwrap() });
    true
}
