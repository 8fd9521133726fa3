//! The call of a capture node without a replica to the leader of group 0. Append variants, and never change one.

use std::collections::BTreeMap;

use clicktally_proto::command::AdMove;
use clicktally_proto::event_time::EventTimeRules;
use clicktally_proto::identity::ids::NodeId;
use clicktally_state::catalogue_changes::{CatalogueChanges, ChangeCursor};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CaptureRequest {
    /// Only releases before 0.4.0 send it, and it is refused. It keeps the number of the next variant.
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

/// [`Renewed`] as it is sent: with the handovers and then the moves of each of its pages, which a page does not encode.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WithMoves(Renewed, Vec<Vec<AdMove>>, Vec<Vec<AdMove>>);

impl From<Renewed> for WithMoves {
    fn from(renewed: Renewed) -> WithMoves {
        let pages = renewed.changes.iter().map(|(_, page)| (page.handovers.clone(), page.moves.clone()));
        let (handovers, moves) = pages.unzip();
        WithMoves(renewed, handovers, moves)
    }
}

impl From<WithMoves> for Renewed {
    fn from(WithMoves(mut renewed, handovers, moves): WithMoves) -> Renewed {
        for ((_, page), sent) in renewed.changes.iter_mut().zip(handovers.into_iter().zip(moves)) {
            (page.handovers, page.moves) = sent;
        }
        renewed
    }
}
