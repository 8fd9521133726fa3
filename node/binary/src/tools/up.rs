//! `clicktally up` runs log, PostgreSQL and nodes on this machine, without configuration. A restart continues where it
//! stopped.
//!
//! The nodes are processes of this same binary, and read ordinary configuration files that `up` writes. Production
//! therefore runs the same code. Ports are chosen once and remembered, because members know each other by address.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail};
use clap::Args;
use clicktally_database::Database;
use clicktally_embedded::{
    Child, ChildSpec, EmbeddedError, Kafka, KafkaOptions, Mirror, Postgres, PostgresOptions, port,
};
use clicktally_node::config::Config;
use clicktally_node::server::READY_LINE;
use clicktally_runtime::whole_file;
use futures::future::OptionFuture;
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};

use crate::tools::local_certificates::LocalCertificates;
use crate::tools::sample::{self, Sample};
use crate::tools::shown_step::shown_step;
use crate::tools::up_settings::up_settings;

/// A node that takes longer is reported. It keeps running, so that an operator can repair it.
const NODE_READY_DEADLINE: Duration = Duration::from_secs(60);
/// Longer than a node may take to hand over its shards and end its tasks.
const NODE_STOP_DEADLINE: Duration = Duration::from_secs(30);
/// The names of the two regions. The second one has a folder of its name.
const PRIMARY: &str = "primary";
const SECONDARY: &str = "secondary";

#[derive(Debug, Clone, Args)]
pub struct UpOptions {
    /// The folder for all data: log, database, nodes, archive.
    #[arg(long, default_value = "clicktally-data")]
    pub data_dir: PathBuf,
    /// The number of nodes; fixed once the data folder exists.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=7))]
    pub nodes: u64,
    /// Public HTTP port of the first node, if free; the others follow. 0: any free ports.
    #[arg(long, default_value_t = 8080)]
    pub http_port: u16,
    /// Settings for every node, as in a node's configuration file. `up` itself sets [node], [cluster.peers], [log] and
    /// [postgres]. They override the recommended profile, which a new data folder gets.
    #[arg(long, value_name = "FILE")]
    pub settings: Option<PathBuf>,
    /// Print CLICKTALLY_URL, CLICKTALLY_KAFKA and DATABASE_URL once ready, for scripts.
    #[arg(long)]
    pub print_env: bool,
    /// Makes certificates, encrypts the interfaces of the nodes, and gives each an admin port that asks for the
    /// operator's certificate. Kafka and PostgreSQL stay unencrypted, on loopback.
    #[arg(long)]
    pub secure: bool,
    /// Fills a new data folder with fictional advertisers, their history, fraud and invoices, and sends some live
    /// clicks. Prints a key for each role. It sets the access file, the archive, the mode of [fraud], and the seller,
    /// series and key of [invoices] itself.
    #[arg(long, conflicts_with = "secure")]
    pub sample: bool,
    /// With 2, a secondary region runs too: as many nodes on the next ports, with their own Kafka and PostgreSQL.
    /// MirrorMaker 2 carries its clicks to the primary.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2), conflicts_with_all = ["secure", "sample"])]
    pub regions: u8,
}

/// The ports, chosen at the first start and kept from then on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Layout {
    kafka_port: u16,
    postgres_port: u16,
    nodes: Vec<NodePorts>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct NodePorts {
    http: u16,
    peer: u16,
    /// From the first start with `--secure` on.
    admin: Option<u16>,
}

/// A whole system. Dropping it kills all its processes; [`LocalSystem::stop`] ends them in order.
pub struct LocalSystem {
    pub kafka: Kafka,
    pub postgres: Postgres,
    certificates: Option<LocalCertificates>,
    nodes: Vec<LocalNode>,
}

struct LocalNode {
    id: u64,
    spec: ChildSpec,
    http: String,
    /// Where all routes are answered: the admin port, if there is one.
    operators_url: String,
    child: Option<Child>,
}

