//! The two services, and a fresh database, topic and archive folder for each claim.

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use clicktally_archive::ArchiveError;
use clicktally_archive::ReportFiles;
use clicktally_archive::metrics::ArchiveMetrics;
use clicktally_archive::{ArchiveOptions, ArchiveStore, Archiver, log_end_offsets};
use clicktally_database::reports::ReportStore;
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_embedded::{Kafka, KafkaOptions, Postgres, PostgresOptions};
use clicktally_kafka::KafkaConnection;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use parking_lot::Mutex;
use rdkafka::admin::{AdminOptions, NewPartitions, NewTopic, TopicReplication};
use sqlx::{AssertSqlSafe, PgPool};
use tokio::sync::OnceCell;

use crate::clicks::{HANG_MAX, HOUR_MS, Logged};

/// Set for a child process that archives until it dies: `brokers topic database-url folder records-per-file`.
const CHILD: &str = "CLICKTALLY_TEST_ARCHIVER";
const LOOK_PAUSE: Duration = Duration::from_millis(20);
/// A claim of `make test` ends within this time.
const CLAIM_MS: u64 = 60_000;

pub(crate) struct Services {
    kafka: Kafka,
    postgres: Postgres,
    _folder: tempfile::TempDir,
}

impl Services {
    pub(crate) async fn stop(mut self) {
        self.kafka.stop().await.unwrap();
        self.postgres.stop().await.unwrap();
    }
}

pub(crate) struct Environment {
    pub(crate) brokers: String,
    pub(crate) database_url: String,
    worlds: AtomicU32,
    /// The name of a migrated database. Copying it is much quicker than running the migrations for each claim.
    template: OnceCell<String>,
}

/// One claim's own corner.
pub(crate) struct World {
    pub(crate) brokers: String,
    pub(crate) topic: String,
    pub(crate) database_url: String,
    pub(crate) database: Database,
    /// The claims' own look at the tables.
    pub(crate) pool: PgPool,
    pub(crate) folder: tempfile::TempDir,
    pub(crate) store: ArchiveStore,
    pub(crate) metrics: ArchiveMetrics,
    /// The records that [`crate::clicks::produce`] has appended to the topic.
    pub(crate) produced: Mutex<Vec<Logged>>,
}

pub(crate) fn partitioner() -> Partitioner {
    Partitioner::new(1)
}

impl Environment {
    pub(crate) async fn start() -> (Services, Arc<Environment>) {
        let folder = tempfile::tempdir().unwrap();
        let kafka = Kafka::start(KafkaOptions::for_tests(folder.path().join("kafka"))).await.unwrap();
        let postgres = Postgres::start(PostgresOptions::for_tests(folder.path().join("postgres"))).await.unwrap();
        let environment = Environment::of(kafka.bootstrap(), postgres.url(), 0);
        (Services { kafka, postgres, _folder: folder }, Arc::new(environment))
    }

    pub(crate) fn of(brokers: String, database_url: String, first_world: u32) -> Environment {
        Environment { brokers, database_url, worlds: AtomicU32::new(first_world), template: OnceCell::new() }
    }

    /// Returns its URL.
    pub(crate) async fn empty_database(&self) -> String {
        self.copy_database("template1").await
    }

    async fn copy_database(&self, template: &str) -> String {
        let name = format!("world_{}", self.worlds.fetch_add(1, Ordering::Relaxed));
        let admin = PgPool::connect(&self.database_url).await.unwrap();
        sqlx::query(AssertSqlSafe(format!("CREATE DATABASE {name} TEMPLATE {template}")))
            .execute(&admin)
            .await
            .unwrap();
        let (server, _) = self.database_url.rsplit_once('/').unwrap();
        format!("{server}/{name}")
    }

    async fn make_template(&self) -> String {
        let url = self.empty_database().await;
        drop(Database::connect_and_migrate(&url).await.unwrap());
        let (_, name) = url.rsplit_once('/').unwrap();
        // PostgreSQL copies only a database without sessions.
        let admin = PgPool::connect(&self.database_url).await.unwrap();
        for statement in [
            format!("ALTER DATABASE {name} ALLOW_CONNECTIONS false"),
            format!(
                "SELECT pg_terminate_backend(pid, {}) FROM pg_stat_activity WHERE datname = '{name}'",
                HANG_MAX.as_millis()
            ),
        ] {
            sqlx::query(AssertSqlSafe(statement)).execute(&admin).await.unwrap();
        }
        name.to_owned()
    }

    pub(crate) async fn world(&self) -> World {
        leave_the_end_of_the_hour().await;
        let database_url = self.copy_database(self.template.get_or_init(|| self.make_template()).await).await;
        let topic = format!("raw_{}", database_url.rsplit('_').next().unwrap());
        create_topic(&self.brokers, &topic).await;
        World::open(self.brokers.clone(), topic, database_url).await
    }
}

/// The archive cuts its files where the hour of the broker's clock changes, and claims count files, bytes and requests.
async fn leave_the_end_of_the_hour() {
    let left_ms = HOUR_MS - SystemClock.now_ms() % HOUR_MS;
    if left_ms < CLAIM_MS {
        tokio::time::sleep(Duration::from_millis(left_ms)).await;
    }
}

impl World {
    /// Opens a world whose archive is an empty folder.
    pub(crate) async fn open(brokers: String, topic: String, database_url: String) -> World {
        let folder = tempfile::tempdir().unwrap();
        World {
            brokers,
            topic,
            database: Database::connect_and_migrate(&database_url).await.unwrap(),
            pool: PgPool::connect(&database_url).await.unwrap(),
            database_url,
            store: ArchiveStore::open(folder.path().to_str().unwrap()).unwrap(),
            folder,
            produced: Mutex::default(),
            metrics: ArchiveMetrics::register(&prometheus::Registry::new()).unwrap(),
        }
    }

