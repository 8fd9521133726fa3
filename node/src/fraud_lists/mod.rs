//! The list files of `[fraud]`.
//!
//! *Reads* the files that the section names. *Writes* nameless temporary files for a large deny list. *Promises*: changed
//! files take effect together, and a bad one leaves the previous lists in force. *On restart*: a bad file stops the node
//! before it takes a request.

mod denied_keys;
mod list_file;
mod watch;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, ensure};
pub use clicktally_fraud::lists::SharedLists;
use clicktally_fraud::lists::{ActorKey, Lists, Range, Ranges};
use clicktally_fraud::settings::Mode;
use clicktally_proto::limits::USER_ID_BYTES_MAX;

use self::denied_keys::{DeniedKeys, KEYS_IN_MEMORY_MAX};
use self::list_file::{Entries, read_entries};
pub use self::watch::{ListsWatch, PART};
use crate::config::FraudSection;

/// The score of an address that a reputation file lists without one.
const SCORE_WORST: u8 = 100;

/// Reads all lists; with the mode `off`, none. It blocks for as long as that takes.
///
/// # Errors
/// Names the key, the file and the line.
pub fn load(section: &FraudSection) -> anyhow::Result<Lists> {
    load_in(section, &std::env::temp_dir())
}

/// `folder` takes the exact keys of a large deny list.
fn load_in(section: &FraudSection, folder: &Path) -> anyhow::Result<Lists> {
    if section.mode() == Mode::Off {
        return Ok(Lists::default());
    }
    let (mut denied, mut denied_ranges) = (DeniedKeys::new(folder, KEYS_IN_MEMORY_MAX), Vec::new());
    read_entries("denied_user_files", &section.denied_user_files, Entries::Users, |user, _| {
        ensure!(user.len() <= USER_ID_BYTES_MAX, "a user id has at most {USER_ID_BYTES_MAX} bytes");
        ensure!(!user.contains(char::REPLACEMENT_CHARACTER), "the user id is not UTF-8: save the file as UTF-8");
        denied.push(ActorKey::of_user(user))
    })?;
    read_entries("denied_address_files", &section.denied_address_files, Entries::Addresses, |text, _| {
        let range = range(text)?;
        match range.single() {
            Some(address) => denied.push(ActorKey::of_address(address))?,
            None => denied_ranges.push(range),
        }
        Ok(())
    })?;
    let mut by_score: BTreeMap<u8, Vec<Range>> = BTreeMap::new();
    read_entries("reputation_files", &section.reputation_files, Entries::Addresses, |text, score| {
        let score = score.map_or(Some(SCORE_WORST), |score| score.parse().ok().filter(|score| *score <= SCORE_WORST));
        let score = score.context("the column after the address must be a score from 0 to 100, or empty")?;
        by_score.entry(score).or_default().push(range(text)?);
        Ok(())
    })?;
    Ok(Lists {
        allowed_users: section.allowed_users.iter().cloned().collect(),
        allowed_addresses: section.allowed_addresses.iter().map(|text| range(text)).collect::<Result<_, _>>()?,
        denied_actors: denied.finish()?,
        denied_ranges: denied_ranges.into_iter().collect(),
        data_centres: ranges("data_centre_files", &section.data_centre_files)?,
        relays: ranges("relay_files", &section.relay_files)?,
        reputations: by_score.into_iter().map(|(score, ranges)| (score, ranges.into_iter().collect())).collect(),
    })
}

fn ranges(key: &str, files: &[String]) -> anyhow::Result<Ranges> {
    let mut ranges = Vec::new();
    read_entries(key, files, Entries::Addresses, |text, _| range(text).map(|range| ranges.push(range)))?;
    Ok(ranges.into_iter().collect())
}

/// The error does not repeat the text, because `/readyz` shows it.
fn range(text: &str) -> anyhow::Result<Range> {
    Range::parse(text).context("expected an IP address, ADDRESS/PREFIX with a prefix above 0, or FIRST-LAST")
}
