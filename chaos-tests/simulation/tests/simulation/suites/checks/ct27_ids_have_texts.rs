use clicktally_chaos::checks::ct27_ids_have_texts::check;
use clicktally_proto::checkpoint::{Checkpoint, Epoch, OutcomeCounts};
use clicktally_proto::codec;
use clicktally_proto::command::{AssignShard, COMMAND_LEVEL, Command, KeepTexts, NodeRecord};
use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::counts::cell_counts::{CellDelta, CellKey, Counts};
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::id_text::{TextId, TextSpan};
use clicktally_proto::identity::shard_key::{GroupId, ShardId};
use clicktally_state::group_state::GroupState;

#[test]
fn a_count_without_its_text_is_found() {
    let (shard, minute, ad) = (ShardId(0), Minute(5), TextId::of("ad_456").unwrap());
    let key = CellKey::plain(minute, 3, ad.id);
    let checkpoint = Checkpoint {
        shard,
        epoch: Epoch(1),
        from: 0,
        to: 1,
        watermark_ms: 0,
        complete_to_ms: 0,
        outcomes: OutcomeCounts { read: 1, counted: 1, ..OutcomeCounts::default() },
        cells: CellBlock::pack(&mut [CellDelta { key, counts: Counts { clicks: 1, ..Counts::default() } }]),
        seen: Vec::new(),
    };
    let (http_address, peer_address) = ("a".to_owned(), "b".to_owned());
    let mut state = GroupState::new(GroupId(0));
    for (index, command) in (1..).zip([
        Command::RegisterNode(NodeRecord { node: 1, http_address, peer_address, can_aggregate: true }),
        Command::AssignShard(AssignShard { shard, owner: Some(1), expected_epoch: Epoch(0) }),
        Command::lone(checkpoint),
    ]) {
        state.apply(index, &codec::encode(&command).unwrap(), COMMAND_LEVEL).unwrap();
    }
    assert!(check(&state).is_some());
    let texts = Command::KeepTexts(KeepTexts { span: Some(TextSpan::of(minute)), texts: [ad][..].into() });
    state.apply(9, &codec::encode(&texts).unwrap(), COMMAND_LEVEL).unwrap();
    assert_eq!(check(&state), None);
}
