use std::collections::{BTreeMap, BTreeSet};

use clicktally_chaos::oracle::Counts;
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;
use clicktally_proto::event_time::EventTimeRules;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use clicktally_simulation::click_oracle::{ClickOracle, CommittedWatermark, Instance};
use clicktally_simulation::sim_log::SimLog;

const RULES: EventTimeRules =
    EventTimeRules { out_of_orderness_ms: 0, allowed_lateness_ms: 0, retain_final_ms: 0, max_ahead_ms: 60_000 };

fn own_id(n: u64) -> u64 {
    (n * 1_000..)
        .find(|id| Partitioner::new(1).shard(1, clicktally_proto::identity::ids::ClickId(*id)) == ShardId(3))
        .unwrap()
}

fn write(log: &mut SimLog, id: u64, event_time_ms: u64) {
    let click = Click { click_id: id, campaign_id: 1, ad_id: 5, event_time_ms, ..Click::default() };
    log.append(ShardId(3), 1_000_000, encode_record(&[click]).into());
}

#[test]
fn a_proof_makes_late_what_comes_behind_it_and_nothing_before() {
    let (mut log, mut oracle) = (SimLog::new(16), ClickOracle::new(Partitioner::new(1), RULES));
    for n in [1, 2] {
        write(&mut log, own_id(n), 30_000);
    }
    oracle.read_on(&log, ShardId(3));
    oracle.note_committed(ShardId(3), CommittedWatermark { to: 1, watermark_ms: 60_000 });
    let expected = oracle.expect(&BTreeMap::new(), &BTreeMap::new());
    assert_eq!(expected.counts, Counts::from([((5, 0), 1)]));
    assert_eq!(expected.late, BTreeSet::from([Instance { shard: ShardId(3), offset: 1, click_id: own_id(2) }]));
}

#[test]
fn an_owner_without_the_proof_still_knows_the_ids_of_the_minute() {
    let (mut log, mut oracle) = (SimLog::new(16), ClickOracle::new(Partitioner::new(1), RULES));
    for n in [1, 1, 2, 3] {
        write(&mut log, own_id(n), 30_000);
    }
    oracle.read_on(&log, ShardId(3));
    oracle.note_committed(ShardId(3), CommittedWatermark { to: 1, watermark_ms: 60_000 });
    let late = BTreeSet::from([Instance { shard: ShardId(3), offset: 3, click_id: own_id(3) }]);
    let expected = oracle.expect(&BTreeMap::from([(ShardId(3), late)]), &BTreeMap::new());
    let outcomes = expected.outcomes[&3];
    assert_eq!((outcomes.read, outcomes.counted, outcomes.duplicate, outcomes.late), (4, 2, 1, 1));
}

#[test]
fn what_is_skipped_is_in_the_log_and_counts_for_nothing() {
    let (mut log, mut oracle) = (SimLog::new(16), ClickOracle::new(Partitioner::new(1), RULES));
    for (n, at) in [(1, 30_000), (2, 90_000), (3, 31_000)] {
        write(&mut log, own_id(n), at);
    }
    oracle.read_on(&log, ShardId(3));
    oracle.skip(ShardId(3), 1..2);
    let expected = oracle.expect(&BTreeMap::new(), &BTreeMap::new());
    assert_eq!(expected.counts, Counts::from([((5, 0), 2)]), "the skipped click closes no window");
    assert_eq!((expected.outcomes[&3].read, expected.ids.len()), (2, 3));
    assert_eq!(oracle.newest_event_ms(ShardId(3), 2), 30_000);
    assert_eq!(oracle.given_up(), BTreeSet::from([Instance { shard: ShardId(3), offset: 1, click_id: own_id(2) }]));
}

#[test]
fn what_was_counted_in_a_former_topic_stays_and_its_repeats_are_no_clicks() {
    let (mut log, mut oracle) = (SimLog::new(16), ClickOracle::new(Partitioner::new(1), RULES));
    for n in [1, 2, 3] {
        write(&mut log, own_id(n), 30_000);
    }
    oracle.read_on(&log, ShardId(3));
    log.make_again();
    oracle.begin_log(ShardId(3), 2);
    log.adopt();
    for n in [2, 4] {
        write(&mut log, own_id(n), 30_000);
    }
    oracle.read_on(&log, ShardId(3));
    let expected = oracle.expect(&BTreeMap::new(), &BTreeMap::new());
    assert_eq!(expected.counts, Counts::from([((5, 0), 3)]));
    assert_eq!((expected.outcomes[&3].read, expected.outcomes[&3].duplicate), (4, 1));
    assert_eq!(oracle.given_up(), BTreeSet::from([Instance { shard: ShardId(3), offset: 2, click_id: own_id(3) }]));
    assert_eq!(oracle.arrival_ms(ShardId(3), 2), None);
}

#[test]
fn a_repeat_is_one_click_as_long_as_its_minute_is_open() {
    let (mut log, mut oracle) = (SimLog::new(16), ClickOracle::new(Partitioner::new(1), RULES));
    for (n, at) in [(1, 30_000), (1, 31_000), (2, 200_000), (1, 30_000)] {
        write(&mut log, own_id(n), at);
    }
    oracle.read_on(&log, ShardId(3));
    let expected = oracle.expect(&BTreeMap::new(), &BTreeMap::new());
    assert_eq!(expected.counts, Counts::from([((5, 0), 1), ((5, 3), 1)]));
    let outcomes = expected.outcomes[&3];
    assert_eq!((outcomes.read, outcomes.counted, outcomes.duplicate, outcomes.late), (4, 2, 1, 1));
}
