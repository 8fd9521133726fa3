//! Decides whether the archive may go on behind offsets that the log does not give.

use clicktally_archive::gap_at;
use clicktally_database::billing::LogGap;
use clicktally_proto::identity::shard_key::ShardId;

fn skip(offset_from: u64, offset_to: u64) -> LogGap {
    let (decided_by, reason) = ("eve".to_owned(), "disk".to_owned());
    LogGap { log_generation: 0, shard: ShardId(3), offset_from, offset_to, decided_by, reason, decided_at_ms: 7 }
}

fn passed(due: u64, log_start: u64, skips: &[LogGap]) -> Option<(u64, u64)> {
    gap_at(due, log_start, skips).map(|gap| (gap.offset_from, gap.offset_to))
}

#[test]
fn damage_is_passed_only_where_the_stream_was_let_to_skip_it() {
    let skips = [skip(20, 30), skip(100, 110)];
    assert_eq!(passed(100, 0, &skips), Some((100, 110)));
    assert_eq!(passed(104, 0, &skips), Some((104, 110)), "the stream committed less than it had read");
    assert_eq!(passed(99, 0, &skips), None, "a record that the stream has counted");
    assert_eq!(passed(110, 0, &skips), None);
    assert_eq!(passed(100, 0, &[]), None);
}

/// Retention overtook both. The archive was behind the stream, or the operator skipped more than was lost.
#[test]
fn what_the_log_has_lost_is_passed_and_what_it_has_is_not() {
    assert_eq!(passed(80, 500, &[skip(100, 500)]), Some((80, 500)));
    assert_eq!(passed(100, 500, &[skip(100, 600)]), Some((100, 500)));
    assert_eq!(passed(80, 500, &[skip(100, 110)]), Some((80, 110)), "the rest is for an operator to decide");
    assert_eq!(passed(80, 500, &[skip(600, 700)]), None);
    assert_eq!(passed(110, 500, &[skip(100, 110)]), None);
}