impl LocalSystem {
    /// Each node gets `settings`, with its own addresses and folders.
    pub async fn start(options: &UpOptions, settings: &Config) -> anyhow::Result<LocalSystem> {
        let folder = &options.data_dir;
        std::fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
        let folder = folder.canonicalize().with_context(|| format!("opening {}", folder.display()))?;
        let layout = Layout::of(&folder, options)?;
        let certificates = options.secure.then(|| LocalCertificates::of(&folder.join("tls"))).transpose()?;
        let step = shown_step("waiting for Kafka to start, and for PostgreSQL to be migrated".to_owned());
        let (kafka, postgres) = tokio::try_join!(
            async {
                let mut kafka = KafkaOptions::serving(folder.join("kafka"));
                kafka.port = Some(layout.kafka_port);
                // The few clicks of the sample never repay the work of Java's optimising compiler.
                kafka.is_short_lived = options.sample;
                Ok(Kafka::start(kafka).await?)
            },
            async {
                let mut postgres = PostgresOptions::serving(folder.join("postgres"));
                postgres.port = Some(layout.postgres_port);
                let postgres = Postgres::start(postgres).await?;
                // The migration runs while Kafka starts, and its error ends `up`.
                Database::connect_and_migrate(&postgres.url()).await?;
                anyhow::Ok(postgres)
            }
        )?;
        drop(step);
        let _step = shown_step("waiting for the nodes to answer budget checks and reports".to_owned());
        let mut system = LocalSystem { kafka, postgres, certificates, nodes: Vec::new() };
        for number in 0..layout.nodes.len() {
            let node = system.prepare_node(&folder, &layout, number, options, settings.clone())?;
            system.nodes.push(node);
        }
        for node in &mut system.nodes {
            node.spawn().await?;
        }
        // All at once, because one node that ends may keep the others from getting ready.
        let all_ready = system.nodes.iter_mut().map(|node| async move {
            while !node.wait_ready().await? {}
            anyhow::Ok(())
        });
        futures::future::try_join_all(all_ready).await?;
        Ok(system)
    }

    fn prepare_node(
        &self,
        folder: &Path,
        layout: &Layout,
        number: usize,
        options: &UpOptions,
        mut config: Config,
    ) -> anyhow::Result<LocalNode> {
        let id = number as u64 + 1;
        let ports = layout.nodes[number];
        config.node.id = id;
        config.node.http_listen = format!("127.0.0.1:{}", ports.http);
        config.node.http_advertise = String::new();
        config.node.peer_listen = format!("127.0.0.1:{}", ports.peer);
        config.node.data_dir = folder.join(format!("node-{id}"));
        let peers = layout.nodes.iter().enumerate();
        config.cluster.peers =
            peers.map(|(n, ports)| ((n + 1).to_string(), format!("127.0.0.1:{}", ports.peer))).collect();
        // All nodes run this program, so no upgrade is rolled out step by step.
        config.cluster.auto_finalize = true;
        config.log.brokers = self.kafka.bootstrap();
        config.postgres.url = self.postgres.url();
        if config.archive.location.is_empty() {
            // All nodes share one archive, like an object store.
            config.archive.location = folder.join("archive").display().to_string();
        }
        if let Some((certificates, admin)) = self.certificates.as_ref().zip(ports.admin) {
            certificates.secure(&mut config);
            config.admin.listen = format!("127.0.0.1:{admin}");
        }
        let path = folder.join(format!("node-{id}.toml"));
        std::fs::write(&path, toml::to_string(&config)?).with_context(|| format!("writing {}", path.display()))?;
        let program = std::env::current_exe().context("finding this program's own file")?;
        let spec = ChildSpec {
            service: "clicktally node",
            program: program.display().to_string(),
            arguments: vec!["node".into(), "--config".into(), path.display().to_string()],
            environment: Vec::new(),
            log: folder.join(format!("node-{id}.log")),
            ready_line: Some(READY_LINE),
            orphan_signal: Signal::SIGTERM,
            run_as: None,
        };
        let url = |address: &str| format!("{}://{address}", if options.secure { "https" } else { "http" });
        let (http, operators_url) = (url(&config.node.http_listen), url(config.http_advertised()));
        Ok(LocalNode { id, spec, http, operators_url, child: None })
    }

