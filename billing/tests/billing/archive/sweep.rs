//! Which objects of the nightly run are kept.

use std::collections::BTreeSet;

use chrono::{DateTime, TimeDelta};
use clicktally_archive::work::tasks_to_keep;

#[test]
fn only_the_newest_finished_task_of_a_place_is_kept_and_only_for_some_days() {
    let objects = [
        ("work/kept/2026-01-01.count.0.old.done", 0),
        ("work/kept/2026-01-08.count.0.replaced.done", 8),
        ("work/kept/2026-01-08.count.0.newest.done", 9),
        ("work/kept/2026-01-08.count.8.other.done", 1),
        ("work/kept/2026-01-08.count.c.unfinished.0123", 9),
        ("work/transient/2026-01-08.divide.0.any.done", 9),
    ];
    let listing = objects.map(|(name, day)| (name.to_owned(), DateTime::UNIX_EPOCH + TimeDelta::days(day))).to_vec();
    let kept = ["work/kept/2026-01-08.count.0.newest", "work/kept/2026-01-08.count.8.other"];
    assert_eq!(tasks_to_keep(&listing, 8), BTreeSet::from(kept));
    assert!(tasks_to_keep(&listing, 0).is_empty());
}
