//! Runs Kafka's MirrorMaker 2, which appends a secondary region's clicks to the primary's topic. It has the settings of
//! the Helm chart, scaled down to single brokers.
//!
//! On restart: it resumes from the offsets that it has stored in the primary's Kafka, and may repeat some records.

use std::path::Path;
use std::process::ExitStatus;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::child::{Child, ChildSpec};
use crate::error::EmbeddedError;
use crate::kafka_jars::MIRROR;

const SETTINGS: &str = include_str!("../../chart/mirror.properties");
const JAVA_ARGUMENTS: [&str; 7] = [
    "-Xmx256m",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
    "-Dorg.slf4j.simpleLogger.showDateTime=true",
    "-Dorg.slf4j.simpleLogger.dateTimeFormat=yyyy-MM-dd'T'HH:mm:ss.SSSXXX",
    // This logger reports readiness.
    "-Dorg.slf4j.simpleLogger.log.org.apache.kafka.connect.mirror.MirrorSourceTask=info",
];
const READY_LINE: &str = " replicating ";
const READY_DEADLINE: Duration = Duration::from_secs(180);
const STOP_DEADLINE: Duration = Duration::from_secs(30);

/// A running or stopped MirrorMaker. Dropping it kills the process.
#[derive(Debug)]
pub struct Mirror {
    spec: ChildSpec,
    child: Option<Child>,
}

impl Mirror {
    /// Mirrors the secondary `region` from the brokers `from` to the brokers `to`, and returns once it has found the
    /// topic. Its settings and its log output are in `dir`.
    pub async fn start(dir: &Path, region: &str, from: &str, to: &str) -> Result<Mirror, EmbeddedError> {
        std::fs::create_dir_all(dir).map_err(EmbeddedError::io("create", dir))?;
        let settings = SETTINGS.replace("REGION", region).replace("replication.factor = 3", "replication.factor = 1");
        let text = format!(
            "{settings}\ntasks.max = 1\n{region}.bootstrap.servers = {from}\nprimary.bootstrap.servers = {to}\n"
        );
        let file = dir.join("mirror.properties");
        std::fs::write(&file, text).map_err(EmbeddedError::io("write", &file))?;
        let (jars, file) = (format!("{}/*", MIRROR.folder().display()), file.display().to_string());
        let program = ["-cp", &jars, "org.apache.kafka.connect.mirror.MirrorMaker", &file];
        let spec = ChildSpec {
            service: "MirrorMaker",
            program: "java".to_owned(),
            arguments: JAVA_ARGUMENTS.map(str::to_owned).into_iter().chain(program.map(str::to_owned)).collect(),
            environment: Vec::new(),
            log: dir.join("mirror.log"),
            ready_line: Some(READY_LINE),
            orphan_signal: Signal::SIGKILL,
            run_as: None,
        };
        let mut mirror = Mirror { spec, child: None };
        mirror.restart().await?;
        Ok(mirror)
    }

    /// Stops it first if it runs.
    pub async fn restart(&mut self) -> Result<(), EmbeddedError> {
        self.stop().await?;
        let provided = tokio::task::spawn_blocking(|| MIRROR.provide()).await;
        provided.map_err(|_| EmbeddedError::NotRunning("the fetcher of MirrorMaker's jars"))??;
        self.child.insert(Child::spawn(self.spec.clone()).await?).wait_ready(READY_DEADLINE).await
    }

    /// Waits until it has ended. Returns its status if the kernel reported one.
    pub async fn exited(&mut self) -> Option<ExitStatus> {
        self.child.as_mut()?.exited().await
    }

    pub async fn stop(&mut self) -> Result<(), EmbeddedError> {
        match self.child.take() {
            Some(child) => child.stop(Signal::SIGTERM, STOP_DEADLINE).await,
            None => Ok(()),
        }
    }

    /// Kills it (SIGKILL), as a crash would.
    pub async fn kill(&mut self) {
        if let Some(child) = self.child.take() {
            child.kill().await;
        }
    }
}
