//! A cluster of real node processes on real services, in one directory.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clicktally_embedded::port;

use crate::cluster_client::ClusterClient;
pub use crate::cluster_options::{ClusterOptions, EVERY_REVISION, OBSERVE_FRAUD};
use crate::eventually::{HANG_MAX, eventually};
use crate::node_process::NodeProcess;
use crate::services::Services;
use crate::trial_load::LoadTarget;

#[derive(Debug)]
pub struct Cluster {
    pub options: ClusterOptions,
    pub nodes: Vec<NodeProcess>,
    pub client: ClusterClient,
    ports: Ports,
}

impl Cluster {
    /// Writes the configurations; starts nothing.
    pub fn prepare(dir: &Path, binary: &Path, services: &Services, options: ClusterOptions) -> anyhow::Result<Cluster> {
        let ports = Ports::choose(options.nodes, options.has_doors)?;
        let mut nodes = Vec::new();
        for id in 1..=options.nodes {
            let config = dir.join(format!("node-{id}.toml"));
            let data = dir.join(format!("node-{id}"));
            std::fs::create_dir_all(&data).with_context(|| format!("cannot create {}", data.display()))?;
            std::fs::write(&config, config_text(id, &data, dir, &ports, services, &options)?)
                .with_context(|| format!("cannot write {}", config.display()))?;
            nodes.push(NodeProcess::new(id, ports.url(id), binary.to_owned(), config));
        }
        let client = ClusterClient::new(nodes.iter().map(|node| node.url.clone()).collect())?;
        Ok(Cluster { options, nodes, client, ports })
    }

    /// Starts all nodes and waits until all are ready and every shard has an owner.
    pub async fn start(&mut self) -> anyhow::Result<()> {
        self.start_nodes(&[]).await?;
        self.wait_ready().await
    }

    /// Starts all nodes with these additions to the environment, and does not wait for them.
    pub async fn start_nodes(&mut self, environment: &[(&str, &str)]) -> anyhow::Result<()> {
        for node in &mut self.nodes {
            node.start(environment).await?;
        }
        Ok(())
    }

    /// Kills all nodes, as a power cut does.
    pub async fn kill(&mut self) {
        for node in &mut self.nodes {
            node.kill().await;
        }
    }

    pub async fn wait_ready(&self) -> anyhow::Result<()> {
        let outcome = eventually("all nodes are ready and all shards owned", HANG_MAX, async || {
            for node in self.nodes.iter().filter(|node| node.is_running()) {
                anyhow::ensure!(self.client.is_ready(&node.url).await, "node {} is not ready", node.id);
            }
            let view = self.client.cluster().await?;
            let unowned = view.shards().values().filter(|shard| shard.owner.is_none()).count();
            anyhow::ensure!(unowned == 0, "{unowned} shards have no owner");
            Ok(())
        })
        .await;
        outcome.map_err(|error| self.with_log_tails(error))
    }

    pub fn node(&mut self, id: u64) -> anyhow::Result<&mut NodeProcess> {
        self.nodes.iter_mut().find(|node| node.id == id).with_context(|| format!("there is no node {id}"))
    }

    /// The port by which the other nodes know this one, and the port on which it listens to them.
    pub fn peer_ports(&self, id: u64) -> (u16, u16) {
        (self.ports.of(&self.ports.door, id), self.ports.of(&self.ports.peer, id))
    }

    /// For a load through these nodes and these brokers.
    pub fn load_target(&self, urls: Vec<String>, kafka: String) -> LoadTarget {
        let ClusterOptions { groups, allowed_lateness_ms, out_of_orderness_ms, .. } = self.options;
        LoadTarget { urls, kafka, groups, allowed_lateness_ms, out_of_orderness_ms }
    }

    /// The program that the nodes run.
    pub fn binary(&self) -> anyhow::Result<&Path> {
        Ok(self.nodes.first().context("there is no node")?.binary())
    }

    pub async fn stop(&mut self) -> anyhow::Result<()> {
        for node in &mut self.nodes {
            node.stop().await?;
        }
        Ok(())
    }

    /// Stops all nodes and deletes their data folders, but not the archive. They are a new cluster when they start.
    pub async fn found_anew(&mut self) -> anyhow::Result<()> {
        self.stop().await?;
        self.nodes.iter().try_for_each(NodeProcess::delete_data)
    }

    /// Waits until some running node ends by itself; its id.
    pub async fn first_to_exit(&mut self, deadline: Duration) -> anyhow::Result<u64> {
        let running = self.nodes.iter_mut().filter(|node| node.was_started());
        let waits = running.map(|node| Box::pin(async move { node.exited(deadline).await.map(|_| node.id) }));
        let waits: Vec<_> = waits.collect();
        anyhow::ensure!(!waits.is_empty(), "no node runs");
        let (first, _, _) = futures::future::select_all(waits).await;
        first
    }

