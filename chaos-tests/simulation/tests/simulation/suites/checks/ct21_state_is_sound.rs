use clicktally_chaos::checks::ct21_state_is_sound::check;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_state::group_state::GroupState;

#[test]
fn a_new_state_is_sound() {
    assert_eq!(check(0, &GroupState::new(GroupId(0))), Ok(()));
}