    pub(crate) fn reports(&self) -> ReportStore {
        ReportFiles::beside(&self.database, &self.store)
    }

    pub(crate) fn archive_options(&self, file_records_max: usize) -> ArchiveOptions {
        archive_options(&self.brokers, &self.topic, file_records_max)
    }

    pub(crate) async fn archiver(&self, file_records_max: usize) -> Archiver {
        self.archiver_with(self.archive_options(file_records_max)).await.unwrap()
    }

    pub(crate) async fn archiver_with(&self, options: ArchiveOptions) -> Result<Archiver, ArchiveError> {
        let (session, clock) = (duty(&self.database).await, Arc::new(SystemClock));
        Archiver::start(options, session, &self.database, self.store.clone(), clock, self.metrics.clone()).await
    }

    pub(crate) async fn log_ends(&self) -> BTreeMap<ShardId, u64> {
        log_end_offsets(&KafkaConnection::plaintext(&self.brokers), &self.topic, partitioner()).await.unwrap()
    }

    /// Gives the topic the partitions of more groups.
    pub(crate) async fn add_partitions(&self, partitioner: Partitioner) {
        let kafka = KafkaConnection::plaintext(&self.brokers);
        let more = NewPartitions::new(&self.topic, partitioner.partitions().try_into().unwrap());
        for outcome in kafka.admin().unwrap().create_partitions([&more], &AdminOptions::new()).await.unwrap() {
            outcome.unwrap();
        }
        let ends = || log_end_offsets(&kafka, &self.topic, partitioner);
        eventually("the new partitions answer", HANG_MAX, || async { ends().await.ok() }).await;
    }

    /// Archives everything that is in the log now.
    pub(crate) async fn archive_all(&self) {
        let ends = self.log_ends().await;
        self.archiver(200).await.archive_until(&ends).await.unwrap();
    }

    /// Another process that archives everything in the log.
    pub(crate) fn archiving(&self, database_url: &str, file_records_max: usize) -> Command {
        let folder = self.folder.path().to_str().unwrap();
        child(CHILD, &format!("{} {} {database_url} {folder} {file_records_max}", self.brokers, self.topic))
    }
}

/// This program again, with a task in a variable.
pub(crate) fn child(variable: &str, task: &str) -> Command {
    let mut program = Command::new(std::env::current_exe().unwrap());
    program.env(variable, task).stderr(Stdio::null());
    program
}

/// Runs the child. True if it was killed at the point, and not if it has panicked.
pub(crate) fn is_killed_at(point: &str, mut child: Command) -> bool {
    child.env("CLICKTALLY_FAIL_AT", point).status().unwrap().signal().is_some()
}

/// The duty of archiving clicks.
pub(crate) async fn duty(database: &Database) -> LockSession {
    hold(database, AdvisoryLock::Archiver).await
}

/// Takes a lock once no other session has it. PostgreSQL may take a moment to see that a process died.
pub(crate) async fn hold(database: &Database, lock: AdvisoryLock) -> LockSession {
    eventually("the duty is free", HANG_MAX, || async { database.try_lock(lock).await.unwrap() }).await
}

/// Looks again and again until it finds something, for what PostgreSQL does not announce.
pub(crate) async fn eventually<T, F: Future<Output = Option<T>>>(
    what: &str,
    deadline: Duration,
    look: impl Fn() -> F,
) -> T {
    let found = async {
        loop {
            match look().await {
                Some(found) => return found,
                None => tokio::time::sleep(LOOK_PAUSE).await,
            }
        }
    };
    tokio::time::timeout(deadline, found).await.expect(what)
}

fn archive_options(brokers: &str, topic: &str, file_records_max: usize) -> ArchiveOptions {
    ArchiveOptions {
        files_at_once: 3,
        topic: topic.to_owned(),
        file_records_max,
        ..ArchiveOptions::new(KafkaConnection::plaintext(brokers), partitioner())
    }
}

/// If this process was started as a killable archiver, it archives everything in the log and this returns true.
pub(crate) fn archive_as_child(runtime: &tokio::runtime::Runtime) -> bool {
    let Ok(task) = std::env::var(CHILD) else { return false };
    let [brokers, topic, database_url, folder, file_records_max] = task.split(' ').collect::<Vec<_>>()[..] else {
        panic!("a malformed task: {task}");
    };
    runtime.block_on(async {
        let database = Database::connect_and_migrate(database_url).await.unwrap();
        let options = archive_options(brokers, topic, file_records_max.parse().unwrap());
        let metrics = ArchiveMetrics::register(&prometheus::Registry::new()).unwrap();
        let store = ArchiveStore::open(folder).unwrap();
        let ends = log_end_offsets(&KafkaConnection::plaintext(brokers), topic, partitioner()).await.unwrap();
        let session = duty(&database).await;
        let mut archiver =
            Archiver::start(options, session, &database, store, Arc::new(SystemClock), metrics).await.unwrap();
        archiver.archive_until(&ends).await.unwrap();
    });
    true
}

pub(crate) async fn create_topic(brokers: &str, topic: &str) {
    let admin = KafkaConnection::plaintext(brokers).admin().unwrap();
    let new = NewTopic::new(topic, partitioner().partitions(), TopicReplication::Fixed(1));
    for outcome in admin.create_topics([&new], &AdminOptions::new()).await.unwrap() {
        outcome.unwrap();
    }
}
