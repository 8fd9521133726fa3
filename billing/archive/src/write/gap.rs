//! Decides whether the archiver may skip offsets that Kafka cannot deliver. Pure.

use clicktally_database::billing::LogGap;

/// The gap that the archiver may skip from offset `due`, if an operator's decision covers it.
///
/// `log_start` is the first offset that Kafka still has. Earlier offsets are gone, so a skip applies if it begins at or
/// before that offset. Records that still exist and that no skip covers are never skipped.
///
/// `skips`: what operators let the stream skip in this shard.
pub fn gap_at(due: u64, log_start: u64, skips: &[LogGap]) -> Option<LogGap> {
    let reached = due.max(log_start);
    let covers = |skip: &&LogGap| skip.offset_to > due && skip.offset_from <= reached;
    let skip = skips.iter().filter(covers).min_by_key(|skip| skip.offset_to)?;
    // Archive any skipped records that Kafka still has: the operator only let the stream skip them.
    let offset_to = if log_start > due { skip.offset_to.min(log_start) } else { skip.offset_to };
    Some(LogGap { offset_from: due, offset_to, ..skip.clone() })
}
