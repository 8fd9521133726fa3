use clicktally_proto::checkpoint::{Checkpoint, Epoch, OutcomeCounts};
use clicktally_proto::codec;
use clicktally_proto::command::{
    AdEntry, AdMove, AssignShard, COMMAND_LEVEL, CampaignTerms, Command, DeliveredTerms, FinalBill, GroupSettings,
    KeepTexts, NightlyCredit, NodeRecord, Outcome, StateAuthor,
};
use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::counts::cell_counts::{CellDelta, CellId, CellKey, Counts};
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::delivery::{CampaignState, Delivery, LocalTime, Pacing};
use clicktally_proto::event_time::{EventTimeRules, Minute};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::seen_ids::SeenBlock;
use clicktally_proto::identity::shard_key::{GroupId, Place, ShardId};
use clicktally_proto::judged_clicks::{JudgedClick, JudgedClicks};
use clicktally_proto::lease::DrawLease;
use clicktally_proto::verdict::VerdictTier;

use super::format::FORMAT;
use super::*;
use crate::group_state::GroupState;

const GROUP: GroupId = GroupId(0);
/// Enough ads for the cells of one window to need several chunks.
const ADS: u64 = 2 * CELLS_PER_CHUNK as u64 + 100;

/// A metadata frame. Snapshots do not interpret its contents.
fn meta() -> Vec<u8> {
    codec::encode(&(4_u64, 77_u64)).unwrap()
}

/// A state with data in every section of a snapshot that it can have at level 9, or after its first hand-over.
fn state_of(hands_over_days: bool) -> GroupState {
    let mut state = GroupState::new(GROUP);
    let mut index = 0;
    let mut apply = |command: Command| {
        index += 1;
        state.apply(index, &codec::encode(&command).unwrap(), COMMAND_LEVEL).unwrap()
    };
    apply(Command::Configure(GroupSettings::new(1, EventTimeRules::default())));
    let (http_address, peer_address) = ("a".to_owned(), "b".to_owned());
    apply(Command::RegisterNode(NodeRecord { node: 1, http_address, peer_address, can_aggregate: true }));
    apply(Command::AssignShard(AssignShard { shard: ShardId(0), owner: Some(1), expected_epoch: Epoch(0) }));
    let terms = CampaignTerms { name: "spring".to_owned(), ..CampaignTerms::plain(3, 10, 1_000_000) };
    let delivery =
        Delivery { daily_budget_micros: Some(1_000_000), pacing: Pacing::Even, ..Delivery::always(LocalTime::utc()) };
    apply(Command::SetDelivery(Box::new(DeliveredTerms { terms, delivery })));
    apply(Command::KeepTexts(KeepTexts { span: None, texts: [TextId::of("spring").unwrap()][..].into() }));
    let ad = AdEntry { ad_id: 7, campaign_id: 3, expected_revision: None };
    apply(Command::SetAds {
        ads: vec![ad],
        handovers: vec![AdMove { ad_id: 7, at_ms: 1, from: 2 }],
        moves: Vec::new(),
    });
    let draw = DrawLease { campaign_id: 3, amount_micros: 50, life_ms: 5_000, key: 1, secret: 9, log_now_ms: 0 };
    assert!(matches!(apply(Command::DrawLease(draw)), Outcome::LeaseDrawn { .. }));
    let judged = |from, to, clicks| {
        let judged = JudgedClicks { topic: None, partition: 0, from, to, raw_topic: None, clicks };
        Command::JudgeClicks { judged, prices: Vec::new(), judged_max: None }
    };
    assert_eq!(apply(judged(0, 0, Vec::new())), Outcome::Done);
    for minute in [Minute(10), Minute(11)] {
        // The cells of the second minute have dimensions.
        let dimensions = Dimensions::of([b"", if minute.0 == 10 { b"" } else { b"US" }, b"", b""]);
        let cell = |ad_id| CellDelta {
            key: CellKey { minute, id: CellId { campaign_id: 3, ad_id, dimensions } },
            counts: Counts { clicks: 1, ..Counts::default() },
        };
        let mut cells: Vec<CellDelta> = (1..=ADS).map(cell).collect();
        let from = u64::from(minute.0 - 10) * ADS;
        let mut ids: Vec<Place> = (1..=ADS).map(|id| Place::of(ClickId(from + id))).collect();
        let outcome = apply(Command::lone(Checkpoint {
            shard: ShardId(0),
            epoch: Epoch(1),
            from,
            to: from + ADS,
            watermark_ms: 0,
            complete_to_ms: 5,
            outcomes: OutcomeCounts { read: ADS, counted: ADS, ..OutcomeCounts::default() },
            cells: CellBlock::pack(&mut cells),
            seen: vec![SeenBlock::pack(minute, &mut ids)],
        }));
        assert_eq!(outcome, Outcome::Done);
    }
    let click = JudgedClick {
        click_id: ClickId(1),
        campaign_id: 3,
        minute: Minute(10),
        shard: ShardId(0),
        offset: 0,
        is_valid: false,
        tier: VerdictTier::Review,
        decided_at_ms: 1,
    };
    assert_eq!(apply(judged(0, 1, vec![click])), Outcome::Done);
    let author = StateAuthor { name: "ops".to_owned(), is_operator: true, at_ms: 1 };
    apply(Command::SetCampaignState { campaign_id: 3, state: CampaignState::Paused, author: Some(author) });
    apply(Command::SetBilled {
        expected_revision: 0,
        amounts: vec![(3, 10)],
        credits: vec![(3, NightlyCredit { version: 1, ..NightlyCredit::default() })],
    });
    apply(Command::PublishBlocks { is_on: true });
    apply(Command::KeepAccounts { at_ms: 1, free_after_stop_ms: None });
    let bills = vec![(3, FinalBill::default())];
    assert_eq!(apply(Command::SetFinalBills { expected_revision: 13, open_day: 1, bills, at_ms: 1 }), Outcome::Done);
    if hands_over_days {
        assert_eq!(apply(Command::HandOver(Box::default())), Outcome::Done);
        state.marks.note(1, Minute(10), CellId::plain(3, 2), 1, 10);
    }
    state
}

