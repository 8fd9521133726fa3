//! `clicktally backup` and `clicktally restore`.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use clicktally_agent::token::TokenOptions;
use clicktally_node::backup::{self, Included, Scope};
use clicktally_node::config::Config;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::command::Decision;
use nix::unistd::{geteuid, setgid, setgroups, setuid};
use reqwest::Url;
use serde::Serialize;
use serde_json::json;

use super::billing::NEEDS_OPERATOR;
use super::result::show;
use super::{Output, say};
use crate::tools::take_backup::take_backup;

#[derive(Debug, Args)]
pub struct BackupCommand {
    /// A folder, or s3://BUCKET/PREFIX. The backup becomes a folder below it, named after the time.
    #[arg(long, value_name = "LOCATION", value_parser = NonEmptyStringValueParser::new())]
    to: String,
    /// A node's configuration file, which names PostgreSQL and the key files.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Base URL of any node; its admin port, if it has one.
    #[arg(long, env = "CLICKTALLY_URL", value_name = "URL", default_value = "http://127.0.0.1:8080")]
    url: String,
    /// Leaves out the access file, the link keys and the key that signs proofs. They are stored unencrypted otherwise.
    #[arg(long)]
    without_keys: bool,
    /// Also keeps a copy of the archive in the folder `archive` below --to. All backups there share it, and only new
    /// files are copied.
    #[arg(long)]
    with_archive: bool,
    /// Compares every file of the archive and of its copy with its checksum, and repairs either from the other.
    /// Without it, each backup does so for the new files and a tenth of the old ones.
    #[arg(long, requires = "with_archive")]
    read_all: bool,
    #[command(flatten)]
    token: TokenOptions,
}

#[derive(Debug, Args)]
pub struct RestoreCommand {
    /// One backup, as `clicktally backup` has printed it.
    #[arg(long, value_name = "LOCATION", value_parser = NonEmptyStringValueParser::new())]
    from: String,
    /// A node's configuration file, which names Kafka, PostgreSQL, the archive and the key files.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Only verifies that the backup is complete and intact, and so is the copy of the archive beside it. Needs no service,
    /// and changes nothing.
    #[arg(long)]
    check: bool,
    /// Restores PostgreSQL for nodes that keep their data folders.
    #[arg(long, conflicts_with = "check")]
    database_only: bool,
    /// Who decides this. It is recorded.
    #[arg(long, value_name = "WHO", required_unless_present = "check")]
    by: Option<String>,
    /// The reason. It is recorded.
    #[arg(long, value_name = "TEXT", required_unless_present = "check")]
    reason: Option<String>,
}

pub(super) async fn take(command: BackupCommand, output: Output) -> anyhow::Result<ExitCode> {
    let config = Config::load(command.config.as_deref())?;
    let base = Url::parse(&command.url).with_context(|| format!("'{}' is not a valid URL", command.url))?;
    let included = Included { keys: !command.without_keys, archive: command.with_archive, reads_all: command.read_all };
    let client = command.token.client()?;
    become_service_user(&config, &command.to)?;
    let taken = take_backup(&config, &command.to, included, &client, &base).await;
    if let Err(failure) = &taken {
        backup::note_failure(&config, failure).await;
    }
    let taken = taken?;
    finish(&taken, &taken.warnings, output)
}

/// If root writes into the backups of the node's user, that user could neither read nor delete what root has written.
fn become_service_user(config: &Config, to: &str) -> anyhow::Result<()> {
    let owner_of = |folder: &Path| folder.metadata().ok().map(|found| (found.uid(), found.gid()));
    let Some((uid, gid)) = backup::local(to).and_then(owner_of).filter(|_| geteuid().is_root()) else { return Ok(()) };
    if uid != 0 && owner_of(&config.node.data_dir).is_some_and(|(of_node, _)| of_node == uid) {
        let became = setgroups(&[]).and_then(|()| setgid(gid.into())).and_then(|()| setuid(uid.into()));
        became.with_context(|| format!("run this as the owner of {to}"))?;
    }
    Ok(())
}

pub(super) async fn restore(command: RestoreCommand, output: Output) -> anyhow::Result<ExitCode> {
    let RestoreCommand { from, config, check, database_only, by, reason } = command;
    if check {
        let taken_at = backup::check(&from).await?;
        backup::check_archive_copy(&from).await?;
        show(&json!({ "backup_taken_at": taken_at, "intact": true }), output)?;
        return Ok(ExitCode::SUCCESS);
    }
    let config = Config::load(config.as_deref())?;
    let scope = if database_only { Scope::Database } else { Scope::Everything };
    let (by, reason) = (by.unwrap_or_default(), reason.unwrap_or_default());
    let decision = Decision { by, reason, at_ms: SystemClock.now_ms() };
    let restored = backup::restore(&config, &from, scope, &decision).await?;
    let code = finish(&restored, &restored.warnings, output)?;
    if restored.database_loaded && config.nightly.schedule().is_some() {
        tracing::warn!(
            "the nightly run finalises the open days as soon as a node starts: if you must repeat imports or orders \
             first, start the nodes with an empty [nightly] schedule"
        );
    }
    if let (Some(name), Output::Table) = (&restored.restore, output) {
        say(&format!("Start the nodes with empty data folders, and with restore = \"{name}\" in [cluster]."));
    }
    Ok(code)
}

/// A table has the losses and warnings below it, because they are long.
fn finish(result: &impl Serialize, warnings: &[String], output: Output) -> anyhow::Result<ExitCode> {
    let mut fields = serde_json::to_value(result)?;
    if output == Output::Json {
        show(&fields, output)?;
    } else {
        fields["warnings"] = warnings.len().into();
        let lost = fields.as_object_mut().and_then(|fields| fields.remove("not_restored")).unwrap_or_default();
        show(&fields, output)?;
        for what in lost.as_array().into_iter().flatten().filter_map(|what| what.as_str()) {
            say(&format!("not restored: {what}"));
        }
        warnings.iter().for_each(|warning| say(&format!("warning: {warning}")));
    }
    Ok(if warnings.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(NEEDS_OPERATOR) })
}
