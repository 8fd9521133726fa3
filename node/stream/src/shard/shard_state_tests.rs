//! Records at the limits: dated ahead, too large, between markers of transactions, and the first after a start.

use clicktally_proto::checkpoint::Epoch;
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::{Click, RECORD_BYTES_MAX};
use clicktally_proto::click::view::decode_record_owned;
use clicktally_proto::click_log::LogRecord;
use clicktally_proto::counts::window_count::LateClick;
use clicktally_proto::event_time::{EventTimeRules, WINDOW_MS};
use clicktally_proto::identity::id_text::{TWINS, id_of};
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use clicktally_proto::log_time::LogMillis;
use clicktally_proto::region::Heartbeat;
use clicktally_state::shards::ShardEntry;
use prost::Message;

use super::shard_state::{FIRST_CLICKS_MAX, PENDING_CLICKS_MAX, ShardState, ShardTerms};

fn terms() -> ShardTerms {
    ShardTerms {
        shard: ShardId(3),
        epoch: Epoch(1),
        partitioner: Partitioner::new(1),
        event_time: EventTimeRules::default(),
    }
}

#[test]
fn clicks_dated_ahead_do_not_move_the_watermark_beyond_their_arrival() {
    let terms = terms();
    let mut state = ShardState::restore(terms, &ShardEntry::default(), &[]).unwrap();
    let arrival_ms = 100 * WINDOW_MS;
    let mut take = |event_time_ms: u64| {
        let is_own = |id: &u64| terms.partitioner.shard(7, ClickId(*id)) == terms.shard;
        let click_id = (event_time_ms..).find(is_own).unwrap();
        let click = Click { click_id, campaign_id: 7, ad_id: 1, event_time_ms, ..Click::default() };
        let (offset, value) = (state.position(), encode_record(&[click]));
        state.take(LogRecord { offset, arrival_ms, value: &value });
        state.watermark_ms()
    };
    let EventTimeRules { out_of_orderness_ms, allowed_lateness_ms, max_ahead_ms, .. } = terms.event_time;
    assert_eq!(take(arrival_ms + max_ahead_ms), arrival_ms - out_of_orderness_ms);
    assert_eq!(take(arrival_ms), arrival_ms - out_of_orderness_ms);
    // If the first click had moved the watermark, this one would be late.
    take(arrival_ms - allowed_lateness_ms);
    assert_eq!((state.outcomes().counted, state.outcomes().late), (3, 0));
}

/// Each of these once stopped its shard for good, because the log does not take a copy of it.
#[test]
fn no_record_is_too_large_to_be_set_aside_or_sent_on() {
    let terms = terms();
    let stray = |from: u64| {
        (from..).find(|id| terms.partitioner.shard(7, ClickId(*id)) != terms.shard).expect("ids of other shards")
    };
    let click = |n: u64, user_bytes: usize| {
        let user_id = "u".repeat(user_bytes);
        Click { click_id: stray(n * 1_000), campaign_id: 7, ad_id: 1, event_time_ms: 1, user_id, ..Click::default() }
    };
    let giant_text = format!("{{\"click_id\":1,\"campaign_id\":\"{}\"}}", "x".repeat(2_200_000));
    let cases: [(&str, Vec<u8>, u64, u64); 5] = [
        ("a giant JSON text", giant_text.into_bytes(), 0, 1),
        ("garbage above the producer's limit", vec![0xff; 5 << 20], 0, 1),
        ("a record above every limit", vec![0xff; RECORD_BYTES_MAX + 1], 0, 1),
        ("foreign clicks, packed", encode_record(&(1..=8).map(|n| click(n, 900_000)).collect::<Vec<_>>()), 8, 0),
        ("a giant foreign click", encode_record(&[click(1, 10), click(2, 5 << 20)]), 1, 1),
    ];
    for (case, value, misrouted, quarantined) in cases {
        let mut state = ShardState::restore(terms, &ShardEntry::default(), &[]).unwrap();
        state.take(LogRecord { offset: 0, arrival_ms: 1, value: &value });
        let outcomes = *state.outcomes();
        assert_eq!((outcomes.misrouted, outcomes.quarantined), (misrouted, quarantined), "{case}");
        let cut = state.cut().unwrap();
        assert!(!cut.out_records.is_empty() && cut.checkpoint.to == 1, "{case}");
        assert!(cut.out_records.iter().all(|out| out.value.len() <= 1 << 20), "{case}");
    }
}

