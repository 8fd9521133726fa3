//! The spool on real files, before a log that fails as told. `chaos-tests/tests/live/spool.rs` has the real one.

mod frames;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use clicktally_ports::{ClickSpool, HaltedParts};
use clicktally_proto::click_log::{ClickLog, LogError, OutRecord, RAW_CLICKS, ShardReader};
use clicktally_proto::clock::SystemClock;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_runtime::halts::Halts;
use clicktally_spool::{Spool, drain};
use parking_lot::Mutex;
use tokio::sync::watch;

const PATIENCE: Duration = Duration::from_secs(3);

/// Odd numbers are in partition 1.
fn record(number: u8) -> OutRecord {
    OutRecord { topic: RAW_CLICKS, partition: Some((number % 2).into()), key: vec![number], value: vec![number; 80] }
}

#[derive(Default)]
struct Log {
    without_leader: Option<i32>,
    records: Mutex<Vec<OutRecord>>,
}

#[async_trait::async_trait]
impl ClickLog for Log {
    fn open(&self, _: ShardId, _: u64, _: Option<LogId>) -> Result<Box<dyn ShardReader>, LogError> {
        unreachable!("a spool only writes")
    }
    async fn log_id(&self) -> Result<Option<LogId>, LogError> {
        unreachable!("a spool only writes")
    }
    async fn end_offset(&self, _: ShardId) -> Result<u64, LogError> {
        unreachable!("a spool only writes")
    }
    async fn time_ms(&self) -> Result<u64, LogError> {
        unreachable!("a spool only writes")
    }
    async fn publish(&self, records: Vec<OutRecord>) -> Result<(), LogError> {
        let (refused, taken): (Vec<_>, Vec<_>) =
            records.into_iter().partition(|out| out.partition == self.without_leader);
        self.records.lock().extend(taken);
        if refused.is_empty() { Ok(()) } else { Err(LogError::Unavailable("no leader".to_owned())) }
    }
}

/// One life of a node, which ends without draining. The spool has room for five records.
async fn keep(folder: &Path, numbers: &[u8]) -> Result<(), String> {
    Spool::open(folder, 500).unwrap().keep(&numbers.iter().copied().map(record).collect::<Vec<_>>()).await
}

/// Another life, which is stopped at once. Returns what the log got, and whether the spool is halted.
async fn drained_from(spool: Spool, without_leader: Option<i32>) -> (Vec<OutRecord>, bool) {
    let log = Arc::new(Log { without_leader, ..Log::default() });
    let halts = Arc::new(Halts::new(Arc::new(SystemClock)));
    drain(Arc::new(spool), log.clone(), halts.clone(), watch::channel(true).1, PATIENCE).await;
    (log.records.lock().clone(), !HaltedParts::halted(&*halts).is_empty())
}

/// Like [`drained_from`], with the numbers of the records.
async fn drained(folder: &Path, without_leader: Option<i32>) -> (Vec<u8>, bool) {
    let (records, is_halted) = drained_from(Spool::open(folder, 0).unwrap(), without_leader).await;
    (records.iter().map(|record| record.key[0]).collect(), is_halted)
}

#[tokio::test(start_paused = true)]
async fn records_stay_over_restarts_until_the_log_has_all_of_their_file() {
    let folder = tempfile::tempdir().unwrap();
    let folder = &folder.path().join("spool");
    keep(folder, &[1, 2, 3]).await.unwrap();
    keep(folder, &[5, 7]).await.unwrap();
    assert!(keep(folder, &[9]).await.unwrap_err().contains("capture.spool_bytes_max"));
    assert_eq!(drained(folder, Some(1)).await, (vec![2], false));
    assert_eq!(drained(folder, None).await, (vec![2, 1, 3, 5, 7], false));
    keep(folder, &[9]).await.unwrap();
    assert_eq!(drained(folder, None).await, (vec![9], false));
}

#[tokio::test(start_paused = true)]
async fn a_spool_that_has_refused_clicks_has_no_room_until_it_is_drained() {
    let folder = tempfile::tempdir().unwrap();
    let spool = Arc::new(Spool::open(folder.path(), 500).unwrap());
    spool.keep(&[1, 2, 3].map(record)).await.unwrap();
    assert!(spool.has_room().await && !spool.is_empty().await);
    spool.keep(&[4, 5, 6].map(record)).await.unwrap_err();
    assert!(!spool.has_room().await);
    let halts = Arc::new(Halts::new(Arc::new(SystemClock)));
    drain(Arc::clone(&spool), Arc::new(Log::default()), halts, watch::channel(true).1, PATIENCE).await;
    assert!(spool.has_room().await && spool.is_empty().await);
    assert!(!Spool::open(folder.path(), 0).unwrap().has_room().await);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_file_gives_what_it_can_holds_up_no_other_and_is_shown_until_it_is_moved() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    keep(folder, &[1, 3]).await.unwrap();
    let file = std::fs::read_dir(folder).unwrap().next().unwrap().unwrap().path();
    std::fs::write(&file, &std::fs::read(&file).unwrap()[20..]).unwrap();
    assert_eq!(drained(folder, None).await, (vec![3], true));
    keep(folder, &[5]).await.unwrap();
    assert_eq!(drained(folder, None).await, (vec![5], true));
    std::fs::remove_file(file.with_extension("damaged")).unwrap();
    assert_eq!(drained(folder, None).await, (vec![], false));
}

#[tokio::test(start_paused = true)]
async fn only_a_damaged_file_expires_and_only_if_a_period_is_set() {
    let folder = tempfile::tempdir().unwrap();
    keep(folder.path(), &[1]).await.unwrap();
    let waiting = std::fs::read_dir(folder.path()).unwrap().next().unwrap().unwrap().path();
    let [old, new] = ["7.damaged", "8.damaged"].map(|name| folder.path().join(name));
    std::fs::File::create(&old).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    std::fs::File::create(&new).unwrap();
    let content = std::fs::read(&waiting).unwrap();
    for (days, is_kept) in [(0, true), (30, false)] {
        std::fs::write(&waiting, &content).unwrap();
        std::fs::File::open(&waiting).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        let spool = Spool::open(folder.path(), 0).unwrap().keeping_damaged_files(days);
        assert_eq!(drained_from(spool, None).await, (vec![record(1)], true));
        assert_eq!([old.exists(), new.exists()], [is_kept, true]);
    }
}
