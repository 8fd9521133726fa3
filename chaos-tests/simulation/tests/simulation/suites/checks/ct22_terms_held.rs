use clicktally_chaos::checks::Invariant;
use clicktally_chaos::checks::ct22_terms_held::TermsHeld;
use clicktally_proto::codec;
use clicktally_proto::command::{COMMAND_LEVEL, CampaignTerms, Command, Outcome};
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_state::group_state::GroupState;

fn set(name: &str) -> Command {
    Command::SetCampaign(CampaignTerms { name: name.to_owned(), ..CampaignTerms::plain(7, 1, 1) })
}

#[test]
fn terms_that_are_forgotten_are_found_and_those_reported_are_not_missed() {
    let (mut state, mut held) = (GroupState::new(GroupId(0)), TermsHeld::default());
    let mut entries = [Command::TermsExported { through_revision: 1 }, set("a"), set("b"), set("c")].into_iter();
    let mut index = 0;
    let mut next = |state: &mut GroupState, held: &mut TermsHeld, command: Command| {
        index += 1;
        let outcome = state.apply(index, &codec::encode(&command).unwrap(), COMMAND_LEVEL).unwrap();
        held.committed(state, &command, &outcome)
    };
    assert!(entries.all(|command| next(&mut state, &mut held, command).is_none()));
    assert_eq!(next(&mut state, &mut held, Command::TermsExported { through_revision: 2 }), None);
    // Another state has the same campaign and nothing that was replaced.
    let mut other = GroupState::new(GroupId(0));
    other.apply(9, &codec::encode(&set("c")).unwrap(), COMMAND_LEVEL).unwrap();
    let found = held.committed(&other, &Command::RemoveNode(1), &Outcome::Done);
    assert!(found.is_some_and(|violation| violation.invariant == Invariant::TermsHeld));
}