/// A transaction ends with a marker, which no reader hands over.
#[test]
fn a_marker_at_the_end_of_a_partition_is_read_and_committed() {
    let terms = terms();
    let entry = ShardEntry { committed_offset: 10, ..ShardEntry::default() };
    let mut state = ShardState::restore(terms, &entry, &[]).unwrap();
    state.take(LogRecord { offset: 12, arrival_ms: 1, value: b"garbage" });
    state.pass_to(14);
    state.note_end(LogMillis(1_000_000), 14);
    assert_eq!(state.watermark_ms(), 1_000_000 - terms.event_time.out_of_orderness_ms);
    let range = |state: &mut ShardState| state.cut().map(|cut| (cut.checkpoint.from, cut.checkpoint.to));
    assert_eq!(range(&mut state), Some((10, 14)));
    // A partition may hold markers and aborted records only.
    state.pass_to(15);
    assert_eq!(range(&mut state), Some((14, 15)));
    assert_eq!(range(&mut state), None);
}

#[test]
fn only_an_end_at_the_position_proves_a_shard_empty() {
    let terms = terms();
    let entry = ShardEntry { committed_offset: 10, ..ShardEntry::default() };
    let watermark_ms = |end: u64| {
        let mut state = ShardState::restore(terms, &entry, &[]).unwrap();
        state.note_end(LogMillis(1_000_000), end);
        state.watermark_ms()
    };
    assert_eq!(watermark_ms(10), 1_000_000 - terms.event_time.out_of_orderness_ms);
    assert_eq!(watermark_ms(11), 0, "there is more to read");
    assert_eq!(watermark_ms(9), 0, "the log has lost records");
}

/// The first checkpoints of all shards may need the memory that the group keeps in reserve.
#[test]
fn the_first_cut_after_a_start_is_small() {
    let mut state = ShardState::restore(terms(), &ShardEntry::default(), &[]).unwrap();
    let records_until_full = |state: &mut ShardState| {
        let from = state.position();
        while !state.is_full() {
            // It counts as one click.
            state.take(LogRecord { offset: state.position(), arrival_ms: 1, value: b"" });
        }
        state.cut().unwrap();
        state.position() - from
    };
    // A proof of emptiness has no record.
    state.prove_empty(LogMillis(1));
    assert_eq!(state.cut().map(|cut| cut.records), Some(0));
    assert_eq!(records_until_full(&mut state), FIRST_CLICKS_MAX);
    assert_eq!(records_until_full(&mut state), PENDING_CLICKS_MAX);
}

#[test]
fn a_late_click_is_reported_in_the_words_of_its_sender() {
    let terms = terms();
    let mut state = ShardState::restore(terms, &ShardEntry::default(), &[]).unwrap();
    state.prove_empty(LogMillis(100 * 60 * WINDOW_MS));
    let click = |click_id: u64| {
        let (ad_text, campaign_text) = ("ad_456".to_owned(), "7".to_owned());
        let click = Click { click_id, ad_text, campaign_text, event_time_ms: 1, ..Click::default() };
        // Readers derive the ids.
        decode_record_owned(&encode_record(&[click])).unwrap().remove(0)
    };
    let is_own = |click: &Click| terms.partitioner.shard(click.campaign_id, click.id()) == terms.shard;
    let own = (1..).map(click).find(is_own).unwrap();
    state.take(LogRecord { offset: 0, arrival_ms: 1, value: &encode_record(&[own]) });
    let out = state.cut().unwrap().out_records;
    let late = LateClick::decode(&*out[0].value).unwrap();
    assert_eq!((late.ad_text.as_str(), late.campaign_text.as_str(), late.campaign_id), ("ad_456", "", 7));
}

