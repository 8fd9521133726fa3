//! `clicktally privacy`: erasures and opt-outs, exports and scans.

pub(super) mod access;

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, anyhow};
use clap::{Args, Subcommand};
use clicktally_agent::foreign_log::subjects_file::{Place, subjects_in};
use clicktally_api::privacy::erasures::PrivacyRequest;
use clicktally_billing_privacy::{Intake, audit};
use clicktally_database::Database;
use clicktally_database::privacy::{find_request, list_erasures};
use clicktally_node::config::Config;
use clicktally_node::rules::with_rules;
use clicktally_ports::{IntakeError, PrivacyIntake};
use clicktally_privacy::Subject;
use clicktally_privacy::request::{Request, RequestKind};
use serde_json::json;

use crate::cli::result::show;
use crate::cli::{Output, say};

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
const LISTED_MAX: u32 = 100;
/// Unmatched subjects that a warning names.
const WARNED_MAX: usize = 100;

#[derive(Debug, Subcommand)]
pub enum PrivacyCommand {
    /// Erases the personal fields of people's clicks. Counts and bills stay. It cannot be undone.
    #[command(after_help = "Example:\n  clicktally privacy erase --user-id user-42 --wait --config node.toml")]
    Erase {
        #[command(flatten)]
        people: People,
        /// Waits until a node with the role archive has removed them, and shows the receipt.
        #[arg(long, conflicts_with = "dry_run")]
        wait: bool,
        /// The timeout of --wait. The erasure continues after it.
        #[arg(long, value_name = "SECONDS", default_value_t = 3_600)]
        seconds_max: u64,
    },
    /// Stores the later clicks of people without personal fields. It cannot be undone.
    OptOut(People),
    /// Shows a request with its receipt, or lists the newest 100 erasures.
    Status {
        /// The id that `privacy erase` printed.
        id: Option<String>,
        /// A node's configuration file, which names PostgreSQL.
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Prints all that is stored about a person, as JSON or with --output csv as CSV.
    Export(access::ExportCommand),
    /// Searches every store for values, and counts where they are.
    Scan(access::ScanCommand),
}

#[derive(Debug, Args)]
pub struct People {
    /// A user id. May be repeated.
    #[arg(long, value_name = "ID", required_unless_present_any = ["ip_address", "file"])]
    user_id: Vec<String>,
    /// An IPv4 or IPv6 address. May be repeated.
    #[arg(long, value_name = "ADDRESS")]
    ip_address: Vec<String>,
    /// A CSV file with the column user_id, ip_address (or ip), or both.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Limits the user ids to this source. Without it, they match in every source.
    #[arg(long, value_name = "NAME")]
    source: Option<String>,
    /// Counts their stored records, and changes nothing.
    #[arg(long)]
    dry_run: bool,
    /// Accepts a subject that matches a large share of all clicks.
    #[arg(long)]
    force: bool,
    /// Who asks. It is recorded in the audit log.
    #[arg(long, value_name = "WHO", env = "USER", hide_env_values = true, default_value = "unknown")]
    by: String,
    /// A node's configuration file, which names Kafka, PostgreSQL and the archive.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

pub(super) async fn run(command: PrivacyCommand, output: Output) -> anyhow::Result<ExitCode> {
    match command {
        PrivacyCommand::Erase { people, wait, seconds_max } => {
            submit(RequestKind::Erasure, people, wait.then_some(seconds_max), output).await?;
        }
        PrivacyCommand::OptOut(people) => submit(RequestKind::OptOut, people, None, output).await?,
        PrivacyCommand::Status { id, config } => status(id.as_deref(), config.as_deref(), output).await?,
        PrivacyCommand::Export(command) => return access::export(command, Some(output)).await,
        PrivacyCommand::Scan(command) => return access::scan(command, output).await,
    }
    Ok(ExitCode::SUCCESS)
}

async fn submit(kind: RequestKind, people: People, wait_s: Option<u64>, output: Output) -> anyhow::Result<()> {
    let (subjects, places) = subjects_of(&people)?;
    let config = Config::load(people.config.as_deref())?;
    let database = Database::connect_to_read(&config.postgres.url).await?;
    let what = if people.dry_run { "dry run" } else { kind.as_str() };
    audit(&database, &people.by, &format!("privacy {what} of {} subjects", subjects.len())).await?;
    let intake = Intake::new(with_rules(&config, &database).await?.privacy_settings(), database.clone());
    let failed = |error| match error {
        IntakeError::Refused(reason) => anyhow!(reason),
        IntakeError::Unavailable(cause) => anyhow!(cause),
    };
    if people.dry_run {
        let count = intake.count(&subjects).await.map_err(failed)?;
        warn_of_unmatched(&count.unmatched, &places);
        return show(&count, output);
    }
    let mut request = intake.submit(kind, &subjects, people.force).await.map_err(failed)?;
    if let Some(wait_s) = wait_s {
        let id = request.id;
        let later = format!("erasure {id} is recorded and continues: see `clicktally privacy status {id}`");
        tracing::info!("erasure {id} is hidden; waiting for a node with the role archive");
        let closed = tokio::time::timeout(Duration::from_secs(wait_s), until_closed(&database, &id)).await;
        request = closed.unwrap_or_else(|_| Err(anyhow!("it is not finished after {wait_s} s"))).context(later)?;
    }
    match &request.matched {
        Some(matched) => warn_of_unmatched(&matched.unmatched, &places),
        None if request.is_open => {
            tracing::info!("the matches are not counted yet: see `clicktally privacy status {}`", request.id);
        }
        None => {}
    }
    show_request(request, output)
}

/// `places`: one for each different subject.
fn warn_of_unmatched(unmatched: &[u32], places: &[Place]) {
    if unmatched.is_empty() {
        return;
    }
    let named = unmatched.iter().filter_map(|position| places.get((*position as usize).checked_sub(1)?));
    let named: Vec<String> = named.take(WARNED_MAX).map(Place::to_string).collect();
    tracing::warn!(
        "{} of {} subjects match no stored record: {}{}; check their spelling, letter case and source",
        unmatched.len(),
        places.len(),
        named.join(", "),
        if unmatched.len() > WARNED_MAX { ", and more" } else { "" },
    );
}

async fn until_closed(database: &Database, id: &str) -> anyhow::Result<Request> {
    loop {
        if let Some(request) = find_request(database, id).await?.filter(|request| !request.is_open) {
            return Ok(request);
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

async fn status(id: Option<&str>, config: Option<&Path>, output: Output) -> anyhow::Result<()> {
    let database = Database::connect_to_read(&Config::load(config)?.postgres.url).await?;
    if let Some(id) = id {
        let found = find_request(&database, id).await?;
        return show_request(found.context("there is no such request: leave the id out for a list")?, output);
    }
    let row = |request: Request| {
        let PrivacyRequest {
            id,
            state,
            subjects,
            matched_records,
            unmatched_subjects,
            requested_at,
            last_copy_gone_on,
            ..
        } = request.into();
        json!({ "id": id, "state": state, "subjects": subjects, "requested_at": requested_at,
            "last_copy_gone_on": last_copy_gone_on, "matched_records": matched_records,
            "unmatched_subjects": unmatched_subjects })
    };
    let items: Vec<_> = list_erasures(&database, None, LISTED_MAX).await?.into_iter().map(row).collect();
    show(&json!({ "items": items }), output)
}

/// A receipt verifies only with its line breaks, so it follows the table.
fn show_request(request: Request, output: Output) -> anyhow::Result<()> {
    let mut request = PrivacyRequest::from(request);
    let receipt = request.receipt.take_if(|_| output == Output::Table);
    let mut fields = serde_json::to_value(request)?;
    if let (Output::Table, Some(fields)) = (output, fields.as_object_mut()) {
        fields.retain(|_, value| !value.is_null());
    }
    show(&fields, output)?;
    receipt.iter().for_each(|receipt| say(receipt.trim_end()));
    Ok(())
}

/// The different subjects, each with the place of its first mention. User ids come first, as over HTTP.
fn subjects_of(people: &People) -> anyhow::Result<(Vec<Subject>, Vec<Place>)> {
    let users = (1..).zip(&people.user_id).map(|(number, id)| (Subject::user(id), Place::Option("--user-id", number)));
    let addresses = (1..).zip(&people.ip_address);
    let addresses = addresses.map(|(number, text)| (Subject::address(text), Place::Option("--ip-address", number)));
    let mut named = Vec::new();
    for (subject, place) in users.chain(addresses) {
        named.push((subject.map_err(|reason| anyhow!("{place}: {reason}"))?, place));
    }
    if let Some(file) = &people.file {
        named.extend(subjects_in(file).with_context(|| file.display().to_string())?);
    }
    let mut seen = HashSet::new();
    named.retain(|(subject, _)| seen.insert(subject.clone()));
    named.sort_by_key(|(subject, _)| subject.field() != "user_id");
    let (mut subjects, places): (Vec<Subject>, Vec<Place>) = named.into_iter().unzip();
    Subject::limit(&mut subjects, people.source.as_deref()).map_err(anyhow::Error::msg)?;
    Ok((subjects, places))
}
