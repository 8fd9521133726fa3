//! Deletes set-aside rows for their age, because they hold personal data.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::text::time::parse_time;
use clicktally_runtime::whole_file::unfinished;
use glob::Pattern;
use serde_json::Value;

use super::log_names::log_of;
use super::set_aside::{AsideFiles, ENDING, TIME_FIELD};

pub(super) struct AsideExpiry {
    /// The files of this watcher's logs, with their rotations. Another watcher may use the same folder.
    patterns: Vec<String>,
    kept_ms: u64,
}

impl AsideExpiry {
    /// `logs`: the watched patterns. `folder`: as for [`AsideFiles::new`].
    pub(super) fn new(logs: &[String], folder: Option<&Path>, days: u32) -> AsideExpiry {
        let escaped = |path: &Path| PathBuf::from(Pattern::escape(&path.to_string_lossy()));
        let files = AsideFiles::new(folder.map(escaped));
        let pattern = |log: &String| {
            // A name with brackets that exists is a name.
            let path = Path::new(log);
            let log = if path.exists() { escaped(&log_of(path)) } else { log_of(path) };
            format!("{}*", files.path_for(&log).display())
        };
        AsideExpiry { patterns: logs.iter().map(pattern).collect(), kept_ms: u64::from(days) * 24 * 60 * 60_000 }
    }

    /// A failure is logged, and does not stop the clicks.
    pub(super) fn run(&self, now_ms: UnixMillis) {
        for path in self.patterns.iter().filter_map(|pattern| glob::glob(pattern).ok()).flatten().flatten() {
            match expire(&path, now_ms.saturating_sub(self.kept_ms)) {
                Ok(false) => {}
                Ok(true) => tracing::info!("deleted the rows of {} that exceed --set-aside-days", path.display()),
                Err(error) => tracing::warn!("cannot delete the old rows of {}: {error}", path.display()),
            }
        }
    }
}

/// Returns whether it deleted rows. A rotated file may be compressed, so it expires as a whole.
fn expire(path: &Path, before_ms: UnixMillis) -> io::Result<bool> {
    let mut file = File::open(path)?;
    let found = file.metadata()?;
    if found.modified()? < UNIX_EPOCH + Duration::from_millis(before_ms) {
        return fs::remove_file(path).map(|()| true);
    }
    let expired_bytes = if path.to_string_lossy().ends_with(ENDING) { expired_bytes(&file, before_ms)? } else { 0 };
    if expired_bytes == 0 {
        return Ok(false);
    }
    let mut rest = File::create(unfinished(path))?;
    rest.set_permissions(found.permissions())?;
    file.seek(SeekFrom::Start(expired_bytes))?;
    io::copy(&mut file, &mut rest)?;
    rest.sync_all()?;
    fs::rename(unfinished(path), path).map(|()| true)
}

/// Rows are in order of time. One of a previous release has no time, and expires with the next that has one.
fn expired_bytes(file: &File, before_ms: UnixMillis) -> io::Result<u64> {
    let (mut read, mut expired) = (0, 0);
    for line in BufReader::new(file).split(b'\n') {
        let line = line?;
        read += line.len() as u64 + 1;
        let row: Value = serde_json::from_slice(&line).unwrap_or_default();
        match row[TIME_FIELD].as_str().and_then(parse_time) {
            Some(time_ms) if time_ms < before_ms => expired = read,
            Some(_) => break,
            None => {}
        }
    }
    Ok(expired)
}

#[cfg(test)]
mod tests {
    use clicktally_proto::clock::{Clock, SystemClock};
    use clicktally_proto::event_time::DAY_MS;

    use super::super::set_aside::AsideRow;
    use super::*;

    #[test]
    fn old_rows_go_while_their_file_still_grows_and_the_files_of_other_logs_stay() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        let (own, rotated) = (path("a.log.set-aside.jsonl"), path("a.log.set-aside.jsonl.1.gz"));
        for file in [&own, &rotated, &path("b.txt.set-aside.jsonl")] {
            fs::write(file, "{\"line\":0}\n").unwrap();
        }
        let now_ms = SystemClock.now_ms();
        for (line, age_days) in [(1, 3), (2, 1)] {
            let row = AsideRow::unread(&path("a.log").display().to_string(), line, "reason", "detail", b"text");
            AsideFiles::new(None).write(&[row], now_ms - age_days * DAY_MS).unwrap();
        }
        let expiry = AsideExpiry::new(&[path("*.log").display().to_string()], None, 2);
        expiry.run(now_ms);
        assert_eq!(serde_json::from_slice::<Value>(&fs::read(&own).unwrap()).unwrap()["line"], 2);
        assert!(rotated.exists());
        expiry.run(now_ms + 3 * DAY_MS);
        assert!(!own.exists() && !rotated.exists() && path("b.txt.set-aside.jsonl").exists());
    }
}
