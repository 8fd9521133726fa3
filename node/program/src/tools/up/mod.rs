//! `clicktally up` runs log, PostgreSQL and nodes on this machine, without configuration. A restart continues where it
//! stopped. With `--production`, the same processes are the installation on one machine.

pub mod layout;
pub mod settings;
mod system;

mod secondary;

mod backups;
mod keys;
mod parts;
pub(crate) mod production;
pub mod public_port;
mod reserve;
mod restoring;
mod supervision;

use std::path::PathBuf;

use anyhow::bail;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use clicktally_runtime::stop_signal::until_stopped;
use futures::future::OptionFuture;

use self::secondary::{PRIMARY, SECONDARY, Secondary};
use self::settings::up_settings;
use self::system::LocalSystem;
use crate::tools::local_certificates::LocalCertificates;
use crate::tools::sample::{self, Sample};
use crate::tools::shown_step::shown_step;

const HTTP_PORT: u16 = 8080;

#[derive(Debug, Clone, Args)]
pub struct UpOptions {
    /// The folder for all data: log, database, nodes, archive.
    #[arg(long, default_value = "clicktally-data")]
    pub data_dir: PathBuf,
    /// The number of nodes; fixed once the data folder exists.
    #[arg(long, default_value_t = 3, default_value_if("production", "true", "1"), value_parser = clap::value_parser!(u64).range(1..=7))]
    pub nodes: u64,
    /// Public HTTP port of the first node, if free; the others follow. 0: any free ports. With --production,
    /// the port that the proxy connects to.
    #[arg(long, default_value_t = HTTP_PORT)]
    pub http_port: u16,
    /// Settings for every node, as in a node's configuration file. `up` itself sets the addresses and folders of
    /// [node], [cluster.peers], [log] and [postgres].
    #[arg(long, value_name = "FILE")]
    pub settings: Option<PathBuf>,
    /// Print CLICKTALLY_URL, CLICKTALLY_KAFKA and DATABASE_URL once ready, for scripts. With --production, also the
    /// operator's key and the login of Kafka.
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
    /// For real use: one node that needs keys, a daily backup, and the periods after which old data is deleted. Every
    /// part that ends is restarted. Prints the operator's sign-in link. See docs/operating/one-machine.md.
    #[arg(long, conflicts_with_all = ["secure", "sample", "regions"])]
    pub production: bool,
    /// Where browsers reach this machine, such as https://clicks.example.com. It overrides [node] public_url.
    #[arg(long, value_name = "URL", requires = "production")]
    pub public_url: Option<String>,
    /// With --production: a folder on another disk, or s3://BUCKET/PREFIX. Default: `backups` in the data folder.
    #[arg(long, env = "CLICKTALLY_BACKUP_TO", value_name = "LOCATION", value_parser = NonEmptyStringValueParser::new())]
    pub backup_to: Option<String>,
    /// Fills a new data folder from the newest daily backup in this location, or from one of its backups, and exits. In
    /// an installation with a lost or damaged part, it replaces that part and keeps the others. The exit code is 2 if it succeeded with warnings.
    #[arg(long, value_name = "LOCATION", requires = "production", value_parser = NonEmptyStringValueParser::new())]
    pub restore_from: Option<String>,
    /// For a move to another machine or to a cluster: takes no clicks, writes a last backup that lacks nothing, and exits.
    /// The data folder does not start again.
    #[arg(long, requires = "production", conflicts_with = "restore_from")]
    pub hand_over: bool,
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
        format!(
            "  commands    export CLICKTALLY_CONFIG={}",
            std::path::absolute(options.data_dir.join("node-1.toml"))?.display()
        ),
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
    if options.backup_to.is_some() {
        tracing::warn!("no backup is taken without --production");
    }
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
    let outcome = tokio::select! {
        // Ctrl-C is caught before the first line is printed.
        biased;
        stopped = until_stopped() => Ok(stopped?),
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
