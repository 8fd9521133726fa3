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
