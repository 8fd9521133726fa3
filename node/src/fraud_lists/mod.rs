//! The list files of `[fraud]`.
//!
//! *Reads* the files that the section names. *Writes* nameless temporary files for a large deny list. *Promises*: changed
//! files take effect together, and a bad one leaves the previous lists in force. *On restart*: a bad file stops the node
//! before it takes a request.

mod address_columns;
mod coverage;
mod denied_keys;
mod json_list;
mod list_file;
mod watch;

use std::collections::BTreeMap;
use std::path::Path;

pub use clicktally_fraud::lists::SharedLists;
use clicktally_fraud::lists::{ActorKey, Lists, Range, Ranges};
use clicktally_fraud::settings::Mode;

use self::address_columns::range;
pub use self::coverage::{Coverage, coverage};
pub use self::denied_keys::DeniedKeys;
use self::denied_keys::KEYS_IN_MEMORY_MAX;
use self::list_file::{read_ranges, read_scores, read_users};
pub use self::watch::{ListsWatch, PART};
use crate::config::FraudSection;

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
    read_users("denied_user_files", &section.denied_user_files, |user| denied.push(ActorKey::of_user(user)))?;
    read_ranges("denied_address_files", &section.denied_address_files, &mut |range, _| {
        match range.single() {
            Some(address) => denied.push(ActorKey::of_address(address))?,
            None => denied_ranges.push(range),
        }
        Ok(())
    })?;
    let mut by_score: BTreeMap<u8, Vec<Range>> = BTreeMap::new();
    read_scores("reputation_files", &section.reputation_files, |range, score| {
        by_score.entry(score).or_default().push(range);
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
    read_ranges(key, files, &mut |range, _| {
        ranges.push(range);
        Ok(())
    })?;
    Ok(ranges.into_iter().collect())
}
