//! Kafka, PostgreSQL and the nodes of one data folder, as child processes.
//!
//! The nodes are processes of this same binary, and read ordinary configuration files that are written here.

use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::Context;
use clicktally_database::Database;
use clicktally_embedded::{Child, ChildSpec, EmbeddedError, Kafka, KafkaOptions, Postgres, PostgresOptions};
use clicktally_kafka::connection::SaslMechanism;
use clicktally_node::config::Config;
use clicktally_node::server::{READY_LINE, TRACKERS_LINE};
use clicktally_runtime::private::close_to_others;
use clicktally_runtime::whole_file;
use nix::sys::signal::Signal;

use super::UpOptions;
use super::layout::Layout;
use crate::installation::local_url;
use crate::tools::local_certificates::LocalCertificates;
use crate::tools::shown_step::shown_step;

/// A node that takes longer is reported. It keeps running, so that an operator can repair it.
const NODE_READY_DEADLINE: Duration = Duration::from_secs(60);
/// Longer than a node may take to hand over its shards and end its tasks.
pub(super) const NODE_STOP_DEADLINE: Duration = Duration::from_secs(30);

/// A whole system. Dropping it kills all its processes; [`LocalSystem::stop`] ends them in order.
pub(super) struct LocalSystem {
    pub kafka: Kafka,
    pub postgres: Postgres,
    pub certificates: Option<LocalCertificates>,
    /// They keep the other users of this machine from the port for peers, which asks for no key.
    peer_certificates: Option<LocalCertificates>,
    pub nodes: Vec<LocalNode>,
    folder: PathBuf,
    layout: Layout,
}

pub(super) struct LocalNode {
    id: u64,
    spec: ChildSpec,
    pub http: String,
    /// Where all routes are answered: the admin port, if there is one.
    pub operators_url: String,
    child: Option<Child>,
}

impl LocalSystem {
    /// Each node gets `settings`, with its own addresses and folders.
    pub(super) async fn start(options: &UpOptions, settings: &Config) -> anyhow::Result<LocalSystem> {
        let mut system = LocalSystem::prepare(options)?;
        system.start_services(true).await?;
        let configs = (0..system.layout.nodes.len()).map(|number| system.config_of(number, settings.clone()));
        system.start_nodes(&configs.collect::<Vec<_>>()).await?;
        while !system.wait_ready().await? {}
        Ok(system)
    }

    /// Starts nothing.
    pub(super) fn prepare(options: &UpOptions) -> anyhow::Result<LocalSystem> {
        let folder = &options.data_dir;
        std::fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
        let folder = folder.canonicalize().with_context(|| format!("opening {}", folder.display()))?;
        let layout = Layout::of(&folder, options)?;
        layout.check_free(&folder)?;
        ["kafka", "postgres"].into_iter().for_each(|service| close_to_others(&folder.join(service)));
        let certificates = options.secure.then(|| LocalCertificates::of(&folder.join("tls"))).transpose()?;
        let peer_certificates =
            options.production.then(|| LocalCertificates::anew(&folder.join("peer-tls"))).transpose()?;
        let of_use = if options.production { KafkaOptions::only_copy } else { KafkaOptions::serving };
        let mut kafka: KafkaOptions = of_use(folder.join("kafka"));
        kafka.port = Some(layout.kafka_port);
        // The few clicks of the sample never repay the work of Java's optimising compiler.
        kafka.is_short_lived |= options.sample;
        let mut postgres = PostgresOptions::serving(folder.join("postgres"));
        postgres.port = Some(layout.postgres_port);
        let (kafka, postgres) = (Kafka::prepare(kafka)?, Postgres::prepare(postgres)?);
        Ok(LocalSystem { kafka, postgres, certificates, peer_certificates, nodes: Vec::new(), folder, layout })
    }

    /// Starts Kafka and PostgreSQL, and no node. A restore needs a database without tables, so it migrates none.
    pub(super) async fn start_services(&mut self, migrates: bool) -> anyhow::Result<()> {
        let _step = shown_step("waiting for Kafka to start, and for PostgreSQL to be migrated".to_owned());
        tokio::try_join!(async { Ok(self.kafka.restart().await?) }, async {
            self.postgres.restart().await?;
            // The migration runs while Kafka starts, and its error ends `up`.
            if migrates {
                Database::connect_and_migrate(&self.postgres.url()).await?;
            }
            anyhow::Ok(())
        })?;
        Ok(())
    }

    /// The settings with the addresses and folders of one node. `number` counts from 0.
    pub(super) fn config_of(&self, number: usize, mut config: Config) -> Config {
        let id = number as u64 + 1;
        let ports = self.layout.nodes[number];
        config.node.id = id;
        config.node.http_listen = format!("127.0.0.1:{}", ports.http);
        config.node.http_advertise = String::new();
        config.node.peer_listen = format!("127.0.0.1:{}", ports.peer);
        config.node.data_dir = self.folder.join(format!("node-{id}"));
        let peers = self.layout.nodes.iter().enumerate();
        config.cluster.peers =
            peers.map(|(n, ports)| ((n + 1).to_string(), format!("127.0.0.1:{}", ports.peer))).collect();
        // All nodes run this program, so no upgrade is rolled out step by step.
        config.cluster.auto_finalize = true;
        config.log.brokers = self.kafka.bootstrap();
        if let Some(password) = self.kafka.password() {
            (config.log.user, config.log.password) = (Kafka::USER.to_owned(), password.to_owned());
            config.log.sasl_mechanism = SaslMechanism::Plain;
        }
        config.postgres.url = self.postgres.url();
        // Executors would need certificates of the same authority.
        if let Some(certificates) = &self.peer_certificates
            && config.cluster.tls_ca.is_empty()
            && config.billing.executors.is_empty()
        {
            certificates.secure_peers(&mut config);
        }
        if config.archive.location.is_empty() {
            // All nodes share one archive, like an object store.
            config.archive.location = self.folder.join("archive").display().to_string();
        }
        if let Some((certificates, admin)) = self.certificates.as_ref().zip(ports.admin) {
            certificates.secure(&mut config);
            config.admin.listen = format!("127.0.0.1:{admin}");
        }
        // Sign-in links need the address, and so do trackers that are made at an admin port.
        let needs_address = !config.access.file.is_empty() || !config.admin.listen.is_empty();
        if needs_address && config.node.public_url.is_empty() {
            config.node.public_url = listen_url(&config);
        }
        config
    }

