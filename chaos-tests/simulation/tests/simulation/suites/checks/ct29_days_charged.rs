use clicktally_chaos::checks::ct29_days_charged::DaysCharged;
use clicktally_proto::codec;
use clicktally_proto::command::{COMMAND_LEVEL, CampaignTerms, Command, DeliveredTerms, Outcome};
use clicktally_proto::delivery::{Delivery, LocalDay, LocalTime, Pacing};
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_proto::lease::{DrawLease, LeaseId};
use clicktally_state::group_state::GroupState;

#[test]
fn a_lease_beyond_the_day_is_found() {
    let terms = CampaignTerms::plain(7, 1, 100);
    let delivery =
        Delivery { daily_budget_micros: Some(50), pacing: Pacing::Even, ..Delivery::always(LocalTime::utc()) };
    let mut state = GroupState::new(GroupId(0));
    let draw = DrawLease { campaign_id: 7, amount_micros: 50, life_ms: 5_000, key: 1, secret: 9, log_now_ms: 0 };
    let mut outcomes = Vec::new();
    for command in [Command::SetDelivery(Box::new(DeliveredTerms { terms, delivery })), Command::DrawLease(draw)] {
        let index = 1 + outcomes.len() as u64;
        outcomes.push(state.apply(index, &codec::encode(&command).unwrap(), COMMAND_LEVEL).unwrap());
    }
    let drawn = Command::DrawLease(draw);
    let mut days = DaysCharged::default();
    assert_eq!(days.committed(&state, &drawn, &outcomes[1], &[]), None);
    days.spent.insert((7, LocalDay(0)), 1);
    assert_eq!(days.committed(&state, &drawn, &outcomes[1], &[]), None, "a repeat");
    let other = Outcome::LeaseDrawn { lease: LeaseId { ends_s: 5, granted_at: 9 }, secret: 9 };
    assert!(days.committed(&state, &drawn, &other, &[]).is_some());
}
