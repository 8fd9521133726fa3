//! The two real services below a cluster, in one directory.

use std::path::{Path, PathBuf};

use anyhow::Context;
use clicktally_embedded::{Kafka, KafkaOptions, Postgres, PostgresOptions};
use clicktally_kafka::{FetchBy, KafkaConnection, KafkaLog, KafkaLogSettings};
use clicktally_proto::click_log::{LATE_CLICKS, QUARANTINE, WINDOW_COUNTS};
use clicktally_proto::identity::shard_key::Partitioner;
use rdkafka::admin::AdminOptions;
use rdkafka::consumer::Consumer;

use crate::eventually::{HANG_MAX, eventually};

#[derive(Debug)]
pub struct Services {
    pub kafka: Kafka,
    pub postgres: Postgres,
}

impl Services {
    /// Small and quick to start; PostgreSQL does not sync to disk.
    pub async fn for_tests(dir: &Path) -> anyhow::Result<Services> {
        Kafka::prepare_quick_starts().await?;
        Services::start(KafkaOptions::for_tests(dir.join("kafka")), PostgresOptions::for_tests(dir.join("postgres")))
            .await
    }

    /// Meant to carry load.
    pub async fn serving(dir: &Path) -> anyhow::Result<Services> {
        Services::start(KafkaOptions::serving(dir.join("kafka")), PostgresOptions::serving(dir.join("postgres"))).await
    }

    pub fn log(&self) -> KafkaConnection {
        KafkaConnection::plaintext(self.kafka.bootstrap())
    }

    /// Makes the topics that are missing, as a node does.
    pub async fn make_topics(&self, groups: u16) -> anyhow::Result<()> {
        let (connection, partitioner) = (self.log(), Partitioner::new(groups));
        let settings = KafkaLogSettings { connection, partitioner, replication: Some(1), fetch: FetchBy::default() };
        Ok(KafkaLog::connect(settings)?.ensure_topics().await?)
    }

    /// Returns when the broker knows them no more: a node must not find a topic that is about to go.
    pub async fn delete_topics(&self, names: &[&str]) -> anyhow::Result<()> {
        for deleted in self.log().admin()?.delete_topics(names, &AdminOptions::new()).await? {
            deleted.map_err(|(topic, code)| anyhow::anyhow!("cannot delete topic {topic}: {code}"))?;
        }
        let consumer = self.log().metadata_reader()?;
        eventually("the topics are gone", HANG_MAX, async || {
            let metadata = consumer.fetch_metadata(None, HANG_MAX)?;
            let left = metadata.topics().iter().find(|topic| names.contains(&topic.name()));
            anyhow::ensure!(left.is_none(), "{} is still there", left.map_or("", |topic| topic.name()));
            Ok::<_, anyhow::Error>(())
        })
        .await
    }

    /// Deletes the topics that nodes write to, and starts another PostgreSQL, empty, in `dir`.
    pub async fn forget_all_but_the_log(&mut self, dir: &Path) -> anyhow::Result<()> {
        self.delete_topics(&[WINDOW_COUNTS, LATE_CLICKS, QUARANTINE]).await?;
        let data = tempfile::Builder::new().prefix("postgres-").tempdir_in(dir)?.keep();
        let another = Postgres::start(PostgresOptions::for_tests(data)).await.context("another PostgreSQL")?;
        std::mem::replace(&mut self.postgres, another).stop().await?;
        Ok(())
    }

    /// Makes a standby of PostgreSQL that gets no later commit. The files of a frozen server are as after a crash.
    pub async fn make_standby(&self) -> anyhow::Result<()> {
        let folders = [self.postgres.cluster_dir(), self.standby_dir()];
        self.postgres.pause();
        let copied = tokio::process::Command::new("cp").arg("-a").args(folders).output().await;
        self.postgres.resume();
        let copied = copied?;
        anyhow::ensure!(copied.status.success(), "cp: {}", String::from_utf8_lossy(&copied.stderr));
        Ok(())
    }

    pub async fn fail_over_to_standby(&mut self) -> anyhow::Result<()> {
        self.postgres.kill().await;
        std::fs::remove_dir_all(self.postgres.cluster_dir())?;
        std::fs::rename(self.standby_dir(), self.postgres.cluster_dir())?;
        Ok(self.postgres.restart().await?)
    }

    fn standby_dir(&self) -> PathBuf {
        self.postgres.cluster_dir().with_extension("standby")
    }

    async fn start(kafka: KafkaOptions, postgres: PostgresOptions) -> anyhow::Result<Services> {
        let (kafka, postgres) = tokio::try_join!(Kafka::start(kafka), Postgres::start(postgres))?;
        Ok(Services { kafka, postgres })
    }
}
