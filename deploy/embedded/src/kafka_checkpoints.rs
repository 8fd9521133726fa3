//! Removes the files of a stopped broker that a power cut may have damaged, and that Kafka rebuilds from its records.
//!
//! Kafka refuses to start with a checkpoint that it cannot parse. Intact checkpoints stay, because they spare it a
//! recovery of all segments. `partition.metadata` must never be removed: Kafka discards a partition that lacks it.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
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
/// With this file, Kafka trusts the ends of its segments. It would append behind a cut batch, where no reader arrives.
const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
/// A batch begins with its offset and the length of its rest.
const BATCH_PREFIX_BYTES: u64 = 12;

/// `storage`: the broker's `log.dirs`.
pub(crate) fn clear(storage: &Path) -> Result<(), EmbeddedError> {
    let of_offsets = OFFSET_CHECKPOINTS.into_iter().map(|name| (storage.join(name), 1));
    let partitions = std::fs::read_dir(storage).map_err(EmbeddedError::io("read", storage))?.flatten();
    let partitions = Vec::from_iter(partitions.map(|partition| partition.path()));
    if storage.join(CLEAN_SHUTDOWN).exists()
        && let Some(cut) = partitions.iter().find(|partition| ends_within_a_batch(partition) == Some(true))
    {
        tracing::warn!(partition = %cut.display(), "the newest segment is cut, so Kafka recovers its log");
        remove(&storage.join(CLEAN_SHUTDOWN))?;
    }
    let of_epochs = partitions.iter().map(|partition| (partition.join(EPOCH_CHECKPOINT), 0));
    for (file, names) in of_offsets.chain(of_epochs).filter(|(file, _)| file.is_file()) {
        // Kafka itself creates a checkpoint empty.
        if !std::fs::read_to_string(&file).is_ok_and(|text| text.is_empty() || is_whole(&text, names)) {
            tracing::warn!(file = %file.display(), "removing a damaged checkpoint, which Kafka rebuilds");
            remove(&file)?;
        }
    }
    remove(&storage.join(QUORUM_STATE))
}

/// Follows the batches of the newest segment from the last entry of its index, which is a few KiB before its end.
fn ends_within_a_batch(partition: &Path) -> Option<bool> {
    let files = std::fs::read_dir(partition).ok()?.flatten().map(|file| file.path());
    let newest = files.filter(|file| file.extension().is_some_and(|ending| ending == "log")).max()?;
    let number_at = |file: &File, at: u64| {
        let mut number = [0; 4];
        file.read_exact_at(&mut number, at).ok().map(|()| u64::from(u32::from_be_bytes(number)))
    };
    let last_indexed = || {
        let index = File::open(newest.with_extension("index")).ok()?;
        number_at(&index, index.metadata().ok()?.len().checked_sub(4)?)
    };
    let segment = File::open(&newest).ok()?;
    let mut position = last_indexed().unwrap_or(0);
    while let Some(length @ 1..) = number_at(&segment, position + BATCH_PREFIX_BYTES - 4) {
        position += BATCH_PREFIX_BYTES + length;
    }
    Some(position != segment.metadata().ok()?.len())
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