/// Clicks wait to be counted, so the one to set aside may be in a record that the reader has let go.
#[test]
fn the_first_text_of_an_id_is_counted_however_its_clicks_are_packed() {
    let terms = terms();
    let ids = (1..).filter(|id| terms.partitioner.shard(7, ClickId(*id)) == terms.shard);
    let click = |(n, click_id): (usize, u64)| {
        let ad_text = ["", "ad_1", TWINS[0], TWINS[1]][n % 4].to_owned();
        Click { click_id, campaign_id: 7, ad_id: 1, ad_text, event_time_ms: 1, ..Click::default() }
    };
    let clicks: Vec<Click> = ids.take(200).enumerate().map(click).collect();
    for sizes in [[1, 1], [3, 1], [1, 2], [1, 99]] {
        let mut state = ShardState::restore(terms, &ShardEntry::default(), &[]).unwrap();
        let (mut rest, mut sizes) = (clicks.as_slice(), sizes.into_iter().cycle());
        while let Some(packed) =
            sizes.next().filter(|_| !rest.is_empty()).and_then(|size| rest.split_off(..size.min(rest.len())))
        {
            state.take(LogRecord { offset: state.position(), arrival_ms: 1, value: &encode_record(packed) });
        }
        let cut = state.cut().unwrap();
        let outcomes = cut.checkpoint.outcomes;
        assert_eq!((outcomes.counted, outcomes.quarantined, cut.out_records.len()), (150, 50, 50));
        let names_the_second = |value: &[u8]| value.windows(TWINS[1].len()).any(|text| text == TWINS[1].as_bytes());
        assert!(cut.out_records.iter().all(|record| names_the_second(&record.value)));
        let cells = cut.checkpoint.cells.unpack().unwrap();
        assert!(cells.len() == 3 && cells.iter().all(|cell| cell.counts.clicks == 50));
        assert!(cells.iter().any(|cell| Ok(cell.key.id.ad_id) == id_of(TWINS[0])));
    }
}

#[test]
fn a_heartbeat_is_no_click_and_goes_into_the_checkpoint_that_passes_it() {
    let mut state = ShardState::restore(terms(), &ShardEntry::default(), &[]).unwrap();
    let heartbeat = Heartbeat { region: "us".to_owned(), written_ms: 7, complete_to_ms: 7, ..Heartbeat::default() };
    state.take(LogRecord { offset: 0, arrival_ms: 9, value: &heartbeat.to_record() });
    let cut = state.cut().unwrap();
    assert_eq!((cut.checkpoint.to, cut.checkpoint.outcomes.read, cut.out_records.len()), (1, 0, 0));
    assert_eq!(cut.heartbeats[0].newest, heartbeat);
    assert!(state.is_first_cut());
}

#[test]
fn a_cut_sums_its_valid_late_clicks_for_the_budgets() {
    let entry = ShardEntry { watermark_ms: 100 * WINDOW_MS, ..ShardEntry::default() };
    let mut state = ShardState::restore(terms(), &entry, &[]).unwrap();
    let own = (1..).filter(|id| terms().partitioner.shard(7, ClickId(*id)) == terms().shard);
    let click = |(click_id, evidence)| Click {
        click_id,
        campaign_id: 7,
        ad_id: 1,
        event_time_ms: WINDOW_MS,
        evidence,
        ..Click::default()
    };
    let clicks: Vec<Click> = own.zip([0, 0, 1]).map(click).collect();
    state.take(LogRecord { offset: 0, arrival_ms: 100 * WINDOW_MS, value: &encode_record(&clicks) });
    let late = state.cut().unwrap().late;
    assert_eq!(late.iter().map(|late| (late.campaign_id, late.minute.0, late.clicks)).collect::<Vec<_>>(), [(7, 1, 2)]);
}
