//! An executor of the nightly run, as a process beside a cluster.

use std::path::PathBuf;

use anyhow::Context;
use clicktally_embedded::child::{Child, ChildSpec};
use nix::sys::signal::Signal;

use crate::cluster::Cluster;
use crate::eventually::HANG_MAX;

const LISTENS: &str = "the executor listens on ";
const HAS_RUN: &str = "the executor has run a task";

pub struct Executor {
    pub child: Child,
    pub address: String,
    log: PathBuf,
}

impl Executor {
    /// It has the first node's configuration, with these additions to the environment.
    pub async fn start(cluster: &Cluster, name: &str, settings: &[(&str, &str)]) -> anyhow::Result<Executor> {
        let config = cluster.nodes.first().context("there is no node")?.config();
        let (log, config) = (config.with_file_name(format!("executor-{name}.log")), config.display().to_string());
        let environment =
            settings.iter().chain(&[("CLICKTALLY_LOG", "warn,clicktally_billing=debug,clicktally_ballista=debug")]);
        let spec = ChildSpec {
            service: "executor",
            program: cluster.binary()?.display().to_string(),
            arguments: ["billing", "executor", "--listen=127.0.0.1:0", "--config", &config].map(str::to_owned).into(),
            environment: environment.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            log: log.clone(),
            ready_line: Some(LISTENS),
            orphan_signal: Signal::SIGKILL,
            run_as: None,
        };
        let mut child = Child::spawn(spec).await?;
        child.wait_ready(HANG_MAX).await?;
        let said = std::fs::read_to_string(&log)?;
        let address = said.lines().rev().find_map(|line| line.strip_prefix(LISTENS)).context("it names no address")?;
        Ok(Executor { child, address: address.to_owned(), log })
    }

    pub fn tasks_run(&self) -> usize {
        std::fs::read_to_string(&self.log).map_or(0, |said| said.matches(HAS_RUN).count())
    }
}
