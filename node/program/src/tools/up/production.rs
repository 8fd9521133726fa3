//! `up --production`: the installation on one machine (docs/operating/one-machine.md).
//!
//! *Promises*: only the public port is open, and callers need keys. A folder runs once at a time, never after it has been
//! handed over, and never with half of a restore. *On restart* it makes the callers' keys that are missing or revoked, but
//! no other part.

use std::fs::{File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use clicktally_api::access::sign_in_link::{Holder, VALID_FOR_S, make_link};
use clicktally_database::Database;
use clicktally_node::backup::{self, Series, archive_copy_in};
use clicktally_node::config::Config;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_runtime::stop_signal::until_stopped;
use clicktally_runtime::whole_file;
use nix::unistd::geteuid;
use reqwest::Url;
use tokio::sync::watch;

use super::UpOptions;
use super::backups::{self, Backups};
use super::keys::{AD_SERVER_FILE, OPERATOR_FILE, provide_keys};
use super::layout::{LAYOUT_FILE, Layout};
use super::parts::{Fault, Parts};
use super::public_port::{listen_address, public_url_of};
use super::reserve::Reserve;
use super::settings::{chosen_for_production, production_settings};
use super::supervision::keep_running;
use super::system::{LocalSystem, NODE_STOP_DEADLINE, listen_url};
use crate::tools::key_files::use_key_files;

/// While one of these files is in the folder, it does not serve.
pub(super) const HANDED_OVER_FILE: &str = "handed-over";
pub(super) const RESTORING_FILE: &str = "restoring";
const LOG_KEPT_DAYS: u16 = 7;
const LOOK_EVERY: Duration = Duration::from_secs(2);
const LOOKS_PER_STAMP: u32 = 30;
const LOST_LOOKS: u32 = 3;
/// How often the faults of parts are looked at and logged again during an outage.
const FAULTS_EVERY: Duration = Duration::from_secs(60);
const DATABASE_LOOK: Duration = Duration::from_secs(1);

pub(super) struct Installation {
    options: UpOptions,
    pub(super) folder: PathBuf,
    /// Without the node's addresses and folders.
    settings: Config,
    public_url: Url,
    backup_to: String,
    reserve: Reserve,
    _lock: File,
}

/// Returns whether a restore has warnings.
pub(crate) async fn run(options: UpOptions, tell: impl Fn(&str)) -> anyhow::Result<bool> {
    let installation = Installation::open(options)?;
    installation.until_orphans_have_ended().await?;
    let work = async {
        match &installation.options.restore_from {
            Some(from) => installation.restore(from, &tell).await,
            None if installation.options.hand_over => installation.hand_over(&tell).await.map(|()| false),
            None => installation.serve(&tell).await.map(|()| false),
        }
    };
    tokio::select! {
        biased;
        () = installation.reserve.keep() => Ok(false),
        ended = work => ended.map_err(|error| installation.with_remedy(error)),
    }
}

/// Returns once a folder is lost at several looks in a row, because a network disk may fail for a moment.
/// PostgreSQL and Kafka would go on writing into its deleted files, and acknowledge that.
async fn stamp_until_a_loss(parts: &Parts) {
    let mut lost_looks = 0;
    loop {
        parts.faults().iter().for_each(|fault| tracing::error!("{fault}"));
        if let Err(error) = parts.stamp() {
            tracing::warn!(%error, "the parts of the installation are not marked, so an older copy of one may go unnoticed");
        }
        for _ in 0..LOOKS_PER_STAMP {
            tokio::time::sleep(LOOK_EVERY).await;
            lost_looks = if parts.has_lost_a_folder() { lost_looks + 1 } else { 0 };
            if lost_looks == LOST_LOOKS {
                return;
            }
        }
    }
}

/// The lock ends with this process, however that ends.
fn lock(folder: &Path) -> anyhow::Result<File> {
    let lock = File::open(folder).with_context(|| format!("opening {}", folder.display()))?;
    let in_use = || format!("{} is in use by another `clicktally up`: stop that first", folder.display());
    lock.try_lock().ok().with_context(in_use)?;
    Ok(lock)
}

impl Installation {
    fn open(options: UpOptions) -> anyhow::Result<Installation> {
        ensure!(options.nodes == 1, "--production runs one node: more on one machine would not outlive it");
        // A mistake leaves no folder behind.
        let chosen = chosen_for_production(options.settings.as_deref())?;
        let public_url = public_url_of(options.public_url.as_ref().unwrap_or(&chosen.node.public_url))?;
        let has_certificate = !chosen.node.tls_certificate.is_empty();
        ensure!(
            !has_certificate || public_url.scheme() == "https",
            "with a certificate, the public address needs https"
        );
        ensure!(
            chosen.admin.listen.is_empty(),
            "remove [admin] from the settings: one machine has only the public port"
        );

        let folder = &options.data_dir;
        std::fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
        let folder = folder.canonicalize()?;
        let lock = lock(&folder)?;
        let is_own = |found: std::fs::Metadata| found.uid() == geteuid().as_raw();
        ensure!(
            !geteuid().is_root() || folder.join("node-1.toml").metadata().map_or(true, is_own),
            "{} belongs to another user, who could not change what root writes: run this as that user",
            folder.display()
        );
        let mut settings = production_settings(&folder, options.settings.as_deref())?;
        // It holds keys, passwords and personal data.
        std::fs::set_permissions(&folder, Permissions::from_mode(0o700))
            .with_context(|| format!("making {} private: run this as its owner", folder.display()))?;
        settings.node.public_url = public_url.origin().ascii_serialization();
        if !has_certificate {
            settings.capture.trusted_proxies = settings.capture.trusted_proxies.max(1);
        }
        use_key_files(&folder, &mut settings);
        let backup_to = options.backup_to.clone().unwrap_or_else(|| folder.join("backups").display().to_string());
        if backup::local(&settings.archive.location).is_some() {
            let absolute = backup::local(&backup_to).map(std::path::absolute).transpose()?;
            settings.archive.backups = absolute.map_or(backup_to.clone(), |path| path.display().to_string());
        }
        if settings.log.kept_days == 0 {
            settings.log.kept_days = LOG_KEPT_DAYS;
        }
        settings.check()?;
        let reserve = Reserve::new(&folder, settings.capture.disk_free_mib_min);
        reserve.adjust().context("keeping a reserve for a full disk")?;
        Ok(Installation { options, folder, settings, public_url, backup_to, reserve, _lock: lock })
    }

    /// The public port is not among the folder's own ports, because it may change.
    pub(super) fn own_options(&self) -> UpOptions {
        UpOptions { http_port: 0, ..self.options.clone() }
    }

    pub(super) fn has(&self, file: &str) -> bool {
        self.folder.join(file).exists()
    }

    /// The parts of an `up` that was killed stop by themselves, which takes a moment.
    async fn until_orphans_have_ended(&self) -> anyhow::Result<()> {
        if self.has(LAYOUT_FILE) {
            let layout = Layout::of(&self.folder, &self.own_options())?;
            for _ in 0..NODE_STOP_DEADLINE.as_secs() {
                if layout.check_free(&self.folder).is_ok() {
                    break;
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
        Ok(())
    }

    fn require_no_restore(&self) -> anyhow::Result<()> {
        ensure!(
            !self.has(RESTORING_FILE),
            "a restore into this folder has not finished: repeat it with --restore-from"
        );
        Ok(())
    }

    pub(super) async fn operator_key(&self) -> anyhow::Result<String> {
        provide_keys(&self.folder, self.public_url.host_str().unwrap_or_default()).await
    }

    /// The node on a port that no sender knows. It starts no nightly run, which would be cut off.
    pub(super) fn closed_node(&self, system: &LocalSystem) -> Config {
        let mut config = system.config_of(0, self.settings.clone());
        (config.node.tls_certificate, config.node.tls_key, config.nightly.schedule) = Default::default();
        config
    }

    async fn serve(&self, tell: &impl Fn(&str)) -> anyhow::Result<()> {
        self.require_no_restore()?;
        ensure!(
            !self.has(HANDED_OVER_FILE),
            "this installation has been handed over, and would bill beside its successor. If no successor has taken \
             a click, stop it, and delete {}",
            self.folder.join(HANDED_OVER_FILE).display()
        );
        let is_made = Parts::are_made(&self.folder);
        if !is_made && !self.has(LAYOUT_FILE) {
            self.require_new_backup_location().await?;
        }
        let mut system = LocalSystem::prepare(&self.own_options())?;
        let mut config = system.config_of(0, self.settings.clone());
        if let Some(listen) = listen_address(&self.settings, &self.public_url, self.options.http_port) {
            config.node.http_listen = listen;
        }
        if let (Some(host), false) = (self.public_url.host_str(), config.node.tls_certificate.is_empty()) {
            config.node.http_advertise = format!("{host}:{}", self.public_url.port_or_known_default().unwrap_or(443));
        }
        let parts = Parts::of(&self.folder, &config);
        let served = async {
            system.prepare_nodes(std::slice::from_ref(&config))?;
            let operator_key = match is_made {
                true => self.until_keys_work(&mut system, &parts).await?,
                false => self.operator_key().await.with_context(|| self.key_outage())?,
            };
            if !is_made {
                // No tracker exists yet, so a mistake in the installation ends the command.
                system.start_services(true).await?;
            }
            // A node that has a spool starts without Kafka.
            std::fs::create_dir_all(config.spool_folder())?;
            loop {
                self.until_a_loss(&mut system, &parts, &config, &operator_key, tell).await?;
                // First, because the services may take a minute to stop.
                let outage = self.outage(&parts.faults()).unwrap_or_else(|| "a part was missing".to_owned());
                system.nodes[0].start_for_trackers(&outage).await?;
                tracing::error!("Kafka and PostgreSQL are stopped, because {outage}");
                system.stop_services().await?;
                self.until_whole(&mut system, &parts).await?;
            }
        };
        let outcome = tokio::select! {
            biased;
            stopped = until_stopped() => stopped.map_err(anyhow::Error::from),
            ended = served => ended,
        };
        system.stop().await?;
        outcome.and(parts.stamp().context("marking the parts of the installation"))
    }

    /// Keeps all parts running, and takes the backups.
    async fn until_a_loss(
        &self,
        system: &mut LocalSystem,
        parts: &Parts,
        config: &Config,
        operator_key: &str,
        tell: &impl Fn(&str),
    ) -> anyhow::Result<()> {
        let (has_started, way_back) = (watch::Sender::new(false), self.way_back());
        let backups = Backups::new(config, &self.backup_to, &listen_url(config), operator_key)?;
        let work = async {
            has_started.subscribe().wait_for(|has_started| *has_started).await?;
            let told = self.tell_when_ready(config, operator_key, tell);
            let backed_up =
                async { tokio::join!(told, backups.take_daily(&self.folder), backups.follow_lasting_files()) };
            tokio::select! {
                () = stamp_until_a_loss(parts) => Ok(()),
                _ = backed_up => Ok(()),
            }
        };
        tokio::select! {
            failed = keep_running(system, &self.folder, &way_back, &has_started) => failed,
            lost = work => lost,
        }
    }

    fn with_remedy(&self, error: anyhow::Error) -> anyhow::Error {
        let is_denied = |cause: &std::io::Error| cause.kind() == std::io::ErrorKind::PermissionDenied;
        if error.chain().filter_map(|cause| cause.downcast_ref()).any(is_denied) {
            return anyhow::anyhow!("{error:#}\nIf it belongs to another user, give it back with `chown -R`");
        }
        error
    }

    fn way_back(&self) -> String {
        format!("To restore, stop `up`, and run it once with --restore-from {}", self.backup_to)
    }

    /// While a part is missing or is another, only trackers work, because a start would make that part anew.
    async fn until_whole(&self, system: &mut LocalSystem, parts: &Parts) -> anyhow::Result<()> {
        while let Some(outage) = self.outage(&parts.faults()) {
            serve_trackers(system, &outage).await?;
        }
        Ok(())
    }

    /// As `until_whole`, and also while a key file cannot be read. Returns the operator's key.
    async fn until_keys_work(&self, system: &mut LocalSystem, parts: &Parts) -> anyhow::Result<String> {
        loop {
            self.until_whole(system, parts).await?;
            match self.operator_key().await {
                Ok(key) => return Ok(key),
                // The cause may quote the file, so `/readyz` does not get it.
                Err(error) => tracing::error!("{:#}", self.with_remedy(error)),
            }
            serve_trackers(system, &self.key_outage()).await?;
        }
    }

    fn key_outage(&self) -> String {
        format!("a key file is unusable. If it is damaged, correct it, or move it away. {}", self.way_back())
    }

    fn outage(&self, faults: &[Fault]) -> Option<String> {
        let way_back = faults.iter().any(Fault::is_loss).then(|| self.way_back());
        let sentences = Vec::from_iter(faults.iter().map(Fault::to_string).chain(way_back));
        (!faults.is_empty()).then(|| sentences.join(". "))
    }

    /// The link to sign in needs PostgreSQL, whose supervision reports why it does not answer.
    async fn tell_when_ready(&self, config: &Config, operator_key: &str, tell: &impl Fn(&str)) {
        loop {
            match self.ready_lines(config, operator_key).await {
                Ok(lines) => return lines.iter().for_each(|line| tell(line)),
                Err(_) => tokio::time::sleep(DATABASE_LOOK).await,
            }
        }
    }

    /// After a lost disk, the same settings would otherwise begin an empty installation beside the backups.
    async fn require_new_backup_location(&self) -> anyhow::Result<()> {
        let to = &self.backup_to;
        let newest = Series::read(to).await.context("--backup-to")?.newest(SystemClock.now_ms());
        ensure!(
            newest.is_none(),
            "{to} has the backups of another data folder: restore them with --restore-from, or choose another --backup-to"
        );
        Ok(())
    }

    /// Scripts wait for `DATABASE_URL`, so that is last.
    async fn ready_lines(&self, config: &Config, operator_key: &str) -> anyhow::Result<Vec<String>> {
        let (public_url, listen) = (&config.node.public_url, &config.node.http_listen);
        let database = Database::connect(&config.postgres.url).await?;
        let link = make_link(&database, public_url, Holder::Key(operator_key), VALID_FOR_S).await?.url;
        self.warnings().for_each(|warning| tracing::warn!("{warning}"));
        let has_certificate = !config.node.tls_certificate.is_empty();
        if self.options.print_env {
            return Ok(vec![
                format!("CLICKTALLY_URL={}", if has_certificate { public_url.clone() } else { listen_url(config) }),
                format!("CLICKTALLY_TOKEN={operator_key}"),
                format!("CLICKTALLY_SIGN_IN_URL={link}"),
                format!("CLICKTALLY_KAFKA={}", config.log.brokers),
                format!("CLICKTALLY_KAFKA_USER={}", config.log.user),
                format!("CLICKTALLY_KAFKA_PASSWORD={}", config.log.password),
                format!("DATABASE_URL={}", config.postgres.url),
            ]);
        }
        let file = |name: &str| self.folder.join(name).display().to_string();
        Ok(vec![
            format!("clicktally is up at {public_url}"),
            format!("  listens on      {listen}{}", if has_certificate { "" } else { ", for your proxy" }),
            format!("  operator's key  {}", file(OPERATOR_FILE)),
            format!("  ad servers' key {}", file(AD_SERVER_FILE)),
            format!("  --config        {}", file("node-1.toml")),
            format!("  node's log      {}", file("node-1.log")),
            format!("  daily backups   {}", self.backup_to),
            format!(
                "Sign in within {} minutes by this link, or at any time with the operator's key:",
                VALID_FOR_S / 60
            ),
            format!("  {link}"),
        ])
    }

    fn warnings(&self) -> impl Iterator<Item = &'static str> {
        let invoices = &self.settings.invoices;
        let lacks_seller = invoices.seller_name.is_empty() || invoices.seller_country.is_empty();
        let warnings = [
            (self.options.backup_to.is_none(), "the backups would be lost with this disk: give --backup-to"),
            (lacks_seller, "no invoice is issued until --settings has [invoices] seller_name and seller_country"),
            (self.public_url.scheme() == "http", "without https, keys and sign-in links travel in clear text"),
        ];
        warnings.into_iter().filter_map(|(applies, warning)| applies.then_some(warning))
    }

    async fn hand_over(&self, tell: &impl Fn(&str)) -> anyhow::Result<()> {
        self.require_no_restore()?;
        let marker = self.folder.join(HANDED_OVER_FILE);
        if marker.exists() {
            // The successor may be using the archive by now, so nothing is started or copied again.
            std::fs::read_to_string(marker)?.lines().for_each(tell);
            return Ok(());
        }
        ensure!(self.has(LAYOUT_FILE), "{} holds no installation: correct --data-dir", self.folder.display());
        let mut system = LocalSystem::prepare(&self.own_options())?;
        let config = self.closed_node(&system);
        if let Some(outage) = self.outage(&Parts::of(&self.folder, &config).faults()) {
            anyhow::bail!("{outage}");
        }
        let operator_key = self.operator_key().await?;
        let taken = async {
            system.start_services(true).await?;
            system.start_nodes(std::slice::from_ref(&config)).await?;
            Backups::new(&config, &self.backup_to, &listen_url(&config), &operator_key)?.take_last().await
        };
        let taken = taken.await;
        system.stop().await?;
        let backup = taken?.backup;
        let is_copied = backups::is_on_this_machine(&config);
        let archive = if is_copied { archive_copy_in(&self.backup_to) } else { config.archive.location };
        let receipt = format!("It is handed over, and does not start again.\nbackup   {backup}\narchive  {archive}");
        whole_file::replace(&marker, receipt.as_bytes(), whole_file::PUBLIC)?;
        receipt.lines().for_each(tell);
        Ok(())
    }
}

/// Keeps the node for trackers running until it is time to look at the `outage` again.
async fn serve_trackers(system: &mut LocalSystem, outage: &str) -> anyhow::Result<()> {
    let node = &mut system.nodes[0];
    if !node.is_running() {
        node.start_for_trackers(outage).await.map_err(|_| anyhow::anyhow!("{outage}"))?;
    }
    tracing::error!("only trackers work, because {outage}");
    let _ = tokio::time::timeout(FAULTS_EVERY, node.exited()).await;
    Ok(())
}