fn state() -> GroupState {
    state_of(true)
}

fn whole() -> Vec<u8> {
    let mut bytes = Vec::new();
    let counted = encode(&meta(), &state(), &mut bytes).unwrap();
    assert_eq!(counted, bytes.len() as u64);
    bytes
}

/// Where each chunk begins, and its kind.
fn chunks(bytes: &[u8]) -> Vec<(usize, ChunkKind)> {
    let mut at = OPENING_BYTES;
    let mut chunks = Vec::new();
    while at < bytes.len() {
        chunks.push((at, ChunkKind::of(bytes[at]).unwrap()));
        let stored = u32::from_le_bytes(bytes[at + 5..at + 9].try_into().unwrap());
        at += CHUNK_HEAD_BYTES + stored as usize;
    }
    chunks
}

fn assert_refused(bytes: &[u8], what: &str) {
    assert!(
        matches!(decode(GROUP, &mut &*bytes, COMMAND_LEVEL), Err(SnapshotError::Damaged(_))),
        "decoded with {what}"
    );
    assert!(matches!(verify(&mut &*bytes, COMMAND_LEVEL), Err(SnapshotError::Damaged(_))), "verified with {what}");
}

#[test]
fn what_was_encoded_comes_back_and_is_the_same_bytes_again() {
    let bytes = whole();
    verify(&mut bytes.as_slice(), COMMAND_LEVEL).unwrap();
    assert_eq!(read_meta(&mut bytes.as_slice(), COMMAND_LEVEL).unwrap(), meta());
    let (found_meta, found) = decode(GROUP, &mut bytes.as_slice(), COMMAND_LEVEL).unwrap();
    assert_eq!((found_meta, &found), (meta(), &state()));
    assert_eq!(found.held().cells.cells, 2 * ADS);
    found.check().unwrap();
    let mut again = Vec::new();
    encode(&meta(), &found, &mut again).unwrap();
    assert!(again == bytes, "a restored state encodes to other bytes");
}

