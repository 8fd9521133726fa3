//! What a campaign takes in the memory of each replica, measured at the most that a group may have.
//!
//! The counter replaces the allocator of the whole program, and would distort the measurements among the unit tests of
//! `raft-store/state`. It counts for each thread, so other tests do not change the figure.

use clicktally_proto::codec;
use clicktally_proto::command::{COMMAND_LEVEL, CampaignTerms, Command, Outcome};
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_state::group_state::GroupState;
use clicktally_state::limits::CAMPAIGNS_MAX;

/// `docs/performance.md` has this figure.
const BYTES_A_CAMPAIGN_MAX: usize = 200;

#[test]
#[allow(clippy::print_stdout)] // The figure is published.
fn a_full_group_of_campaigns_takes_what_is_published() {
    let mut state = GroupState::new(GroupId(0));
    let allocated = allocation_counter::measure(|| {
        for campaign_id in 1..=CAMPAIGNS_MAX as u64 {
            let name = format!("campaign_{campaign_id}");
            let terms = CampaignTerms { name, ..CampaignTerms::plain(campaign_id, 250_000, 1_000_000_000) };
            let command = codec::encode(&Command::SetCampaign(terms)).unwrap();
            let outcome = state.apply(campaign_id, &command, COMMAND_LEVEL).unwrap();
            assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
        }
    });
    let bytes = usize::try_from(allocated.bytes_current).unwrap() / CAMPAIGNS_MAX;
    println!("{bytes} bytes a campaign");
    assert!(bytes <= BYTES_A_CAMPAIGN_MAX, "{bytes} bytes a campaign");
}
