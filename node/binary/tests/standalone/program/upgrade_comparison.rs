//! How a canary is compared with the other nodes.

use clicktally_program::cli::upgrade::comparison::Verdict::{Fail, Inconclusive, Pass};
use clicktally_program::cli::upgrade::comparison::{ShardWork, Share, counting, error_rate, hashes};

#[test]
fn an_error_rate_is_judged_only_with_enough_answers() {
    let judge = |(part, total), (other_part, other_total)| {
        error_rate(Share { part, total }, Share { part: other_part, total: other_total }, 0.01).0
    };
    assert_eq!(judge((0, 700), (0, 1_400)), Pass);
    assert_eq!([judge((0, 0), (0, 1_400)), judge((0, 600), (0, 1_400)), judge((1, 20), (0, 40))], [Inconclusive; 3]);
    assert_eq!(judge((50, 1_000), (2, 2_000)), Fail);
    assert_eq!(judge((5_000, 100_000), (10_000, 200_000)), Pass, "all nodes fail alike");
    assert_eq!([judge((0, 700), (0, 0)), judge((50, 1_000), (0, 0))], [Pass, Inconclusive]);
}

#[test]
fn shards_that_miss_duplicates_fail_and_one_storm_of_copies_does_not() {
    let judge = |read: u64, own: &[u64], others: &[u64]| {
        let work = |is_of_canary, duplicate: u64| {
            let outcomes = [("read", read), ("duplicate", duplicate), ("counted", read - duplicate)];
            ShardWork { is_of_canary, outcomes: outcomes.map(|(name, count)| (name.to_owned(), count)).into() }
        };
        let shards = own.iter().map(|one| work(true, *one)).chain(others.iter().map(|one| work(false, *one)));
        counting(&[shards.collect()], 0.01).0
    };
    assert_eq!(judge(1_000, &[28, 33], &[25, 30, 36]), Pass);
    assert_eq!([judge(1_000, &[0, 0], &[25, 30, 36]), judge(1_000, &[90, 95], &[25, 30, 36])], [Fail; 2]);
    assert_eq!(judge(1_000, &[28, 900], &[25, 30, 36]), Pass);
    assert_eq!([judge(200, &[6], &[6]), judge(1_000, &[], &[30]), judge(1_000, &[30], &[])], [Inconclusive; 3]);
}

#[test]
fn a_hash_fails_only_against_all_others() {
    let judge = |one: &str, two: &str| hashes("a", &[(1, one.to_owned()), (2, two.to_owned())].into()).0;
    assert_eq!([judge("a", "a"), judge("a", "b"), judge("b", "b")], [Pass, Inconclusive, Fail]);
}
