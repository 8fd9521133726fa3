//! The settings that decide what invoices charge and what is deleted. A restore names those that differ from the backup's.

use clicktally_archive::Periods;
use toml::{Table, Value};

use super::folder::{Backup, SETTINGS_FILE};
use crate::config::Config;

/// A section, and the ending of its keys that are compared. Those that describe a machine or a bucket are left out.
const COMPARED: [(&str, &str); 5] =
    [("invoices", ""), ("privacy", ""), ("reports", "_kept_days"), ("access", "_kept_days"), ("fraud", "mode")];
const LEFT_OUT: [&str; 3] = ["_file", "_folder", "old_versions_days"];

async fn settings_of(backup: &Backup) -> anyhow::Result<Table> {
    Ok(String::from_utf8(backup.read(SETTINGS_FILE).await?)?.parse()?)
}

/// The periods of the configuration, with the backup's for the files of the archive.
pub(super) async fn archive_periods(config: &Config, backup: &Backup) -> anyhow::Result<Periods> {
    let theirs = settings_of(backup).await?;
    let days = theirs.get("privacy").and_then(|keys| keys.get("archive_days")?.as_integer()).unwrap_or(0);
    Ok(Periods { archive_days: u32::try_from(days)?, ..config.archive_periods() })
}

/// `None` if nothing differs. A key that the backup's release did not have is no difference.
pub(super) async fn differences(config: &Config, backup: &Backup) -> anyhow::Result<Option<String>> {
    let theirs = settings_of(backup).await?;
    let ours = Table::try_from(config.masked())?;
    let mut differing = Vec::new();
    for (section, ending) in COMPARED {
        let keys = theirs.get(section).and_then(Value::as_table).into_iter().flatten();
        for (key, was) in
            keys.filter(|(key, _)| key.ends_with(ending) && !LEFT_OUT.iter().any(|end| key.ends_with(end)))
        {
            let is = ours.get(section).and_then(|keys| keys.get(key)).filter(|is| *is != was);
            differing.extend(is.map(|is| format!("{section}.{key} was {was}, and is {is}")));
        }
    }
    let remedy = "correct them before you start a node, unless you mean the change";
    Ok((!differing.is_empty()).then(|| {
        format!("settings for invoices or deletion differ from the backup's ({}): {remedy}", differing.join("; "))
    }))
}
