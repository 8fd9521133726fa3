//! Checks a configuration against the services that it names, before a node depends on them.
//!
//! It creates no topic, table or folder. Its only write is an empty file in the archive, which it deletes again.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clicktally_archive::ArchiveStore;
use clicktally_archive::work::WORK_BYTES_PER_CLICK;
use clicktally_billing::deferral::Deferral;
use clicktally_billing_privacy::log_lifetime;
use clicktally_database::audit::horizon::horizon;
use clicktally_database::audit::last_backup::last_backup;
use clicktally_database::audit::node_rules::node_rules;
use clicktally_database::billing::{ArchivedStream, files_for_day};
use clicktally_database::{Database, Day};
use clicktally_fraud::settings::Mode;
use clicktally_kafka::{TopicAdmin, topic_id};
use clicktally_proto::click_log::RAW_CLICKS;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner};
use clicktally_raft_store::peers::introduction::{Services, introduce, require_supported};
use clicktally_raft_store::peers::transport::{PeerCall, PeerTarget, PeerTransport, TransportError};
use clicktally_stream::cluster::own_services::Verdict;
use futures::future::{LocalBoxFuture, join_all};
use serde::Serialize;

use crate::config::{Config, InstallationRules, Role};
use crate::fraud_lists::{self, Coverage};
use crate::interface::{AccessPaths, AccessWatch, CertificateWatch, IssuerKeys, LinkKeysWatch, PeerInterface};
use crate::jobs::clock::horizon_fault;
use crate::jobs::cluster_file;
use crate::own_services::{ask_members, judge_database, judge_owner, judge_topic, lost_books};
use crate::secondary;

/// For each service. Their clients would retry for minutes.
const CHECK_DEADLINE: Duration = Duration::from_secs(30);
const PEER_DEADLINE: Duration = Duration::from_secs(5);

#[derive(Debug, Serialize)]
pub struct Fault {
    /// `files`, `access`, `kafka`, `postgres`, `archive`, `peers`, `executors`, `region` or `rules`.
    pub check: &'static str,
    /// What is wrong, and its remedy.
    pub fault: String,
}

type Found = anyhow::Result<Vec<String>>;

/// The files that cannot be opened. The checks that need one of them are left out, so that it is named once.
struct MissingFiles {
    /// By path: the settings that name it, and the cause.
    files: BTreeMap<String, (Vec<String>, io::Error)>,
}

impl MissingFiles {
    fn of(config: &Config) -> MissingFiles {
        let mut files = BTreeMap::new();
        for (setting, path) in config.named_files().into_iter().filter(|(setting, _)| config.reads_file(setting)) {
            let cause = match File::open(&path).and_then(|file| file.metadata()) {
                // Docker mounts an empty folder in the place of a missing file.
                Ok(found) if found.is_dir() && !setting.ends_with("_folder") => {
                    io::Error::from(ErrorKind::IsADirectory)
                }
                Ok(_) => continue,
                Err(error) => error,
            };
            let (settings, _) = files.entry(path).or_insert((Vec::new(), cause));
            settings.push(setting);
        }
        MissingFiles { files }
    }

    /// Whether the file of a setting that begins with `prefix` is missing.
    fn affect(&self, prefix: &str) -> bool {
        self.files.values().flat_map(|(settings, _)| settings).any(|setting| setting.starts_with(prefix))
    }

    fn faults(&self) -> Vec<Fault> {
        let faults = self.files.iter().map(|(path, (settings, cause))| {
            let remedy = match cause.kind() {
                ErrorKind::PermissionDenied => "let the node's user read it",
                _ => "create it, or correct the setting",
            };
            let fault = format!("{}: cannot read {path}: {cause}; {remedy}", settings.join(", "));
            Fault { check: check_of(&settings[0]), fault }
        });
        faults.collect()
    }
}

/// The check that needs the file of this setting.
fn check_of(setting: &str) -> &'static str {
    match setting.split('.').next() {
        Some("access") => "access",
        Some("log") => "kafka",
        Some("postgres") => "postgres",
        Some("cluster") => "peers",
        Some("region") => "region",
        _ => "files",
    }
}