    pub fn urls(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.http.clone()).collect()
    }

    /// Restarts nodes that end by themselves, until the future is dropped. Fails if a node cannot be restarted.
    pub async fn supervise(&mut self) -> anyhow::Result<()> {
        loop {
            let exits = self.nodes.iter_mut().enumerate().filter_map(|(number, node)| {
                let child = node.child.as_mut()?;
                Some(Box::pin(async move { (number, child.exited().await) }))
            });
            let ((number, status), _, _) = futures::future::select_all(exits).await;
            let node = &mut self.nodes[number];
            tracing::warn!(node = node.id, ?status, "a node exited; restarting it");
            node.spawn().await?;
            node.wait_ready().await?;
        }
    }

    pub async fn stop(mut self) -> anyhow::Result<()> {
        for child in self.nodes.iter_mut().filter_map(|node| node.child.take()) {
            child.stop(Signal::SIGTERM, NODE_STOP_DEADLINE).await?;
        }
        self.postgres.stop().await?;
        self.kafka.stop().await?;
        Ok(())
    }
}

/// The second region, and the mirror that carries its clicks.
struct Secondary {
    system: LocalSystem,
    mirror: Mirror,
}

impl Secondary {
    async fn start(options: &UpOptions, mut config: Config, primary: &LocalSystem) -> anyhow::Result<Secondary> {
        let folder = options.data_dir.canonicalize().context("opening the data folder")?;
        let http_port = match options.http_port {
            0 => 0,
            first => first.saturating_add(u16::try_from(options.nodes)?),
        };
        let own = UpOptions { data_dir: folder.join(SECONDARY), http_port, ..options.clone() };
        config.archive.location = own.data_dir.join("archive").display().to_string();
        let region = &mut config.region;
        (region.name, region.number, region.primary) = (SECONDARY.to_owned(), 1, PRIMARY.to_owned());
        region.secondaries.clear();
        region.primary_url.clone_from(&primary.nodes[0].http);
        let system = LocalSystem::start(&own, &config).await?;
        let (from, to) = (system.kafka.bootstrap(), primary.kafka.bootstrap());
        let _step = shown_step("waiting for MirrorMaker to start".to_owned());
        let mirror = Mirror::start(&folder.join("mirror"), SECONDARY, &from, &to).await?;
        Ok(Secondary { system, mirror })
    }

    /// Like [`LocalSystem::supervise`], and for the mirror too.
    async fn supervise(&mut self) -> anyhow::Result<()> {
        let restart_mirror = async {
            loop {
                let status = self.mirror.exited().await;
                tracing::warn!(?status, "MirrorMaker exited; restarting it");
                if let Err(error) = self.mirror.restart().await {
                    return error;
                }
            }
        };
        tokio::select! {
            ended = self.system.supervise() => ended,
            error = restart_mirror => Err(error.into()),
        }
    }

    fn ready_line(&self, options: &UpOptions) -> String {
        let urls = self.system.urls();
        if options.print_env {
            format!("CLICKTALLY_SECONDARY_URL={}", urls[0])
        } else {
            format!("  secondary   {}", urls.join("  "))
        }
    }

    async fn stop(mut self) -> anyhow::Result<()> {
        self.mirror.stop().await?;
        self.system.stop().await
    }
}

impl LocalNode {
    async fn spawn(&mut self) -> anyhow::Result<()> {
        self.child = Some(Child::spawn(self.spec.clone()).await?);
        Ok(())
    }

    /// Returns `false` after [`NODE_READY_DEADLINE`], and fails if the node ends before it is ready.
    async fn wait_ready(&mut self) -> anyhow::Result<bool> {
        match self.child.as_mut().context("the node was not started")?.wait_ready(NODE_READY_DEADLINE).await {
            Err(EmbeddedError::NotReady { log, .. }) => {
                let (url, log) = (&self.http, log.display());
                tracing::warn!("node {} is not ready yet: {url}/readyz and {log} say why", self.id);
                Ok(false)
            }
            ready => Ok(ready.map(|()| true)?),
        }
    }
}

