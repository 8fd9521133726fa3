//! The rows that are not counted, in a file beside their log: a JSON line each, with the reason.
//!
//! A click that the cluster refused is written as it was sent. `clicktally import` reads such a file, and gives the
//! click the identity that it had. So a click that was counted after all is not billed twice.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clicktally_capture::problem_kind::ProblemKind;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::text::time::format_time;
use clicktally_runtime::private::close_to_others;
use serde_json::{Map, Value};

pub(super) const ENDING: &str = ".set-aside.jsonl";
/// When a row was written.
pub(super) const TIME_FIELD: &str = "set_aside_at";

/// Bytes that are kept of a row that cannot be read. The log has the rest.
const TEXT_BYTES_MAX: usize = 4 << 10;

/// Also true for a file that was rotated.
pub(super) fn is_set_aside(path: &Path) -> bool {
    path.to_string_lossy().contains(ENDING)
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct AsideRow {
    log: PathBuf,
    /// True if its time is too far from its arrival. The batch can still count it.
    pub(super) is_out_of_time: bool,
    fields: Map<String, Value>,
}

impl AsideRow {
    /// A row that is no readable click.
    pub(super) fn unread(log: &str, line: u64, reason: &str, detail: &str, row: &[u8]) -> AsideRow {
        let shown = &row[..row.len().min(TEXT_BYTES_MAX)];
        let mut aside = AsideRow::new(log, line, reason, detail);
        aside.fields.insert("text".to_owned(), String::from_utf8_lossy(shown.trim_ascii_end()).into());
        if shown.len() < row.len() {
            aside.fields.insert("is_cut".to_owned(), true.into());
        }
        aside
    }

    /// `click`: the JSON object that was sent.
    pub(super) fn refused(log: &str, line: u64, reason: &str, detail: &str, click: &str) -> AsideRow {
        let mut aside = AsideRow::new(log, line, reason, detail);
        aside.is_out_of_time = ProblemKind::ClickTimestampOutOfRange.uri().ends_with(&format!("/{reason}"));
        let sent: Map<String, Value> = serde_json::from_str(click).unwrap_or_default();
        aside.fields.extend(sent);
        aside
    }

    fn new(log: &str, line: u64, reason: &str, detail: &str) -> AsideRow {
        let fields = [("log", log.into()), ("line", line.into()), ("reason", reason.into()), ("detail", detail.into())];
        let fields = fields.into_iter().map(|(name, value): (&str, Value)| (name.to_owned(), value)).collect();
        AsideRow { log: PathBuf::from(log), is_out_of_time: false, fields }
    }
}

/// The files, by their logs.
#[derive(Debug)]
pub(super) struct AsideFiles {
    /// `None`: beside the log.
    folder: Option<PathBuf>,
}

impl AsideFiles {
    pub(super) fn new(folder: Option<PathBuf>) -> AsideFiles {
        AsideFiles { folder }
    }

    /// Adds the rows. They are durable when this returns. A file that was renamed or deleted begins anew.
    ///
    /// # Errors
    /// A file cannot be written. The rows are read again after a restart.
    pub(super) fn write(&self, rows: &[AsideRow], now_ms: UnixMillis) -> anyhow::Result<()> {
        let mut texts: BTreeMap<PathBuf, Vec<u8>> = BTreeMap::new();
        for row in rows {
            let text = texts.entry(self.path_for(&row.log)).or_default();
            let mut fields = row.fields.clone();
            fields.insert(TIME_FIELD.to_owned(), format_time(now_ms).into());
            serde_json::to_writer(&mut *text, &fields)?;
            text.push(b'\n');
        }
        for (path, text) in texts {
            close_to_others(&path);
            let write = || {
                let mut file = File::options().create(true).append(true).open(&path)?;
                file.write_all(&text)?;
                file.sync_data()
            };
            write().with_context(|| {
                format!("cannot set rows aside in {}: name another folder by --set-aside", path.display())
            })?;
        }
        Ok(())
    }

    pub(super) fn path_for(&self, log: &Path) -> PathBuf {
        let mut name = log.file_name().unwrap_or_default().to_owned();
        name.push(ENDING);
        match &self.folder {
            Some(folder) => folder.join(name),
            None => log.with_file_name(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_kept_with_its_reason_and_a_refused_click_as_it_was_sent() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("access.log").display().to_string();
        let long = [b"\xff\"x\" ".to_vec(), vec![b'y'; TEXT_BYTES_MAX]].concat();
        let out_of_time = "click-timestamp-out-of-range";
        let rows = [
            AsideRow::unread(&log, 3, "not a JSON object", "why", &long),
            AsideRow::refused(&log, 4, out_of_time, "too old", r#"{"event_id":"e","ad_id":"7"}"#),
        ];
        assert_eq!(rows.each_ref().map(|row| row.is_out_of_time), [false, true]);
        for files in [AsideFiles::new(None), AsideFiles::new(Some(folder.path().to_owned()))] {
            files.write(&rows, 0).unwrap();
        }
        let text = std::fs::read_to_string(folder.path().join("access.log.set-aside.jsonl")).unwrap();
        let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(lines.len(), 4, "the second time is added to the first");
        assert_eq!((&lines[0]["line"], &lines[0]["is_cut"]), (&3.into(), &true.into()));
        assert!(lines[0]["text"].as_str().unwrap().starts_with("\u{fffd}\"x\" yy"));
        assert_eq!((&lines[1]["reason"], &lines[1]["event_id"]), (&out_of_time.into(), &"e".into()));
        assert!(
            AsideFiles::new(Some("/nowhere".into())).write(&rows, 0).unwrap_err().to_string().contains("--set-aside")
        );
    }
}