/// Returns the faults, and what each list of `[fraud]` covers.
///
/// The future is boxed, so that the command line does not compile the checks again.
pub fn examine(config: &Config) -> LocalBoxFuture<'_, (Vec<Fault>, Vec<Coverage>)> {
    Box::pin(async move {
        let missing = &MissingFiles::of(config);
        let members = &if missing.affect("cluster.") { Vec::new() } else { members(config).await.unwrap_or_default() };
        let storage = async {
            let mut database = None;
            let mut faults =
                run("postgres", unless(missing.affect("postgres."), postgres(config, members, &mut database))).await;
            let usable = database.filter(|_| faults.is_empty());
            faults.extend(run("archive", archive(config, usable.as_ref())).await);
            faults.extend(run("archive", upkeep(config, usable.as_ref())).await);
            faults
        };
        let found = tokio::join!(
            run("files", async { Ok(files(config, missing)) }),
            run("access", access(config, missing)),
            run("kafka", unless(missing.affect("log."), kafka(config, members))),
            storage,
            run("peers", unless(missing.affect("cluster."), peers(config))),
            run("executors", unless(missing.affect("cluster."), crate::dead_executors::faults(config))),
            run(
                "region",
                unless(missing.affect("region.") || missing.affect("capture.link_keys"), secondary::faults(config))
            ),
        );
        let (covered, refused) = lists(config, missing);
        let found = <[Vec<Fault>; 7]>::from(found).into_iter().flatten();
        (missing.faults().into_iter().chain(found).chain(refused).collect(), covered)
    })
}

/// What each list of `[fraud]` covers, and a fault for each that a node refuses. It blocks, and a large list takes longer
/// than the deadline of the other checks.
fn lists(config: &Config, missing: &MissingFiles) -> (Vec<Coverage>, Vec<Fault>) {
    let (mut covered, mut faults) = (Vec::new(), Vec::new());
    for (path, file) in config.fraud.list_files().zip(fraud_lists::coverage(&config.fraud)) {
        match file {
            Ok(coverage) => covered.push(coverage),
            // A node reads no list in this mode.
            Err(_) if config.fraud.mode() == Mode::Off => {}
            // `examine` names it.
            Err(_) if missing.files.contains_key(path) => {}
            Err(error) => faults.push(Fault { check: "files", fault: format!("{error:#}") }),
        }
    }
    (covered, faults)
}

async fn run(check: &'static str, work: impl Future<Output = Found>) -> Vec<Fault> {
    let late = || format!("no answer within {} s: check the address and the firewall", CHECK_DEADLINE.as_secs());
    let faults = match tokio::time::timeout(CHECK_DEADLINE, work).await {
        Ok(found) => found.unwrap_or_else(|error| vec![format!("{error:#}")]),
        Err(_) => vec![late()],
    };
    faults.into_iter().map(|fault| Fault { check, fault }).collect()
}

async fn unless(lacks_file: bool, work: impl Future<Output = Found>) -> Found {
    if lacks_file { Ok(Vec::new()) } else { work.await }
}

fn files(config: &Config, missing: &MissingFiles) -> Vec<String> {
    let Config { node, admin, capture, .. } = config;
    let mut opened = vec![
        ("node.", CertificateWatch::open(&node.tls_certificate, &node.tls_key).map(drop).context("[node]")),
        ("capture.link_keys", LinkKeysWatch::open(&capture.link_keys, 0).map(drop)),
        ("capture.places_file", config.enrichment().map(drop)),
        ("invoices.seller", config.invoices.rules().check_codes().map_err(Into::into)),
    ];
    if !admin.listen.is_empty() {
        let certificates = CertificateWatch::mutual(&admin.tls_certificate, &admin.tls_key, &admin.tls_ca);
        opened.push(("admin.", certificates.map(drop).context("[admin]")));
    }
    let refused = opened.into_iter().filter(|(prefix, _)| !missing.affect(prefix)).filter_map(|(_, read)| read.err());
    refused.map(|error| format!("{error:#}")).collect()
}

async fn access(config: &Config, missing: &MissingFiles) -> Found {
    if config.access.file.is_empty() || missing.affect("access.") {
        return Ok(Vec::new());
    }
    // The copies of key sets must not go into the node's folder, which may belong to another user.
    let copies = tempfile::tempdir()?;
    let paths = AccessPaths { file: config.access.file.clone().into(), copies: copies.path().to_owned() };
    let mut faults = IssuerKeys::faults(paths.clone(), Arc::new(SystemClock)).await?;
    faults.extend(AccessWatch::open(paths, Arc::new(SystemClock)).err().map(|error| format!("{error:#}")));
    Ok(faults)
}

