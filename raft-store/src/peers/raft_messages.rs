//! The two messages of Raft whose form in openraft differs from the form that our releases exchange. Nodes of two
//! releases share a group during an upgrade, so these bytes never change.

use openraft::raft::{AppendError, AppendResult, VoteRequest};
use serde::{Deserialize, Serialize};

use crate::type_config::{LogId, TypeConfig, Vote};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum AppendReply {
    Success,
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

impl AppendReply {
    /// `last`: the last entry of the request, or the previous entry of a request without entries.
    pub(crate) fn of(result: AppendResult<TypeConfig>, last: Option<LogId>) -> AppendReply {
        match result {
            Ok(matched) if matched == last => AppendReply::Success,
            Ok(matched) => AppendReply::PartialSuccess(matched),
            Err(AppendError::Conflict { .. }) => AppendReply::Conflict,
            Err(AppendError::HigherVote(vote)) => AppendReply::HigherVote(vote),
        }
    }

    /// `None`: the peer claims a conflict with a request that begins the log, which nothing can conflict with.
    pub(crate) fn into_result(self, previous: Option<LogId>, last: Option<LogId>) -> Option<AppendResult<TypeConfig>> {
        Some(match self {
            AppendReply::Success => Ok(last),
            AppendReply::PartialSuccess(matched) => Ok(matched),
            AppendReply::Conflict => Err(AppendError::Conflict { log_id: previous?, hint: None }),
            AppendReply::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

/// A request for a vote or a pre-vote.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VoteCall {
    vote: Vote,
    last_log_id: Option<LogId>,
    /// The leader has handed over to the candidate, so a voter need not wait for that leader's lease.
    is_transfer: bool,
}

impl VoteCall {
    pub(crate) fn of(request: &VoteRequest<TypeConfig>) -> VoteCall {
        let is_transfer = request.leadership_transfer_from.is_some();
        VoteCall { vote: request.vote, last_log_id: request.last_log_id, is_transfer }
    }

    /// A transfer counts as one from the leader that this voter follows, `followed`. A delayed transfer may thus depose
    /// a later leader. That is safe, because no read of ours relies on a lease.
    pub(crate) fn into_request(self, followed: Vote) -> VoteRequest<TypeConfig> {
        let leadership_transfer_from = self.is_transfer.then_some(followed);
        VoteRequest { vote: self.vote, last_log_id: self.last_log_id, leadership_transfer_from }
    }
}

#[cfg(test)]
mod tests {
    use openraft::impls::leader_id_adv::LeaderId;

    use super::*;
    use crate::peers::messages::{decode, encode};

    const VOTE: (u64, u64, bool) = (7, 2, false);
    const LAST: Option<(u64, u64, u64)> = Some((6, 1, 40));

    fn log_id(index: u64) -> Option<LogId> {
        Some(LogId::new(LeaderId { term: 6, node_id: 1 }, index))
    }

    #[test]
    fn a_request_for_a_vote_has_the_bytes_of_earlier_releases() {
        for followed in [None, Some(Vote::new_committed(6, 1))] {
            let request =
                VoteRequest { vote: Vote::new(7, 2), last_log_id: log_id(40), leadership_transfer_from: followed };
            let released = encode(&(VOTE, LAST, followed.is_some())).unwrap();
            assert_eq!(encode(&VoteCall::of(&request)).unwrap(), released);
            assert_eq!(decode::<VoteCall>(&released).unwrap().into_request(Vote::new_committed(6, 1)), request);
        }
    }

    #[test]
    fn the_answer_to_an_append_has_the_bytes_of_earlier_releases() {
        let conflict = AppendError::Conflict { log_id: log_id(30).unwrap(), hint: None };
        for (result, released) in [
            (Ok(log_id(50)), encode(&0_u32)),
            (Ok(log_id(40)), encode(&(1_u32, LAST))),
            (Err(conflict), encode(&2_u32)),
            (Err(AppendError::HigherVote(Vote::new(7, 2))), encode(&(3_u32, VOTE))),
        ] {
            let released = released.unwrap();
            assert_eq!(encode(&AppendReply::of(result.clone(), log_id(50))).unwrap(), released);
            assert_eq!(decode::<AppendReply>(&released).unwrap().into_result(log_id(30), log_id(50)), Some(result));
        }
    }
}
