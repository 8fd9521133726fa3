use clicktally_proto::click_log::{LogError, OutRecord, RAW_CLICKS};
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_simulation::sim_log::{Fate, SimLog};

const SHARD: ShardId = ShardId(1);

fn record(value: u8) -> OutRecord {
    OutRecord { topic: RAW_CLICKS, partition: Some(1), key: Vec::new(), value: vec![value] }
}

#[test]
fn a_write_without_an_answer_may_have_happened_in_whole_in_part_or_not_at_all() {
    for (fate, written) in
        [(Fate::WrittenUnknown, 2), (Fate::HalfWrittenUnknown, 1), (Fate::Lost, 0), (Fate::WrittenTwice, 4)]
    {
        let mut log = SimLog::new(2);
        let answer = log.publish(&[record(1), record(2)], 5, fate);
        assert_eq!(answer.is_ok(), fate == Fate::WrittenTwice);
        assert_eq!(log.end_offset(SHARD), Ok(written), "{fate:?}");
    }
}

#[test]
fn what_was_cut_off_is_an_error_to_whoever_has_read_beyond_it() {
    let mut log = SimLog::new(2);
    for arrival_ms in 0..5 {
        log.append(SHARD, arrival_ms, [0_u8].as_slice().into());
    }
    assert_eq!(log.read(SHARD, 3, 9).unwrap().len(), 2);
    assert_eq!(log.read(SHARD, 5, 9).unwrap().len(), 0);
    log.truncate(SHARD, 3);
    assert!(matches!(log.read(SHARD, 5, 9), Err(LogError::OffsetLost { offset: 5, .. })));
    assert_eq!(log.truncated_from(SHARD), Some(3));
}

#[test]
fn damage_stops_a_reader_at_its_first_record_and_not_before() {
    let mut log = SimLog::new(2);
    let write = |log: &mut SimLog| log.append(SHARD, 1, [0_u8].as_slice().into());
    for _ in 0..3 {
        write(&mut log);
    }
    log.damage(SHARD, 3..5);
    assert_eq!((log.read(SHARD, 1, 9).unwrap().len(), log.is_lost(SHARD)), (2, false));
    assert_eq!(log.read(SHARD, 3, 9).unwrap().len(), 0);
    for _ in 0..3 {
        write(&mut log);
    }
    assert_eq!((log.read(SHARD, 1, 9).unwrap().len(), log.is_lost(SHARD)), (2, true));
    assert!(matches!(log.read(SHARD, 3, 9), Err(LogError::Damaged { offset: 3, .. })));
    assert_eq!(log.read(SHARD, 5, 9).unwrap().len(), 1);
    log.give_up_damage(SHARD);
    assert!(!log.is_lost(SHARD) && log.read(SHARD, 3, 9).is_err());
}

#[test]
fn a_topic_that_is_made_again_is_empty_and_the_oracles_know_the_former_one() {
    let mut log = SimLog::new(2);
    log.append(SHARD, 1, [0_u8].as_slice().into());
    let before = log.id();
    log.make_again();
    assert!(log.id() != before && log.is_lost(SHARD));
    assert_eq!((log.end_offset(SHARD), log.held(SHARD).len()), (Ok(0), 1));
    log.adopt();
    assert_eq!((log.is_lost(SHARD), log.held(SHARD).len()), (false, 0));
}

#[test]
fn a_partition_without_a_leader_answers_nobody_and_takes_nothing() {
    let mut log = SimLog::new(2);
    log.set_available(SHARD, false);
    assert!(log.publish(&[record(1)], 0, Fate::Written).is_err() && log.end_offset(SHARD).is_err());
    log.set_available(SHARD, true);
    assert_eq!(log.end_offset(SHARD), Ok(0));
}