/// What the running members know of the cluster's services.
async fn members(config: &Config) -> anyhow::Result<Vec<Services>> {
    Ok(ask_members(transport(config)?.as_ref(), &Vec::from_iter(config.founders()?.into_values())).await)
}

fn transport(config: &Config) -> anyhow::Result<Arc<dyn PeerTransport>> {
    let runtime = tokio::runtime::Handle::current();
    Ok(PeerInterface::open(&config.cluster.name, config.cluster.certificates()?, runtime)?.transport())
}

fn fault_of(verdict: Option<Verdict>) -> Option<String> {
    verdict?.fault().cloned()
}

async fn kafka(config: &Config, members: &[Services]) -> Found {
    let admin = TopicAdmin::new(config.log.connection(), Partitioner::new(config.cluster.groups), config.log.copies());
    let mut faults =
        admin.examine().await.map_err(|error| anyhow::anyhow!("{error}; see [log] in the configuration"))?;
    // Before the first start there are no topics, and new ones are within every bound.
    let settings = admin.settings().await;
    if let Ok(settings) = &settings {
        faults.extend(log_lifetime::faults(settings, config.privacy.log_days_max, &config.log.connection()));
    }
    if let Some(counted) = members.iter().find_map(|member| member.log) {
        let verdict = match topic_id(&config.log.connection(), RAW_CLICKS).await {
            // The brokers have just answered, so two errors mean that they lack the topic.
            Err(_) if settings.is_err() => Some(judge_topic(config, counted, None)),
            found => found?.map(|found| judge_topic(config, counted, Some(found))),
        };
        faults.extend(fault_of(verdict));
    }
    Ok(faults)
}

async fn postgres(config: &Config, members: &[Services], connected: &mut Option<Database>) -> Found {
    let database = connected.insert(Database::connect(&config.postgres.url).await?);
    let mut faults = database.examine().await?;
    if faults.is_empty() {
        faults.extend(lost_books(config, database).await?);
    }
    let mut foreign = None;
    let of_folder = || cluster_file::read(&config.node.data_dir).ok().flatten();
    if let Some(cluster) = members.iter().find_map(|member| member.cluster).or_else(of_folder) {
        foreign = fault_of(judge_owner(database, cluster).await);
    }
    faults.extend(foreign.or(fault_of(judge_database(database, members).await)));
    Ok(faults)
}

/// A database that is not migrated yet has had no backup, and has no horizon.
async fn upkeep(config: &Config, database: Option<&Database>) -> Found {
    let Some(database) = database else { return Ok(Vec::new()) };
    let Some(last) = last_backup(database).await? else { return Ok(Vec::new()) };
    let clock = horizon_fault(horizon(database).await?, SystemClock.now_ms());
    Ok(last.fault(config.archive.backup_age_max_hours).into_iter().chain(clock).collect())
}

async fn archive(config: &Config, database: Option<&Database>) -> Found {
    let mut faults = Vec::new();
    if config.archive.location.is_empty() && (config.cluster.peers.len() > 1 || config.cluster.joins) {
        let fault = "[archive] location is not set, so each node would use a folder of its own: set it to the same \
                     bucket or shared folder on every node";
        faults.push(fault.to_owned());
    }
    let examined = ArchiveStore::examine(&config.archive_location(), database).await;
    match (examined, database) {
        (Err(error), _) => faults.push(error.to_string()),
        (Ok(_), Some(database)) => faults.extend(lack_of_room(config, database).await),
        (Ok(_), None) => {}
    }
    Ok(faults)
}

/// Whether the archive's folder has room for a nightly run over as many clicks as yesterday's. Before the first start
/// there are none.
async fn lack_of_room(config: &Config, database: &Database) -> Option<String> {
    let files = files_for_day(database, Day::of(SystemClock.now_ms() - DAY_MS)?, 0).await.ok()?;
    let clicks = files.iter().filter(|file| file.stream == ArchivedStream::Clicks).map(|file| file.rows).sum::<u64>();
    let store = (clicks > 0).then(|| ArchiveStore::open(&config.archive_location()))?.ok()?;
    store.require_room(clicks * WORK_BYTES_PER_CLICK).err().map(|error| error.to_string())
}

