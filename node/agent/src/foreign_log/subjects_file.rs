//! A table of people, for `clicktally privacy erase` and `opt-out`. No error repeats a subject.

use std::path::Path;

use anyhow::{Context, anyhow};
use clicktally_foreign_logs::text::TextEncoding;
use clicktally_privacy::Subject;
use clicktally_proto::click::json_click::ALIASES;
use clicktally_proto::text::cell::check_id;

use super::input::Rereadable;
use super::table_file::{LineFile, TableFile, TableRules};

/// Where the caller named a subject. Messages name this, and never the subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// The option, and which of its repeats, from 1.
    Option(&'static str, u64),
    /// The field, and the line of the file.
    Line(&'static str, u64),
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Place::Option(option, number) => write!(f, "{option} number {number}"),
            Place::Line(field, line) => write!(f, "{field} in line {line}"),
        }
    }
}

/// Reads the columns under the names, and by the rules, that a table of clicks has.
pub fn subjects_in(path: &Path) -> anyhow::Result<Vec<(Subject, Place)>> {
    let mut names = vec![("user_id", "user_id"), ("ip_address", "ip_address")];
    names.extend(ALIASES.into_iter().filter(|(_, field)| ["user_id", "ip_address"].contains(field)));
    let (file, mut table) = (Rereadable::open(path)?, None);
    LineFile::require_text(&file, TextEncoding::default())?;
    for (name, _) in &names {
        if table.is_none() {
            // The table's own error lists the first row, which holds subjects if the header is missing.
            table = TableFile::of(&file, &TableRules { needed: &[*name], ..TableRules::default() }).ok();
        }
    }
    let mut table = table.context("its header must name the column user_id or ip_address, each at most once")?;
    let mut columns = Vec::new();
    for (name, field) in names {
        columns.extend(table.column(name)?.map(|column| (column, field)));
    }
    table.warn_of_others(|other| columns.iter().any(|(column, _)| column == other));
    let mut subjects = Vec::new();
    while let Some(row) = table.next_row()? {
        let row = row?;
        for (column, field) in &columns {
            let Some(text) = row.text(column)? else { continue };
            let subject = if *field == "user_id" {
                // `Row::id` would repeat the value.
                check_id(text).map_err(|fault| row.fault(column, format!("has a value which {fault}")))?;
                Subject::user(text)
            } else {
                Subject::address(text)
            };
            let subject = subject.map_err(|reason| anyhow!("line {}: {reason}", row.line))?;
            subjects.push((subject, Place::Line(field, row.line)));
        }
    }
    if subjects.is_empty() {
        tracing::warn!("{} names no subject below its header", table.name());
    }
    Ok(subjects)
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::fd::AsRawFd;

    use super::*;

    #[test]
    fn a_pipe_may_have_only_addresses() {
        let (pipe, mut writer) = std::io::pipe().unwrap();
        writer.write_all(b"ip_address\n203.0.113.7\n").unwrap();
        drop(writer);
        assert_eq!(subjects_in(Path::new(&format!("/dev/fd/{}", pipe.as_raw_fd()))).unwrap().len(), 1);
    }

    #[test]
    fn a_file_of_subjects_is_read_as_a_table_of_clicks_is() {
        let read = |text: &str| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(file.path(), text).unwrap();
            let subjects = subjects_in(file.path()).map_err(|error| error.to_string());
            subjects.map(|all| Vec::from_iter(all.iter().map(|(subject, at)| format!("{} {at}", subject.expose()))))
        };
        let both = read("User ID;IP\nann;\n;203.0.113.7:443\n").unwrap();
        assert_eq!(both, ["ann user_id in line 2", "203.0.113.7 ip_address in line 3"]);
        assert_eq!(read("name,user_id,ip\nTotal,,::1\n").unwrap(), ["::1 ip_address in line 2"]);
        assert_eq!(read("ip\n::1\n").unwrap(), ["::1 ip_address in line 2"]);
        for cell in ["1.79860E+15", "1798.0"] {
            let refusal = read(&format!("user_id\nann\n{cell}\n")).unwrap_err();
            assert!(refusal.starts_with("line 3: column user_id") && !refusal.contains("798"), "{refusal}");
        }
    }
}