    /// Runs `clicktally billing VERB` for a day, on the first node's configuration. Returns what it prints.
    pub async fn bill(&self, verb: &str, day: &str, options: &[&str]) -> anyhow::Result<String> {
        self.billing(&[&[verb, "--day", day], options].concat()).await
    }

    /// Runs `clicktally billing` on the first node's configuration. Returns what it prints.
    pub async fn billing(&self, arguments: &[&str]) -> anyhow::Result<String> {
        self.run_verb("billing", arguments, &[]).await
    }

    /// Runs a verb on the first node's configuration, with these additions to the environment. Returns what it prints.
    pub async fn run_verb(
        &self,
        verb: &str,
        arguments: &[&str],
        environment: &[(&str, &str)],
    ) -> anyhow::Result<String> {
        let config = self.nodes.first().context("there is no node")?.config();
        let mut command = tokio::process::Command::new(self.binary()?);
        command.args(verb.split(' ')).arg("--config").arg(config).args(arguments).envs(environment.iter().copied());
        let output = command.kill_on_drop(true).output().await?;
        let (printed, said) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        anyhow::ensure!(
            output.status.success(),
            "{verb} {} ended with {}:\n{printed}{said}",
            arguments.join(" "),
            output.status
        );
        Ok(printed.into_owned())
    }

    /// User and system time of all running nodes so far.
    pub fn cpu_time(&self) -> anyhow::Result<Duration> {
        self.nodes.iter().filter(|node| node.is_running()).map(NodeProcess::cpu_time).sum()
    }

    /// The error, followed by the last lines of every node's log. The reason comes first, because long reports of tests
    /// are often cut.
    pub fn with_log_tails(&self, error: anyhow::Error) -> anyhow::Error {
        anyhow::Error::msg(self.log_tails()).context(format!("{error:#}"))
    }

    /// The last lines of every node's log.
    pub fn log_tails(&self) -> String {
        let mut text = String::new();
        for node in &self.nodes {
            let state = if node.is_running() { "running" } else { "not running" };
            // Writing to a string cannot fail.
            let _ = writeln!(text, "node {} ({state}):\n{}", node.id, node.log_tail());
        }
        text
    }
}

/// Free ports, none given twice.
#[derive(Debug)]
struct Ports {
    http: Vec<u16>,
    peer: Vec<u16>,
    /// By which the other nodes know a node: `peer`, unless it has a door.
    door: Vec<u16>,
}

impl Ports {
    fn choose(nodes: u64, has_doors: bool) -> anyhow::Result<Ports> {
        let choose = || (0..nodes).map(|_| port::choose_free()).collect::<std::io::Result<Vec<_>>>();
        let (http, peer) = (choose()?, choose()?);
        let door = if has_doors { choose()? } else { peer.clone() };
        Ok(Ports { http, peer, door })
    }

    fn url(&self, id: u64) -> String {
        format!("http://127.0.0.1:{}", self.of(&self.http, id))
    }

    fn of(&self, ports: &[u16], id: u64) -> u16 {
        usize::try_from(id).ok().and_then(|id| ports.get(id - 1)).copied().unwrap_or(0)
    }
}

fn config_text(
    id: u64,
    data: &Path,
    dir: &Path,
    ports: &Ports,
    services: &Services,
    options: &ClusterOptions,
) -> anyhow::Result<String> {
    let address = |kind: &[u16], id: u64| format!("127.0.0.1:{}", ports.of(kind, id));
    let peers: toml::Table = (1..=options.nodes).map(|id| (id.to_string(), address(&ports.door, id).into())).collect();
    let mut file = toml::toml! {
        [node]
        id = (i64::try_from(id)?)
        http_listen = (address(&ports.http, id))
        peer_listen = (address(&ports.peer, id))
        data_dir = (data.display().to_string())

        [cluster]
        peers = peers

        [log]
        brokers = (services.kafka.bootstrap())

        [postgres]
        url = (options.database_url.clone().unwrap_or_else(|| services.postgres.url()))

        // One folder for all: whichever node archives, the batch finds the files.
        [archive]
        location = (dir.join("archive").display().to_string())
    };
    options.add_to(&mut file)?;
    Ok(file.to_string())
}

/// The whole `clicktally` binary.
pub fn binary_beside_this_program() -> anyhow::Result<PathBuf> {
    program_beside_this_one("clicktally")
}

/// A program of the same build: beside the running one (the demo), or one folder up (a test).
pub fn program_beside_this_one(name: &str) -> anyhow::Result<PathBuf> {
    let program = std::env::current_exe().context("cannot tell where this program is")?;
    let folders = program.ancestors().skip(1).take(2);
    let mut candidates = folders.map(|folder| folder.join(name));
    candidates
        .find(|candidate| candidate.is_file())
        .with_context(|| format!("{name} is not built; run `cargo build --workspace --bins` first"))
}
