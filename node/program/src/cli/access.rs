//! `clicktally access`: the keys of the access file, and who reads reports in PostgreSQL.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use clicktally_api::access::access_file::{AccessFile, KeyRecord};
use clicktally_api::access::api_key::{NewKey, is_key};
use clicktally_api::access::principal::Principal;
use clicktally_api::access::role::Grant;
use clicktally_database::Database;
use clicktally_database::catalog::{grant_reports, revoke_reports};
use clicktally_node::config::Config;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::text::time::format_time;
use clicktally_runtime::whole_file;
use serde::Serialize;
use toml_edit::{Array, ArrayOfTables, DocumentMut, Item, Table, value};

use super::result::show;
use super::{Output, say};

#[derive(Debug, Args)]
pub struct AccessCommand {
    /// The access file, as `[access] file` of the nodes names it.
    #[arg(long, global = true, env = "CLICKTALLY_ACCESS__FILE", value_name = "FILE", default_value = "access.toml")]
    file: PathBuf,
    #[command(subcommand)]
    action: AccessAction,
}

#[derive(Debug, Subcommand)]
enum AccessAction {
    /// Creates a key and prints it once. The access file stores only its hash.
    #[command(after_help = "Example:\n  clicktally access create ad-servers --role ad_server --file access.toml")]
    Create {
        /// The name of the key's holder.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// advertiser reads its own campaigns, counts and invoices; ad_server sends clicks and asks about budgets;
        /// finance reads everything and reports invalid clicks; operator may do everything; dsp reads the recent clicks of its
        /// advertisers.
        #[arg(long, value_parser = Grant::ROLES)]
        role: String,
        /// The advertiser that the key belongs to, with --role advertiser. With --role dsp or ad_server, repeat it for
        /// each advertiser that the key is limited to.
        #[arg(long, value_name = "ID")]
        advertiser: Vec<String>,
        /// Writes the key to this file instead of printing it. A valid key in the file is kept, so an installer can
        /// repeat the command.
        #[arg(long, value_name = "FILE")]
        key_file: Option<PathBuf>,
    },
    /// Lists the keys, with their names and roles.
    List,
    /// Removes a key. Nodes refuse it within seconds.
    Revoke {
        /// The key's id, as `access list` shows it.
        id: String,
    },
    /// Lets a PostgreSQL role read the reports of one advertiser, and nothing else.
    GrantReports {
        #[command(flatten)]
        reader: ReportReader,
        /// The advertiser whose campaigns the role may read.
        #[arg(long, value_name = "ID", value_parser = |text: &str| TextId::of(text))]
        advertiser: TextId,
    },
    /// Revokes a PostgreSQL role's access to reports, from its next transaction on.
    RevokeReports(ReportReader),
}

