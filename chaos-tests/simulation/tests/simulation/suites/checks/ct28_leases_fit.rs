use clicktally_chaos::checks::ct28_leases_fit::LeasesFit;
use clicktally_proto::codec;
use clicktally_proto::command::{COMMAND_LEVEL, CampaignTerms, Command, Outcome};
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_proto::lease::{DrawLease, LeaseId, LeaseToken, SettleLease};
use clicktally_state::group_state::GroupState;

#[test]
fn a_lease_too_many_and_money_that_comes_back_too_early_are_found() {
    let mut state = GroupState::new(GroupId(0));
    let mut index = 0;
    let mut apply = |command: &Command| {
        index += 1;
        let outcome = state.apply(index, &codec::encode(command).unwrap(), COMMAND_LEVEL).unwrap();
        (state.clone(), outcome)
    };
    apply(&Command::SetCampaign(CampaignTerms::plain(7, 1, 100)));
    let draw = DrawLease { campaign_id: 7, amount_micros: 60, life_ms: 5_000, key: 1, secret: 9, log_now_ms: 0 };
    let mut fit = LeasesFit::default();
    let (state, outcome) = apply(&Command::DrawLease(draw));
    assert_eq!(fit.committed(&state, &Command::DrawLease(draw), &outcome), None);
    // As if the group had granted another one.
    let other = LeaseId { ends_s: 5, granted_at: 9 };
    let second = Command::DrawLease(DrawLease { key: 2, ..draw });
    assert!(fit.committed(&state, &second, &Outcome::LeaseDrawn { lease: other, secret: 9 }).is_some());
    let Outcome::LeaseDrawn { lease: id, secret } = outcome else { panic!("{outcome:?}") };
    let mut fit = LeasesFit::default();
    fit.committed(&state, &Command::DrawLease(draw), &outcome);
    let lease = LeaseToken { campaign_id: 7, id, secret };
    let settle = Command::SettleLease(SettleLease { lease, used_micros: 60, log_now_ms: 0 });
    let (mut early, outcome) = apply(&settle);
    assert_eq!(fit.committed(&early, &settle, &outcome), None);
    early = GroupState::new(GroupId(0));
    assert!(fit.committed(&early, &Command::RemoveNode(1), &Outcome::Done).is_some());
}