#[test]
fn a_bit_flipped_in_any_section_is_noticed() {
    let (bytes, mut of_level_9) = (whole(), Vec::new());
    encode(&meta(), &state_of(false), &mut of_level_9).unwrap();
    let (chunks, of_level_9) = (chunks(&bytes), chunks(&of_level_9));
    let is_written = |kind| chunks.iter().chain(&of_level_9).any(|(_, found)| found == kind);
    assert!(ChunkKind::ALL.iter().all(is_written), "{chunks:?}");
    let starts = chunks.iter().map(|(at, _)| *at).chain([bytes.len()]);
    // Flip each byte of the file's header and of every chunk's head, and the first, middle and last byte of each
    // chunk's data.
    let mut places: Vec<usize> = (0..OPENING_BYTES).collect();
    for ((start, _), end) in chunks.iter().zip(starts.skip(1)) {
        let stored = start + CHUNK_HEAD_BYTES;
        places.extend(*start..stored);
        places.extend([stored, (stored + end) / 2, end - 1]);
    }
    for at in places {
        let mut flipped = bytes.clone();
        flipped[at] ^= 0x10;
        assert_refused(&flipped, &format!("byte {at} flipped"));
    }
}

#[test]
fn a_snapshot_torn_anywhere_is_not_a_smaller_one() {
    let bytes = whole();
    for (start, kind) in chunks(&bytes) {
        for length in [start, start + 1, start + CHUNK_HEAD_BYTES + 1] {
            assert_refused(&bytes[..length], &format!("its end torn off at {length}, in {kind:?}"));
        }
    }
    assert_refused(&[], "nothing in it");
    let mut longer = bytes.clone();
    longer.push(0);
    assert_refused(&longer, "a byte behind its end");
}

#[test]
fn a_snapshot_of_another_build_is_not_damaged_and_says_which_build_it_wants() {
    for (format, remedy) in [(FORMAT_MIN - 1, "start this node with that build"), (FORMAT + 1, "upgrade this node")] {
        let mut bytes = whole();
        bytes[MAGIC.len()..MAGIC.len() + 2].copy_from_slice(&format.to_le_bytes());
        let checksum = crc32fast::hash(&bytes[..OPENING_BYTES - 4]).to_le_bytes();
        bytes[OPENING_BYTES - 4..OPENING_BYTES].copy_from_slice(&checksum);
        let error = verify(&mut bytes.as_slice(), COMMAND_LEVEL).unwrap_err();
        assert!(matches!(error, SnapshotError::Format { found, .. } if found == format), "{error}");
        assert!(error.to_string().contains(remedy), "{error}");
    }
}

#[test]
fn a_chunk_left_out_is_noticed_although_each_of_the_others_is_whole() {
    let bytes = whole();
    let chunks = chunks(&bytes);
    for (one, next) in chunks.iter().zip(&chunks[1..]) {
        let without = [&bytes[..one.0], &bytes[next.0..]].concat();
        assert_refused(&without, &format!("{:?} left out", one.1));
    }
}

#[test]
fn a_snapshot_of_another_group_is_refused() {
    let bytes = whole();
    assert!(matches!(decode(GroupId(1), &mut bytes.as_slice(), COMMAND_LEVEL), Err(SnapshotError::Damaged(_))));
}

#[test]
fn chunks_in_another_order_are_noticed_although_each_is_whole_and_none_is_missing() {
    let bytes = whole();
    let chunks = chunks(&bytes);
    let first = chunks.iter().position(|(_, kind)| *kind == ChunkKind::Cells).unwrap();
    let [(one, _), (other, ChunkKind::Cells), (end, _)] = chunks[first..first + 3] else { panic!("{chunks:?}") };
    let swapped = [&bytes[..one], &bytes[other..end], &bytes[one..other], &bytes[end..]].concat();
    assert_refused(&swapped, "two chunks of cells in each other's place");
}
