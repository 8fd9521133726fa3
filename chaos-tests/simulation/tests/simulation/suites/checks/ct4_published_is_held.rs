use clicktally_chaos::checks::ct4_published_is_held::{check, keyed};
use clicktally_proto::counts::window_count::WindowCount;

#[test]
fn a_row_that_is_missing_old_or_nobodys_is_seen_and_one_that_is_not_due_is_not() {
    let row = |minute, ad_id, revision| WindowCount { minute, ad_id, revision, ..WindowCount::default() };
    let rows = |rows: &[(u32, u64, u64)]| keyed(rows.iter().map(|&(minute, ad, revision)| row(minute, ad, revision)));
    let held = rows(&[(1, 1, 5), (1, 2, 6), (2, 1, 9)]);
    assert!(check(&held, 8, &rows(&[(0, 1, 1), (1, 1, 5), (1, 2, 6)])).is_empty());
    assert_eq!(check(&held, 8, &rows(&[(1, 1, 5)])).len(), 1, "missing");
    assert_eq!(check(&held, 8, &rows(&[(1, 1, 4), (1, 2, 6)])).len(), 1, "old");
    assert_eq!(check(&held, 8, &rows(&[(1, 1, 5), (1, 2, 6), (1, 3, 2)])).len(), 1, "not held");
}
