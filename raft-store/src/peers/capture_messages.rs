//! The call of a capture node without a replica to the leader of group 0. Append variants, and never change one.

use std::collections::BTreeMap;

use clicktally_proto::command::AdMove;
use clicktally_proto::event_time::EventTimeRules;
use clicktally_proto::identity::ids::NodeId;
use clicktally_state::catalogue_changes::{CatalogueChanges, ChangeCursor};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CaptureRequest {
    Renew(Renewal),
    /// This incarnation mints no more.
    Release(u64),
}

/// Takes or renews a worker id, and asks for changes of the catalogue.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Renewal {
    /// Drawn at random by each process, and never 0.
    pub incarnation: u64,
    /// The incarnation of the previous process on this disk; 0 for none.
    pub previous: u64,
    /// The worker id of the last answer.
    pub worker: Option<u16>,
    /// A new worker id must be unique within the range of a region.
    pub is_regional: bool,
    /// One for each group.
    pub cursors: Vec<ChangeCursor>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Renewed {
    pub node: NodeId,
    pub worker: u16,
    /// The peer address of each member.
    pub members: BTreeMap<NodeId, String>,
    /// In order of group.
    pub rules: Vec<EventTimeRules>,
    /// By the index of the group. A group without changes is left out.
    pub changes: Vec<(usize, CatalogueChanges)>,
    /// More changes wait.
    pub is_behind: bool,
}

/// An answer, and the handovers of each of its pages.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WithHandovers(Renewed, Vec<Vec<AdMove>>);

impl From<Renewed> for WithHandovers {
    fn from(renewed: Renewed) -> WithHandovers {
        let handovers = renewed.changes.iter().map(|(_, page)| page.handovers.clone()).collect();
        WithHandovers(renewed, handovers)
    }
}

impl From<WithHandovers> for Renewed {
    fn from(WithHandovers(mut renewed, handovers): WithHandovers) -> Renewed {
        renewed.changes.iter_mut().zip(handovers).for_each(|((_, page), handovers)| page.handovers = handovers);
        renewed
    }
}

/// As [`WithHandovers`], and the moves of each page.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WithMoves(WithHandovers, Vec<Vec<AdMove>>);

impl From<Renewed> for WithMoves {
    fn from(renewed: Renewed) -> WithMoves {
        let moves = renewed.changes.iter().map(|(_, page)| page.moves.clone()).collect();
        WithMoves(renewed.into(), moves)
    }
}

impl From<WithMoves> for Renewed {
    fn from(WithMoves(answer, moves): WithMoves) -> Renewed {
        let mut renewed = Renewed::from(answer);
        renewed.changes.iter_mut().zip(moves).for_each(|((_, page), moves)| page.moves = moves);
        renewed
    }
}