#[derive(Debug, Args)]
struct ReportReader {
    /// A PostgreSQL role without other privileges.
    role: String,
    /// The configuration of a node, which names the database.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

impl ReportReader {
    async fn database(&self) -> anyhow::Result<Database> {
        Ok(Database::connect_and_migrate(&Config::load(self.config.as_deref())?.postgres.url).await?)
    }
}

#[derive(Serialize)]
struct CreatedKey {
    id: String,
    key: String,
}

#[derive(Serialize)]
struct KeyList {
    keys: Vec<ListedKey>,
}

#[derive(Serialize)]
struct ListedKey {
    id: String,
    name: String,
    role: String,
    advertiser_id: Option<String>,
    advertiser_ids: Vec<String>,
    created_at: String,
}

pub(super) async fn run(command: AccessCommand, output: Output) -> anyhow::Result<()> {
    let path = &command.file;
    match command.action {
        AccessAction::Create { name, role, advertiser, key_file } => {
            ensure!(
                role != "dsp" || !advertiser.is_empty(),
                "give --advertiser for each advertiser that the DSP may see"
            );
            let has_list = matches!(role.as_str(), "dsp" | "ad_server");
            ensure!(
                has_list || advertiser.len() <= 1,
                "only the roles dsp and ad_server take --advertiser more than once"
            );
            let (advertiser_id, advertiser_ids) =
                if has_list { (None, advertiser) } else { (advertiser.into_iter().next(), Vec::new()) };
            let grant = Grant::of(&role, advertiser_id.as_deref()).map_err(anyhow::Error::msg)?;
            Principal::new(name.clone(), grant, &advertiser_ids).map_err(anyhow::Error::msg)?;
            let new = draw_key();
            let created_at = format_time(SystemClock.now_ms());
            let (id, secret_sha256) = (new.id(), new.secret_sha256());
            let record =
                KeyRecord { id: id.clone(), name, role, advertiser_id, advertiser_ids, created_at, secret_sha256 };
            if let Some(key_file) = &key_file
                && holds_key_like(&record, key_file, path)?
            {
                say(&format!("{} has a valid key, which is kept", key_file.display()));
                return Ok(());
            }
            let is_new = !path.exists();
            edit(path, |document| add(document, &record))?;
            if is_new {
                tracing::warn!("{} is a new file: the key works once a node's [access] file names it", path.display());
            }
            let Some(key_file) = key_file else { return show(&CreatedKey { id, key: new.reveal() }, output) };
            whole_file::replace(&key_file, format!("{}\n", new.reveal()).as_bytes(), whole_file::PRIVATE)
                .with_context(|| format!("cannot write {}: revoke the key {id}", key_file.display()))?;
            say(&format!("key {id} is in {}", key_file.display()));
            Ok(())
        }
        AccessAction::List => {
            let listed = |key: KeyRecord| {
                let KeyRecord { id, name, role, advertiser_id, advertiser_ids, created_at, secret_sha256: _ } = key;
                ListedKey { id, name, role, advertiser_id, advertiser_ids, created_at }
            };
            show(&KeyList { keys: read(path)?.keys.into_iter().map(listed).collect() }, output)
        }
        AccessAction::Revoke { id } => {
            edit(path, |document| remove(document, &id))?;
            say(&format!("key {id} is revoked"));
            Ok(())
        }
        AccessAction::GrantReports { reader, advertiser } => {
            grant_reports(&reader.database().await?, &reader.role, advertiser.id).await?;
            say(&format!("the role {} reads the reports of advertiser {}", reader.role, advertiser.written()));
            Ok(())
        }
        AccessAction::RevokeReports(reader) => {
            let was_granted = revoke_reports(&reader.database().await?, &reader.role).await?;
            ensure!(
                was_granted,
                "the role {} has no advertiser's reports to revoke: see the view pg_policies",
                reader.role
            );
            say(&format!("the role {} reads no reports any more", reader.role));
            Ok(())
        }
    }
}

#[allow(clippy::disallowed_methods)] // No one may guess a key.
fn draw_key() -> NewKey {
    NewKey::new(rand::random(), rand::random())
}

/// False if the file is absent or empty, or its key is revoked. It is an error if a new key would overwrite anything else.
fn holds_key_like(wanted: &KeyRecord, key_file: &Path, access_file: &Path) -> anyhow::Result<bool> {
    let (text, known) = (text_of(key_file)?, read(access_file)?);
    let kept = known.record_of(text.trim());
    let is_alike = |kept: &KeyRecord| {
        (&kept.name, &kept.role, &kept.advertiser_id, &kept.advertiser_ids)
            == (&wanted.name, &wanted.role, &wanted.advertiser_id, &wanted.advertiser_ids)
    };
    ensure!(
        kept.map_or(text.is_empty() || is_key(text.trim()), is_alike),
        "{} holds something other than this caller's key: choose another --key-file",
        key_file.display()
    );
    Ok(kept.is_some())
}

fn read(path: &Path) -> anyhow::Result<AccessFile> {
    toml::from_str(&text_of(path)?).with_context(|| path.display().to_string())
}

fn text_of(path: &Path) -> anyhow::Result<String> {
    match std::fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        read => read.with_context(|| format!("cannot read {}", path.display())),
    }
}

/// Issuers and comments stay as they are, but for a comment above a revoked key. A node never reads a part of the new
/// file.
fn edit(path: &Path, change: impl FnOnce(&mut DocumentMut) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let mut document: DocumentMut = text_of(path)?.parse().with_context(|| path.display().to_string())?;
    change(&mut document)?;
    whole_file::replace(path, document.to_string().as_bytes(), whole_file::PRIVATE)
        .with_context(|| format!("cannot write {}", path.display()))
}

fn add(document: &mut DocumentMut, record: &KeyRecord) -> anyhow::Result<()> {
    let mut table = Table::new();
    let KeyRecord { id, name, role, advertiser_id, advertiser_ids, created_at, secret_sha256 } = record;
    let texts =
        [("id", id), ("name", name), ("role", role), ("created_at", created_at), ("secret_sha256", secret_sha256)];
    let texts = texts.into_iter().chain(advertiser_id.as_ref().map(|id| ("advertiser_id", id)));
    texts.for_each(|(field, text)| table[field] = value(text));
    if !advertiser_ids.is_empty() {
        table["advertiser_ids"] = value(advertiser_ids.iter().map(String::as_str).collect::<Array>());
    }
    let keys = document.entry("keys").or_insert(Item::ArrayOfTables(ArrayOfTables::new()));
    keys.as_array_of_tables_mut().context("'keys' must be a list of tables, [[keys]]")?.push(table);
    Ok(())
}

fn remove(document: &mut DocumentMut, id: &str) -> anyhow::Result<()> {
    let keys = document.get_mut("keys").and_then(Item::as_array_of_tables_mut);
    let place = |keys: &ArrayOfTables| keys.iter().position(|key| key.get("id").and_then(Item::as_str) == Some(id));
    let Some((keys, place)) = keys.and_then(|keys| place(keys).map(|place| (keys, place))) else {
        bail!("there is no key {id}: `clicktally access list` shows all");
    };
    keys.remove(place);
    Ok(())
}