impl Layout {
    fn of(folder: &Path, options: &UpOptions) -> anyhow::Result<Layout> {
        let path = folder.join("layout.toml");
        let kept = path.exists().then(|| Layout::read(&path, options)).transpose()?;
        let mut layout = kept.clone().map_or_else(|| Layout::choose(options), Ok)?;
        while options.secure
            && let Some(lacking) = layout.nodes.iter().position(|node| node.admin.is_none())
        {
            let free = port::choose_free().context("finding a free port")?;
            let is_new = layout.ports().all(|port| port != free);
            layout.nodes[lacking].admin = is_new.then_some(free);
        }
        if kept.as_ref() != Some(&layout) {
            whole_file::replace(&path, toml::to_string(&layout)?.as_bytes(), whole_file::PUBLIC)
                .with_context(|| format!("writing {}", path.display()))?;
        }
        Ok(layout)
    }

    fn read(path: &Path, options: &UpOptions) -> anyhow::Result<Layout> {
        let text = std::fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))?;
        let layout: Layout = toml::from_str(&text)
            .with_context(|| format!("{} is damaged; restore it, or start with a new --data-dir", path.display()))?;
        let held = layout.nodes.len();
        if held as u64 != options.nodes {
            bail!(
                "{} holds {held} nodes: give --nodes {held}, or another --data-dir",
                whole_file::folder_of(path).display()
            );
        }
        layout.check_free(path)?;
        Ok(layout)
    }

    fn choose(options: &UpOptions) -> anyhow::Result<Layout> {
        // A free port is not chosen twice. Only a wished one may be among the others.
        let mut taken = BTreeSet::new();
        let mut free = |wished: u16| -> anyhow::Result<u16> {
            let is_granted = wished != 0 && port::is_free(wished) && taken.insert(wished);
            if is_granted {
                return Ok(wished);
            }
            loop {
                let port = port::choose_free().context("finding a free port")?;
                if taken.insert(port) {
                    return Ok(port);
                }
            }
        };
        let mut nodes = Vec::new();
        for number in 0..options.nodes {
            let wished = match options.http_port {
                0 => 0,
                first => first.saturating_add(u16::try_from(number)?),
            };
            nodes.push(NodePorts { http: free(wished)?, peer: free(0)?, admin: None });
        }
        Ok(Layout { kafka_port: free(0)?, postgres_port: free(0)?, nodes })
    }

    fn ports(&self) -> impl Iterator<Item = u16> {
        let of_nodes = self.nodes.iter().flat_map(|node| [node.http, node.peer].into_iter().chain(node.admin));
        [self.kafka_port, self.postgres_port].into_iter().chain(of_nodes)
    }

    fn check_free(&self, path: &Path) -> anyhow::Result<()> {
        for port in self.ports() {
            if !port::is_free(port) {
                bail!(
                    "port {port}, named in {}, is in use: stop this system if it is running, or the program that uses the port",
                    path.display()
                );
            }
        }
        Ok(())
    }
}

/// What `up` prints once it is ready. Scripts wait for `DATABASE_URL`, so that is last.
fn ready_lines(system: &LocalSystem, options: &UpOptions, sample: Option<&Sample>) -> anyhow::Result<Vec<String>> {
    let urls = system.urls();
    let keys = sample.map(|sample| sample.key_lines(&urls[0], options.print_env)).transpose()?.unwrap_or_default();
    let mut for_commands = vec![format!("CLICKTALLY_URL={}", system.nodes[0].operators_url)];
    if let Some(LocalCertificates { nodes_ca, operator, .. }) = &system.certificates {
        for_commands.extend([format!("SSL_CERT_FILE={nodes_ca}"), format!("CLICKTALLY_CLIENT_CERTIFICATE={operator}")]);
    }
    let (kafka, postgres) = (system.kafka.bootstrap(), system.postgres.url());
    if options.print_env {
        let services = vec![format!("CLICKTALLY_KAFKA={kafka}"), format!("DATABASE_URL={postgres}")];
        return Ok([for_commands, keys, services].concat());
    }
    let mut lines = vec![
        format!("clicktally is up: {} nodes, dashboard at {}/", urls.len(), urls[0]),
        format!("  nodes       {}", urls.join("  ")),
        format!("  log         {kafka}"),
        format!("  PostgreSQL  {postgres}"),
        format!("  data        {}", options.data_dir.display()),
    ];
    if options.secure {
        lines.push("Commands reach the admin port with:".to_owned());
        lines.extend(for_commands.iter().map(|line| format!("  export {line}")));
    }
    lines.extend(keys);
    lines.push("Ctrl-C stops it; the same command starts it again where it stopped.".to_owned());
    Ok(lines)
}

