//! Whether a cluster can spare any one node now. Pure: the views of all nodes go in, refusals come out.

use std::collections::BTreeSet;

use clicktally_api::state::READY_STALENESS_MAX;

use super::nodes::{Answers, Group, View, answered};

/// The nodes answer at slightly different moments, so their applied entries differ a little.
const ENTRIES_BEHIND_MAX: u64 = 100;

/// Empty if any one node may stop.
pub(super) fn refusals(views: &Answers<View>) -> Vec<String> {
    let mut refusals = Vec::new();
    for (node, view) in views {
        match view {
            Err(error) => refusals.push(format!("node {node} does not answer: {error}")),
            Ok(view) => refusals.extend(
                view.halted.iter().map(|halt| format!("node {node} has halted {}: {}", halt.part, halt.reason)),
            ),
        }
    }
    let Some((_, first)) = answered(views).next() else {
        refusals.push("no node answers".to_owned());
        return refusals;
    };
    let leaving = first.nodes.iter().filter(|member| member.leaving);
    refusals.extend(leaving.map(|member| format!("node {} is stopping", member.node)));
    for group in &first.groups {
        refuse_group(group, views, &mut refusals);
    }
    refusals
}

fn refuse_group(group: &Group, views: &Answers<View>, refusals: &mut Vec<String>) {
    let id = group.group;
    let replicas: Vec<(u64, &Group)> =
        answered(views).filter_map(|(node, view)| Some((node, view.groups.get(usize::from(id))?))).collect();
    let newest = replicas.iter().map(|(_, replica)| replica.applied_index).max().unwrap_or(0);
    let mut current = BTreeSet::new();
    for (node, replica) in replicas {
        let behind = newest - replica.applied_index;
        let lag = match replica.staleness_ms {
            _ if behind > ENTRIES_BEHIND_MAX => format!("it lacks {behind} entries"),
            None => "it was never proven current".to_owned(),
            Some(ms) if u128::from(ms) > READY_STALENESS_MAX.as_millis() => format!("it was last current {ms} ms ago"),
            Some(_) => {
                current.insert(node);
                continue;
            }
        };
        refusals.push(format!("the replica of group {id} on node {node} is behind: {lag}"));
    }
    if group.leader.is_none() {
        refusals.push(format!("group {id} has no leader"));
    }
    if group.voters_are_changing {
        refusals.push(format!("group {id} is changing its voters"));
    }
    let (voters, healthy) = (group.voters.len(), group.voters.iter().filter(|voter| current.contains(*voter)).count());
    let quorum = voters / 2 + 1;
    if healthy <= quorum {
        let state = if healthy == quorum { "is at bare quorum" } else { "has no quorum" };
        refusals.push(format!("group {id} {state}: {healthy} of {voters} voters are current, and it needs {quorum}"));
    }
}

#[cfg(test)]
mod tests {
    use super::super::nodes::Halt;
    use super::*;

    /// Three voters and a learner, after `change` to the view of one node.
    fn refused(node: u64, change: fn(&mut View)) -> Vec<String> {
        let voters = vec![1, 2, 3];
        let group = Group { leader: Some(1), voters, applied_index: 500, staleness_ms: Some(40), ..Group::default() };
        let view = |id| {
            let mut view = View { node: id, nodes: Vec::new(), groups: vec![group.clone()], halted: Vec::new() };
            if id == node {
                change(&mut view);
            }
            (id, Ok(view))
        };
        refusals(&(1..=4).map(view).collect())
    }

    #[test]
    fn a_replica_that_is_behind_is_refused_and_a_voter_also_leaves_bare_quorum() {
        assert_eq!(refused(2, |view| view.groups[0].applied_index = 400), [""; 0]);
        assert_eq!(
            refused(4, |view| view.groups[0].applied_index = 399),
            ["the replica of group 0 on node 4 is behind: it lacks 101 entries"]
        );
        assert_eq!(
            refused(2, |view| view.groups[0].staleness_ms = Some(6_000)),
            [
                "the replica of group 0 on node 2 is behind: it was last current 6000 ms ago",
                "group 0 is at bare quorum: 2 of 3 voters are current, and it needs 2"
            ]
        );
    }

    #[test]
    fn a_single_voter_an_election_a_halted_part_and_silence_are_refused() {
        assert!(refused(1, |view| view.groups[0].voters = vec![1])[0].contains("bare quorum"));
        assert_eq!(refused(1, |view| view.groups[0].leader = None), ["group 0 has no leader"]);
        assert_eq!(refused(1, |view| view.groups[0].voters_are_changing = true), ["group 0 is changing its voters"]);
        let halted = refused(3, |view| view.halted.push(Halt { part: "archive".into(), reason: "full".into() }));
        assert_eq!(halted, ["node 3 has halted archive: full"]);
        assert_eq!(refusals(&Answers::from([(1, Err("timeout".to_owned()))]))[0], "node 1 does not answer: timeout");
    }
}
