//! The rules of `[cluster] auto_join`: which id a node takes, and what it asks of a group. Pure.

use std::collections::BTreeMap;

use clicktally_proto::identity::ids::NodeId;
use clicktally_raft_store::peers::introduction::Introduction;

/// Peer addresses by node.
pub type Addresses = BTreeMap<NodeId, String>;

/// What a starting node knows.
pub struct Start<'a> {
    pub address: &'a str,
    /// `[cluster] peers`.
    pub founders: &'a Addresses,
    /// The id in the data folder.
    pub stored: Option<NodeId>,
    /// The answers from the other founders' addresses, about group 0.
    pub heard: &'a BTreeMap<String, Introduction>,
}

impl Start<'_> {
    /// Whether a node that only captures must still start as a member: the cluster may count on its vote.
    pub fn is_member(&self) -> bool {
        let has_address = |nodes: &Addresses| nodes.values().any(|address| address == self.address);
        let is_listed = self.heard.values().any(|peer| peer.is_fresh && has_address(&peer.members));
        has_address(self.founders) || is_listed || self.id_to_keep().is_some()
    }

    /// `None`: the node needs a new id and an empty folder.
    ///
    /// A node discards its data folder only if a fresh replica reports that the node was removed. A stale replica may
    /// have missed that the node was added. A founder that gets no answer keeps its id, and the store's admission check
    /// blocks it until most founders answer.
    pub fn id_to_keep(&self) -> Option<NodeId> {
        let mut heard = self.heard.values();
        if let Some(node) = self.stored {
            let is_removed = heard.any(|peer| peer.is_fresh && !peer.members.contains_key(&node));
            return (!is_removed).then_some(node);
        }
        let (node, _) = self.founders.iter().find(|(_, address)| *address == self.address)?;
        let is_used = heard.any(|peer| {
            let is_removed = !peer.members.is_empty() && !peer.members.contains_key(node);
            is_removed || peer.have_taken_part.contains(node) || !self.founders.contains_key(&peer.node)
        });
        (!is_used).then_some(*node)
    }

    /// The nodes that the store asks for admission and repair: those that have the founders' addresses now.
    ///
    /// Once a founder has been replaced, the result lacks `node`, so that it cannot bootstrap a second cluster.
    pub fn present_founders(&self, node: NodeId) -> Addresses {
        let present = |(founder, address): (&NodeId, &String)| {
            let heard = self.heard.get(address).map_or(*founder, |peer| peer.node);
            (if address == self.address { node } else { heard }, address.clone())
        };
        let mut founders: Addresses = self.founders.iter().map(present).collect();
        if founders != *self.founders {
            founders.remove(&node);
        }
        founders
    }
}

#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    Done,
    /// Remove this member, which previously had the node's address.
    Remove(NodeId),
    Add,
    /// The node was removed, and its folder may be that of another cluster.
    RefuseRemoved,
    /// The group knows the node under this other address.
    RefuseMoved(String),
}

/// The next change that makes `node` the only member at `address`.
pub fn next_step(node: NodeId, address: &str, may_be_added: bool, members: &Addresses) -> Step {
    let previous = members.iter().find(|(member, at)| **member != node && *at == address);
    match (members.get(&node), previous) {
        (Some(known), _) if known != address => Step::RefuseMoved(known.clone()),
        (None, _) if !may_be_added => Step::RefuseRemoved,
        (_, Some((previous, _))) => Step::Remove(*previous),
        (None, None) => Step::Add,
        (Some(_), None) => Step::Done,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(nodes: &[(NodeId, &str)]) -> Addresses {
        nodes.iter().map(|(node, address)| (*node, (*address).to_owned())).collect()
    }

    fn founders() -> Addresses {
        addresses(&[(1, "a"), (2, "b"), (3, "c")])
    }

    /// The id that the node at `address` keeps, if the node at "a" answers so.
    fn kept(address: &str, stored: Option<NodeId>, answer: Option<Introduction>) -> Option<NodeId> {
        let heard = answer.into_iter().map(|answer| ("a".to_owned(), answer)).collect();
        Start { address, founders: &founders(), stored, heard: &heard }.id_to_keep()
    }

    #[test]
    fn an_empty_folder_gets_a_founders_id_only_while_that_id_is_unused() {
        let starting = Introduction { node: 1, ..Introduction::default() };
        let begun = Introduction { members: founders(), have_taken_part: [1, 2].into(), ..starting.clone() };
        for answer in [None, Some(starting.clone()), Some(begun.clone())] {
            assert_eq!(kept("c", None, answer.clone()), Some(3));
            assert_eq!(kept("d", None, answer), None);
        }
        assert_eq!(kept("b", None, Some(begun)), None, "its disk was lost");
        let replaced = addresses(&[(1, "a"), (2, "b"), (77, "c")]);
        assert_eq!(kept("c", None, Some(Introduction { members: replaced, ..starting.clone() })), None);
        assert_eq!(kept("c", None, Some(Introduction { node: 77, ..starting })), None, "the cluster has begun");
    }

    #[test]
    fn only_a_fresh_replica_makes_a_node_give_up_its_folder() {
        let answer = |is_fresh| Some(Introduction { node: 1, is_fresh, members: founders(), ..Default::default() });
        assert_eq!(kept("c", Some(3), answer(true)), Some(3));
        assert_eq!(kept("d", Some(77), None), Some(77));
        assert_eq!(kept("d", Some(77), answer(false)), Some(77));
        assert_eq!(kept("d", Some(77), answer(true)), None);
    }

    #[test]
    fn a_capture_node_stays_a_member_until_it_is_removed() {
        let is_member = |address, stored, members: Option<Addresses>| {
            let answer = members.map(|members| Introduction { is_fresh: true, members, ..Default::default() });
            let heard = answer.into_iter().map(|answer| ("a".to_owned(), answer)).collect();
            Start { address, founders: &founders(), stored, heard: &heard }.is_member()
        };
        let listed = || Some(addresses(&[(1, "a"), (77, "d")]));
        assert!(is_member("c", None, None) && is_member("d", Some(77), None));
        assert!(is_member("d", Some(77), listed()) && is_member("d", None, listed()));
        assert!(!is_member("d", Some(77), Some(founders())) && !is_member("d", None, None));
    }

    #[test]
    fn after_a_replacement_the_store_asks_the_new_node_and_founds_nothing() {
        let present = |node, at_a| {
            let heard = BTreeMap::from([("a".to_owned(), Introduction { node: at_a, ..Default::default() })]);
            Start { address: "c", founders: &founders(), stored: None, heard: &heard }.present_founders(node)
        };
        assert_eq!(present(3, 1), founders());
        assert_eq!(present(3, 77), addresses(&[(2, "b"), (77, "a")]));
        assert_eq!(present(88, 1), addresses(&[(1, "a"), (2, "b")]));
    }

    #[test]
    fn a_new_node_removes_the_previous_one_at_its_address_and_no_other() {
        assert_eq!(next_step(77, "c", true, &founders()), Step::Remove(3));
        assert_eq!(next_step(77, "d", true, &founders()), Step::Add);
        assert_eq!(next_step(3, "c", false, &founders()), Step::Done);
        assert_eq!(next_step(77, "c", false, &founders()), Step::RefuseRemoved);
        assert_eq!(next_step(3, "b", true, &founders()), Step::RefuseMoved("c".to_owned()));
    }
}