/// The verb: starts the system, waits for Ctrl-C, and ends the system in order.
pub async fn run(options: UpOptions, tell: impl Fn(&str)) -> anyhow::Result<()> {
    if options.regions == 1 && options.data_dir.join(SECONDARY).exists() {
        bail!("{} holds two regions: give --regions 2, or another --data-dir", options.data_dir.display());
    }
    let mut sample = if options.sample {
        let _step = shown_step("preparing the keys of the sample".to_owned());
        Some(Sample::open(&options.data_dir, options.settings.as_deref()).await?)
    } else {
        Sample::require_absent(&options.data_dir)?;
        None
    };
    let mut config = up_settings(&options.data_dir, options.settings.as_deref(), options.sample)?;
    if let Some(sample) = &sample {
        sample.configure(&mut config);
    }
    if config.profile.is_empty() && config.fraud.mode != Config::recommended().fraud.mode {
        tracing::warn!("this system has no profile, and bills suspected fraud: see docs/operating/profile.md");
    }
    if options.regions == 2 {
        (config.region.name, config.region.secondaries) = (PRIMARY.to_owned(), vec![SECONDARY.to_owned()]);
    }
    let mut system = LocalSystem::start(&options, &config).await?;
    let (mut lines, url) = (ready_lines(&system, &options, sample.as_ref())?, system.nodes[0].http.clone());
    let mut secondary =
        if options.regions == 2 { Some(Secondary::start(&options, config, &system).await?) } else { None };
    if let Some(secondary) = &secondary {
        lines.insert(lines.len() - 1, secondary.ready_line(&options));
    }
    let work = async {
        if let Some(sample) = &mut sample {
            sample::load(sample, &url).await?;
        }
        lines.iter().for_each(|line| tell(line));
        match &sample {
            Some(sample) => sample::send_traffic(sample, &url).await,
            None => std::future::pending().await,
        }
    };
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    let outcome = tokio::select! {
        // Ctrl-C is caught before the first line is printed.
        biased;
        _ = tokio::signal::ctrl_c() => Ok(()),
        _ = terminate.recv() => Ok(()),
        ended = system.supervise() => ended,
        Some(ended) = OptionFuture::from(secondary.as_mut().map(Secondary::supervise)) => ended,
        ended = work => ended,
    };
    if let Some(secondary) = secondary {
        secondary.stop().await?;
    }
    system.stop().await?;
    outcome
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};

    use super::*;

    fn options(nodes: u64) -> UpOptions {
        UpOptions {
            data_dir: PathBuf::new(),
            nodes,
            http_port: 0,
            settings: None,
            print_env: false,
            secure: false,
            sample: false,
            regions: 1,
        }
    }

    #[test]
    fn a_wished_port_that_is_taken_is_replaced_and_all_ports_differ() {
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, port::choose_free().unwrap())).unwrap();
        let wished = taken.local_addr().unwrap().port();
        let layout = Layout::choose(&UpOptions { http_port: wished, ..options(3) }).unwrap();
        assert_ne!(layout.nodes[0].http, wished);
        let of_nodes = layout.nodes.iter().flat_map(|node| [node.http, node.peer]);
        let ports: BTreeSet<u16> = of_nodes.chain([layout.kafka_port, layout.postgres_port]).collect();
        assert_eq!(ports.len(), 8);
    }

    #[test]
    fn ports_are_chosen_once_and_kept() {
        let folder = tempfile::tempdir().unwrap();
        let first = Layout::of(folder.path(), &options(3)).unwrap();
        assert_eq!(Layout::of(folder.path(), &options(3)).unwrap(), first);
        let error = Layout::of(folder.path(), &options(5)).unwrap_err().to_string();
        assert!(error.contains("--nodes 3"), "{error}");
    }

    #[test]
    fn a_port_taken_by_somebody_else_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let layout = Layout::of(folder.path(), &options(1)).unwrap();
        let _taken = TcpListener::bind((Ipv4Addr::LOCALHOST, layout.kafka_port)).unwrap();
        let error = Layout::of(folder.path(), &options(1)).unwrap_err().to_string();
        assert!(error.contains(&layout.kafka_port.to_string()), "{error}");
    }
}
