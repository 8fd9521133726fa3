//! Removes the files of a stopped broker that a power cut may have damaged, and that Kafka rebuilds from its records.
//!
//! Kafka refuses to start with a checkpoint that it cannot parse. Intact checkpoints stay, because they spare it a
//! recovery of all segments. `partition.metadata` must never be removed: Kafka discards a partition that lacks it.

use std::io::ErrorKind;
use std::path::Path;

use crate::error::EmbeddedError;

/// Each of their entries is a topic, a partition and an offset.
const OFFSET_CHECKPOINTS: [&str; 4] = [
    "recovery-point-offset-checkpoint",
    "log-start-offset-checkpoint",
    "replication-offset-checkpoint",
    "cleaner-offset-checkpoint",
];
/// In each partition's folder. Each entry is an epoch and an offset.
const EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";
/// The controller's vote. It is the only voter, so it loses nothing if it takes its epoch from its records.
const QUORUM_STATE: &str = "__cluster_metadata-0/quorum-state";

/// `storage`: the broker's `log.dirs`.
pub(crate) fn clear(storage: &Path) -> Result<(), EmbeddedError> {
    let of_offsets = OFFSET_CHECKPOINTS.into_iter().map(|name| (storage.join(name), 1));
    let partitions = std::fs::read_dir(storage).map_err(EmbeddedError::io("read", storage))?.flatten();
    let of_epochs = partitions.map(|partition| (partition.path().join(EPOCH_CHECKPOINT), 0));
    for (file, names) in of_offsets.chain(of_epochs).filter(|(file, _)| file.is_file()) {
        // Kafka itself creates a checkpoint empty.
        if !std::fs::read_to_string(&file).is_ok_and(|text| text.is_empty() || is_whole(&text, names)) {
            tracing::warn!(file = %file.display(), "removing a damaged checkpoint, which Kafka rebuilds");
            remove(&file)?;
        }
    }
    remove(&storage.join(QUORUM_STATE))
}

/// A checkpoint has a line with its version 0, a line with the number of entries, and a line for each entry. An entry
/// has `names` words, and then two numbers.
fn is_whole(text: &str, names: usize) -> bool {
    let Some((count, entries)) = text.strip_prefix("0\n").and_then(|rest| rest.split_once('\n')) else { return false };
    let is_name = |word: &str| word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    let is_entry = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        words.len() == names + 2
            && words[..names].iter().all(|word| is_name(word))
            && words[names..].iter().all(|word| word.parse::<i64>().is_ok())
    };
    text.ends_with('\n') && count.parse() == Ok(entries.lines().count()) && entries.lines().all(is_entry)
}

fn remove(file: &Path) -> Result<(), EmbeddedError> {
    match std::fs::remove_file(file) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(EmbeddedError::io("remove", file)(error)),
        _ => Ok(()),
    }
}
