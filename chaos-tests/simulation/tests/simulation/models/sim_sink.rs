use clicktally_proto::click_log::WINDOW_COUNTS;
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::window_count::WindowCount;
use clicktally_simulation::sim_sink::{SimSink, SinkTables, TransactionFate, WriteError};
use clicktally_stream::sink::window_rows::WindowRows;
use prost::Message;

fn batch(offset: i64, revision: u64) -> WindowRows {
    let mut rows = WindowRows::default();
    let row = WindowCount { ad_id: 1, campaign_id: 1, minute: 5, clicks: revision, revision, ..Default::default() };
    rows.take(WINDOW_COUNTS, 0, offset, &row.encode_to_vec());
    rows
}

#[test]
fn rows_and_offsets_commit_together_or_not_at_all() {
    let mut sink = SimSink::default();
    assert_eq!(sink.write(&batch(0, 3), TransactionFate::RolledBack), Err(WriteError::Unavailable));
    assert_eq!(*sink.tables(), SinkTables::default());
    assert_eq!(sink.write(&batch(0, 3), TransactionFate::CommittedUnknown), Err(WriteError::Unavailable));
    assert_eq!(sink.write(&batch(0, 3), TransactionFate::Committed), Err(WriteError::Overtaken));
    assert_eq!(sink.write(&batch(1, 2), TransactionFate::Committed), Ok(Vec::new()), "an older revision");
    assert_eq!(sink.tables().rows[&(5, 1, 1, Dimensions::NONE)].revision, 3);
}

#[test]
fn a_restored_database_is_read_into_again_from_its_own_offsets() {
    let mut sink = SimSink::default();
    sink.back_up();
    sink.write(&batch(0, 3), TransactionFate::Committed).unwrap();
    assert!(sink.restore(0) && sink.tables().progress.is_empty());
    assert!(!sink.restore(1));
    assert_eq!(sink.write(&batch(0, 3), TransactionFate::Committed), Ok(vec![(5, 1, 1, Dimensions::NONE)]));
}
