//! The files of a backup, and a series of backups.

use clicktally_archive::ArchiveStore;
use clicktally_database::dump::Table;
use clicktally_node::backup::Series;
use clicktally_node::backup::folder::{Backup, Contents, FORMAT, NewBackup, SUMS, StoredTable, name_of, time_of};
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::text::time::parse_time;

#[test]
fn a_name_tells_its_time() {
    let time_ms = parse_time("2026-11-30T03:15:09Z").unwrap();
    assert_eq!(name_of(time_ms + 999), "20261130T031509Z");
    assert_eq!(time_of("20261130T031509Z"), Some(time_ms));
    assert_eq!(time_of("yesterday"), None);
}

#[tokio::test]
async fn a_backup_with_any_file_changed_cut_or_missing_is_refused() {
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("backup");
    let location = folder.to_str().unwrap();
    let table = Table { schema: "billing".into(), name: "invoice".into(), columns: vec!["day".into()] };
    let tables = vec![StoredTable { table, files: vec!["postgres/rows".into()] }];
    let contents =
        Contents { format: FORMAT, groups: 1, tables, keys: vec!["access.file".into()], ..Contents::default() };
    let files = ["state/group-0", "postgres/rows", "keys/access.file"];
    drop(NewBackup::create(location).unwrap());
    assert!(!folder.exists(), "a backup that has failed leaves nothing");
    let mut new = NewBackup::create(location).unwrap();
    for file in files {
        new.add(file, file.into()).await.unwrap();
    }
    assert!(Backup::open(location).await.err().unwrap().to_string().contains("partial"));
    new.finish(&contents).await.unwrap();
    assert!(NewBackup::create(location).is_err(), "no backup is overwritten");

    for file in files.into_iter().chain(["backup.json", SUMS]) {
        let path = folder.join(file);
        let whole = std::fs::read(&path).unwrap();
        let mut changed = whole.clone();
        changed[3] ^= 1;
        for damaged in [&changed[..], &whole[..whole.len() / 2]] {
            std::fs::write(&path, damaged).unwrap();
            assert!(Backup::open(location).await.is_err(), "{file}");
        }
        std::fs::remove_file(&path).unwrap();
        assert!(Backup::open(location).await.is_err(), "{file}");
        std::fs::write(&path, whole).unwrap();
        assert!(Backup::open(location).await.is_ok(), "{file}");
    }
}

#[tokio::test]
async fn pruning_keeps_the_last_backups_however_long_ago_they_were_taken_and_whatever_else_is_there() {
    let folder = tempfile::tempdir().unwrap();
    let location = folder.path().to_str().unwrap();
    let day = |day: u64| name_of((20_000 + day) * DAY_MS);
    let kept = [format!("{}/{SUMS}", day(3)), format!("{}/{SUMS}", day(5)), format!("{}/begun", day(90))];
    let kept = [&kept[..], &["archive/archive-id".to_owned()]].concat();
    let store = ArchiveStore::open(location).unwrap();
    for file in kept.iter().chain(&[
        format!("{}/{SUMS}", day(2)),
        format!("{}/abandoned", day(6)),
        format!("{}/{SUMS}", day(1_500)),
    ]) {
        store.put(file, "content".into()).await.unwrap();
    }
    let series = Series::read(location).await.unwrap();
    assert_eq!(series.newest(20_090 * DAY_MS), Some((20_005 * DAY_MS, format!("{location}/{}", day(5)))));
    series.prune(1, 20_090 * DAY_MS).await.unwrap();
    let mut left = store.files("").await.unwrap();
    left.sort();
    assert_eq!((left, folder.path().read_dir().unwrap().count()), (kept, 4));
}

#[tokio::test]
async fn a_backup_is_due_once_a_day_after_the_nightly_run_and_at_once_if_there_is_none() {
    let at = |time: &str| parse_time(&format!("2027-01-{time}:00Z")).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let location = folder.path().to_str().unwrap();
    assert!(Series::read(location).await.unwrap().is_daily_backup_due(at("03T12:00")));
    let backup = NewBackup::create(&format!("{location}/{}", name_of(at("03T05:10")))).unwrap();
    backup.finish(&Contents::default()).await.unwrap();
    let series = Series::read(location).await.unwrap();
    let due = ["03T23:00", "04T04:59", "04T05:00", "09T01:00"].map(|now| series.is_daily_backup_due(at(now)));
    assert_eq!(due, [false, false, true, true]);
}
