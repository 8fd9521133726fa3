//! Decides whether the archive may go on behind offsets that the log does not give. Pure.

use clicktally_database::billing::LogGap;

/// What the archive may pass from the offset that is due, if an operator has given it up.
///
/// `log_start`: the first offset that the log still has. What lies before it is gone, so only what an operator let the
/// stream skip from there on decides. Records that are there, and that no skip covers, are never passed.
///
/// `skips`: what operators let the stream skip in this shard.
pub fn gap_at(due: u64, log_start: u64, skips: &[LogGap]) -> Option<LogGap> {
    let reached = due.max(log_start);
    let covers = |skip: &&LogGap| skip.offset_to > due && skip.offset_from <= reached;
    let skip = skips.iter().filter(covers).min_by_key(|skip| skip.offset_to)?;
    // Whatever the log has of the skipped records is archived: only the stream was let to pass them.
    let offset_to = if log_start > due { skip.offset_to.min(log_start) } else { skip.offset_to };
    Some(LogGap { offset_from: due, offset_to, ..skip.clone() })
}