    /// Writes the nodes' configuration files.
    pub(super) fn prepare_nodes(&mut self, configs: &[Config]) -> anyhow::Result<()> {
        self.nodes = configs.iter().map(|config| LocalNode::prepare(&self.folder, config)).collect::<Result<_, _>>()?;
        Ok(())
    }

    /// Starts a node for each configuration, and waits for [`LocalSystem::wait_ready`]. A node may stay unready for as long
    /// as its disk is full or a shard is halted, and must be supervised and backed up meanwhile.
    pub(super) async fn start_nodes(&mut self, configs: &[Config]) -> anyhow::Result<()> {
        let _step = shown_step("waiting for the nodes to answer budget checks and reports".to_owned());
        self.prepare_nodes(configs)?;
        for node in &mut self.nodes {
            node.spawn().await?;
        }
        self.wait_ready().await.map(drop)
    }

    /// Returns `false` after [`NODE_READY_DEADLINE`]. Waits for all at once, because one node that ends may keep the
    /// others from getting ready.
    async fn wait_ready(&mut self) -> anyhow::Result<bool> {
        let are_ready = futures::future::try_join_all(self.nodes.iter_mut().map(LocalNode::wait_ready)).await?;
        Ok(!are_ready.contains(&false))
    }

    pub(super) fn urls(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.http.clone()).collect()
    }

    /// Restarts nodes that end by themselves, until the future is dropped. Fails if a node cannot be restarted.
    pub(super) async fn supervise(&mut self) -> anyhow::Result<()> {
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

    pub(super) async fn stop(mut self) -> anyhow::Result<()> {
        for node in &mut self.nodes {
            node.stop().await?;
        }
        self.stop_services().await
    }

    pub(super) async fn stop_services(&mut self) -> anyhow::Result<()> {
        self.postgres.stop().await?;
        self.kafka.stop().await?;
        Ok(())
    }
}

/// The URL at which this machine reaches the node's HTTP listener.
pub(super) fn listen_url(config: &Config) -> String {
    local_url(&config.node.http_listen, &config.node.tls_certificate)
}

impl LocalNode {
    /// Writes the node's configuration file.
    fn prepare(folder: &Path, config: &Config) -> anyhow::Result<LocalNode> {
        let id = config.node.id;
        let path = folder.join(format!("node-{id}.toml"));
        whole_file::replace(&path, toml::to_string(config)?.as_bytes(), whole_file::PRIVATE)
            .with_context(|| format!("writing {}", path.display()))?;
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
        let operators_url = local_url(config.http_advertised(), &config.node.tls_certificate);
        Ok(LocalNode { id, spec, http: listen_url(config), operators_url, child: None })
    }

    async fn spawn(&mut self) -> Result<(), EmbeddedError> {
        self.child = Some(Child::spawn(self.spec.clone()).await?);
        Ok(())
    }

    /// Returns at once if the node does not run.
    pub(super) async fn exited(&mut self) -> Option<ExitStatus> {
        let status = self.child.as_mut()?.exited().await;
        self.child = None;
        status
    }

    /// Stops the node if it runs, and starts it. Fails if it ends before it is ready or overdue.
    pub(super) async fn restart(&mut self) -> Result<(), EmbeddedError> {
        self.stop().await?;
        self.spawn().await?;
        self.wait_ready().await.map(drop)
    }

    /// Starts the node so that it only redirects trackers and spools their clicks.
    pub(super) async fn start_for_trackers(&mut self, outage: &str) -> Result<(), EmbeddedError> {
        self.stop().await?;
        let mut spec = ChildSpec { ready_line: Some(TRACKERS_LINE), ..self.spec.clone() };
        spec.arguments.push(format!("--outage={outage}"));
        self.child.insert(Child::spawn(spec).await?).wait_ready(NODE_READY_DEADLINE).await
    }

    pub(super) fn is_running(&self) -> bool {
        self.child.as_ref().is_some_and(Child::is_running)
    }

    async fn stop(&mut self) -> Result<(), EmbeddedError> {
        let Some(child) = self.child.take() else { return Ok(()) };
        child.stop(Signal::SIGTERM, NODE_STOP_DEADLINE).await
    }

    /// Returns `false` after [`NODE_READY_DEADLINE`], and fails if the node ends before it is ready.
    async fn wait_ready(&mut self) -> Result<bool, EmbeddedError> {
        match self.child.as_mut().ok_or(EmbeddedError::NotRunning("the node"))?.wait_ready(NODE_READY_DEADLINE).await {
            Err(EmbeddedError::NotReady { log, .. }) => {
                let (url, log) = (&self.http, log.display());
                tracing::warn!("node {} is not ready yet: {url}/readyz and {log} say why", self.id);
                Ok(false)
            }
            ready => ready.map(|()| true),
        }
    }
}
