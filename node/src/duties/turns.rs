//! The loop of a duty that takes a turn now and then. A turn may be dropped at any await, so it works in transactions.

use std::time::Duration;

use clicktally_billing::BillingError;
use clicktally_database::DatabaseError;
use clicktally_proto::next_move::NextMove;
use tokio::sync::watch;

use crate::halts::{Halts, Part};
use crate::retry::{self, Backoff};

/// Between two turns of a duty that is behind. Others that wait for its lock get it meanwhile.
const BEHIND_PAUSE: Duration = Duration::from_secs(1);

/// How a turn ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Turn {
    /// All is done, or another node does it.
    Done,
    /// There is more to do at once.
    Behind,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Pace {
    /// Before the first turn.
    pub(super) delay: Duration,
    pub(super) interval: Duration,
}

/// Why a turn ended early.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) next_move: NextMove,
    pub(super) reason: String,
}

impl From<BillingError> for Failure {
    fn from(error: BillingError) -> Failure {
        Failure { next_move: error.next_move(), reason: error.to_string() }
    }
}

impl From<DatabaseError> for Failure {
    fn from(error: DatabaseError) -> Failure {
        BillingError::from(error).into()
    }
}

/// Runs until stopped. An error that does not pass by itself halts the part until a turn succeeds.
pub(super) async fn take_turns<F: Future<Output = Result<Turn, Failure>>>(
    part: Part,
    pace: Pace,
    halts: &Halts,
    mut stop: watch::Receiver<bool>,
    turn: impl Fn() -> F,
) {
    let (mut pause, mut has_failed) = (pace.delay, false);
    while retry::pause(pause, &mut stop).await.is_some() {
        let ended = tokio::select! {
            ended = turn() => ended,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        let failed_before = std::mem::replace(&mut has_failed, ended.is_err());
        pause = match ended {
            Ok(turn) => {
                halts.works(part);
                if turn == Turn::Behind { BEHIND_PAUSE } else { pace.interval }
            }
            Err(Failure { next_move, reason }) => {
                if next_move != NextMove::Retry {
                    halts.halted(part, &reason);
                } else if !failed_before {
                    tracing::warn!(part = part.name(), %reason, "interrupted; it is tried again until it succeeds");
                }
                Backoff::steady(pace.interval).after(next_move)
            }
        };
    }
}