/// Before this node's first start, the others need not run yet.
async fn peers(config: &Config) -> Found {
    let transport = transport(config)?;
    // A node without a replica cannot start before the others.
    let has_run = config.raft_folder().exists() || !config.cluster.holds_replicas;
    let ask = async |(node, address): (u64, String)| {
        if let Err(error) = tokio::net::lookup_host(&address).await {
            return Some(format!("node {node}: {address} cannot be resolved: {error}; correct [cluster] peers"));
        }
        // A peer with fewer groups refuses this.
        let target = PeerTarget { node, address, group: GroupId(config.cluster.groups - 1) };
        let failure = match config.cluster.auto_join {
            // A founder may have returned under another id.
            true => introduce(transport.as_ref(), &target.address, target.group).await.err(),
            false => transport.call(&target, PeerCall::CommandLevel, Default::default(), PEER_DEADLINE).await.err(),
        };
        match failure? {
            TransportError::Unreachable(_, reason) if !has_run && reason.contains("refused") => None,
            error => Some(format!("node {node}: {error}; start it, or compare [cluster] on both nodes")),
        }
    };
    let others = config.founders()?.into_iter().filter(|(node, address)| match config.cluster.auto_join {
        true => *address != config.node.peer_advertise,
        false => *node != config.node.id,
    });
    let others = BTreeMap::from_iter(others);
    let older = require_supported(transport.as_ref(), others.clone()).await.err().map(|older| older.to_string());
    Ok(join_all(others.into_iter().map(ask)).await.into_iter().flatten().chain(older).collect())
}

/// What the status page shows about the rules of the installation, as faults and as advice. Members that bill nothing
/// are a fault, unless the restart that follows `doctor` is a step of the remedy. There is none before the first start.
#[clicktally_proto::boxed]
pub async fn findings(config: &Config) -> (Vec<Fault>, Vec<String>) {
    let found = async {
        let database = Database::connect_to_read(&config.postgres.url).await?;
        let rules = InstallationRules(node_rules(&database).await?);
        crate::rules::findings(&rules, config, &database).await.map(|findings| (rules, findings))
    };
    let Ok(Ok((rules, mut advice))) = tokio::time::timeout(PEER_DEADLINE, found).await else {
        return (Vec::new(), Vec::new());
    };
    // A command's file has the default id too, but no replica. With `auto_join`, the file does not name the id.
    let mut own = rules.0.keys().filter(|member| config.cluster.auto_join || **member == config.node.id);
    let is_step = config.raft_folder().exists() && own.any(|member| rules.is_step_to_agreement(*member, config));
    let faults = if is_step { Vec::new() } else { rules.disagreements() };
    advice.retain(|finding| !faults.contains(finding));
    (faults.into_iter().map(|fault| Fault { check: "rules", fault }).collect(), advice)
}

/// The periods without which a store grows for ever, and settings that have no effect. These are no faults.
pub fn advice(config: &Config) -> Vec<String> {
    let Config { reports, privacy, .. } = Config::production();
    let mut advice = Vec::new();
    let mut propose = |kept: &str, section: &str, key: &str, days: u32| {
        advice.push(format!("{kept}: set [{section}] {key} = {days}, which deletes older data for good"));
    };
    if config.reports.details_kept_days == 0 {
        let days = reports.details_kept_days.into();
        propose("PostgreSQL keeps the details of every day", "reports", "details_kept_days", days);
    }
    if config.personal_days().is_none() {
        propose("the archive keeps all personal fields", "privacy", "personal_days", privacy.personal_days);
    }
    if config.privacy.archive_days == 0 {
        propose("the archive keeps every click", "privacy", "archive_days", privacy.archive_days);
    }
    if config.nightly.defers_late_clicks
        && !Deferral::new(config.reports.minutes_kept_days, config.personal_days(), None).is_possible()
    {
        let text = "[nightly] defers_late_clicks has no effect, because days would expire while they wait: set \
                    [reports] minutes_kept_days to at least 10, and [privacy] personal_days and archive_days to at least 40";
        advice.push(text.to_owned());
    }
    advice.extend(config.invoices.payment_warning());
    if config.node.roles == [Role::Capture] && config.cluster.joins {
        let text = "this node only captures, but holds every replica: set [cluster] holds_replicas = false, and \
                    auto_join in place of joins, after `clicktally cluster remove`";
        advice.push(text.to_owned());
    }
    advice
}
