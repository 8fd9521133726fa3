use std::collections::BTreeSet;

use clicktally_chaos::checks::ct31_credited_once::CreditedOnce;
use clicktally_proto::command::{Command, Outcome};
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::{GroupId, ShardId};
use clicktally_proto::judged_clicks::{JudgedClick, JudgedClicks};
use clicktally_proto::verdict::VerdictTier;
use clicktally_state::group_state::GroupState;

#[test]
fn a_verdict_that_is_read_twice_and_a_click_that_was_never_charged_are_found() {
    let state = GroupState::new(GroupId(0));
    let click = JudgedClick {
        click_id: ClickId(5),
        campaign_id: 7,
        minute: Minute(1),
        shard: ShardId(0),
        offset: 0,
        is_valid: false,
        tier: VerdictTier::Review,
        decided_at_ms: 1,
    };
    let judged = |from, to| {
        let (topic, raw_topic) = (None, None);
        let judged = JudgedClicks { topic, partition: 0, from, to, raw_topic, clicks: vec![click] };
        Command::JudgeClicks { judged, prices: Vec::new(), judged_max: None }
    };
    let mut credited = CreditedOnce::default();
    let (changes, found) = credited.committed(&state, &judged(0, 1), &Outcome::Done);
    assert!(changes.len() == 1 && changes[0].is_given_back && found.is_none());
    let (changes, found) = credited.committed(&state, &judged(1, 2), &Outcome::Done);
    assert!(changes.is_empty() && found.is_none());
    assert!(credited.committed(&state, &judged(1, 2), &Outcome::Done).1.is_some());
    assert_eq!(credited.check_charged(&BTreeSet::from([5])), None);
    assert!(credited.check_charged(&BTreeSet::from([6])).is_some());
}
