//! Which names a rotation gives to a log. A number alone may just as well be a port or another server.

use std::path::{Path, PathBuf};

const COMPRESSED: [&str; 2] = [".gz", ".zst"];

/// What stands between the name of a log and the number or date of a rotation.
const SEPARATORS: [char; 3] = ['.', '-', '_'];

/// What a file is to its log, by its name. The most certain comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The user named it, or a pattern that matches it.
    Named,
    /// `access.log.1`, `access.log-20261222.gz` or `access-2026-12-22.log`.
    Rotation,
    /// `access-1.log` or `access.2.log`: a rotation, or the log of another server.
    Numbered,
    /// Any other name. The file is read only if it has all that was read of a known part.
    Other,
}

/// The logs that a file of this name may be a rotation of, the shortest first.
pub fn logs_of(name: &str) -> Vec<(String, Role)> {
    let plain = COMPRESSED.iter().find_map(|ending| name.strip_suffix(ending)).unwrap_or(name);
    let inner = plain.rfind('.').map(|dot| plain.split_at(dot)).filter(|(_, ending)| has_letter(ending));
    let mut logs = Vec::new();
    for (stem, ending) in inner.into_iter().chain([(plain, "")]) {
        for (at, separator) in stem.match_indices(SEPARATORS).filter(|(at, _)| has_letter(&stem[..*at])) {
            let mark = &stem[at + 1..];
            let is_number = |digits_max: usize| (1..=digits_max).contains(&mark.len()) && is_digits(mark);
            if is_date(mark) || (ending.is_empty() && separator == "." && is_number(3)) {
                logs.push((format!("{}{ending}", &stem[..at]), Role::Rotation));
            } else if is_number(2) {
                logs.push((format!("{}{ending}", &stem[..at]), Role::Numbered));
            }
        }
    }
    if plain != name {
        logs.push((plain.to_owned(), Role::Rotation));
    }
    logs
}

/// The path without the date or number of a rotation. It names the log in messages and in the files of set-aside rows.
pub fn log_of(path: &Path) -> PathBuf {
    let logs = path.file_name().and_then(|name| name.to_str()).map(logs_of).unwrap_or_default();
    let log = logs.into_iter().find(|(_, role)| *role == Role::Rotation);
    log.map_or_else(|| path.to_owned(), |(log, _)| path.with_file_name(log))
}

fn has_letter(text: &str) -> bool {
    text.contains(char::is_alphabetic)
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// A date of this century, perhaps with a time or a counter, or a Unix time.
fn is_date(mark: &str) -> bool {
    // Caddy adds why it has rotated.
    let mark = ["-size", "-time"].iter().find_map(|reason| mark.strip_suffix(reason)).unwrap_or(mark);
    let groups: Vec<&str> = mark.trim_end_matches('Z').split(['.', '-', '_', ':', 'T']).collect();
    if !groups.iter().all(|group| !group.is_empty() && is_digits(group)) {
        return false;
    }
    let digits = groups.concat();
    let has_month = digits.starts_with("20") && digits.get(4..6).is_some_and(|month| ("01"..="12").contains(&month));
    match groups[0].len() {
        2 => groups.get(2).is_some_and(|year| year.len() == 4 && year.starts_with("20")),
        10 | 13 if digits.starts_with('1') => true,
        length => has_month && length != 5,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn role(name: &str, log: &str) -> Option<Role> {
        logs_of(name).into_iter().find(|(found, _)| found == log).map(|(_, role)| role)
    }

    #[test]
    fn names_that_a_rotation_gives_lead_back_to_the_log() {
        for part in [
            "ads-443.log.1",
            "ads-443.log.12.gz",
            "ads-443.log.gz",
            "ads-443.log-20261222",
            "ads-443.log-2026-12-22.zst",
            "ads-443.log_2026-12-22_14:00",
            "ads-443.log.2026-12-22.3",
            "ads-443.log.22-12-2026",
            "ads-443.log.1790000000",
            "ads-443-20261222.log",
            "ads-443-2026-12-22T14-00-00.123-size.log.gz",
        ] {
            assert_eq!(role(part, "ads-443.log"), Some(Role::Rotation), "{part}");
            assert_eq!(log_of(&Path::new("/var/log").join(part)), Path::new("/var/log/ads-443.log"), "{part}");
        }
    }

    #[test]
    fn a_small_number_may_be_a_rotation_and_a_port_is_none() {
        for name in ["ads-1.log", "ads.2.log.gz", "ads.log_3"] {
            assert_eq!(role(name, "ads.log"), Some(Role::Numbered), "{name}");
        }
        for name in ["ads-8443.log", "ads.443.log", "ads.log.8443", "ads-20112.log", "ads-10.0.0.7.log", "ads.log.bak"]
        {
            assert_eq!(role(name, "ads.log"), None, "{name}");
        }
        assert_eq!(role("ads-8443.log", "ads-443.log"), None);
        for name in ["node1.log", "ads-2.log", "127.0.0.1", "7", "access", ".log", "access.log."] {
            assert_eq!(log_of(Path::new(name)), Path::new(name));
        }
    }
}
