//! Which files are parts of one log, by the names that logrotate and its like give them.

use std::path::{Path, PathBuf};

/// The ending of a compressed part.
const GZIP: &str = ".gz";

/// What stands between the name of a log and the number or date of a rotation.
const SEPARATORS: [char; 3] = ['.', '-', '_'];

pub fn is_gzip(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "gz")
}

/// The path that the log of this file has while it is written. `access.log`, `access.log.1`, `access.log-20261222.gz`
/// and `access-20261222.log` are parts of `access.log`.
pub fn log_of(path: &Path) -> PathBuf {
    match path.file_name().and_then(|name| name.to_str()) {
        Some(name) => path.with_file_name(name_of_log(name)),
        None => path.to_owned(),
    }
}

fn name_of_log(name: &str) -> String {
    let name = name.strip_suffix(GZIP).unwrap_or(name);
    if let Some(log) = without_mark(name) {
        return log.to_owned();
    }
    let inner = name.rsplit_once('.').and_then(|(stem, ending)| Some(format!("{}.{ending}", without_mark(stem)?)));
    inner.unwrap_or_else(|| name.to_owned())
}

/// Takes off a number or a date at the end, and the separator in front of it. `None` if there is none.
fn without_mark(name: &str) -> Option<&str> {
    let is_mark = |character: char| character.is_ascii_digit() || character == ':' || SEPARATORS.contains(&character);
    let front = name.trim_end_matches(is_mark);
    let mark = &name[front.len()..];
    let log = &name[..front.len() + mark.find(SEPARATORS)?];
    (!front.is_empty() && name.ends_with(|last: char| last.is_ascii_digit())).then_some(log)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_a_rotation_gives_lead_back_to_the_log() {
        for part in [
            "access.log",
            "access.log.1",
            "access.log.12.gz",
            "access.log-20261222",
            "access.log-2026-12-22.gz",
            "access.log_2026-12-22_14:00",
            "access-20261222.log",
            "access.3.log.gz",
        ] {
            assert_eq!(log_of(&Path::new("/var/log").join(part)), Path::new("/var/log/access.log"), "{part}");
        }
    }

    #[test]
    fn other_names_are_logs_of_their_own() {
        for name in ["node1.log", "access.log.bak", "error.log", "127.0.0.1", "7", "access", ".log", "access.log."] {
            assert_eq!(log_of(Path::new(name)), Path::new(name));
        }
    }
}
