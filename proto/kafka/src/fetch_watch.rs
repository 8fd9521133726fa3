//! Tells a partition without records from a client of the library that has stopped fetching it. Pure.
//!
//! The library reports neither. But it answers a seek with records, or with the end of the partition. So a reader that
//! has been silent for a while seeks to its own position, and a client that does not answer counts as stuck.

use std::time::Duration;

/// The silence before a seek, and the first wait for its answer.
const PATIENCE_MIN: Duration = Duration::from_secs(10);
/// A seek discards the fetch under way. So the wait doubles, until it exceeds the library's own timeout of a minute.
const PATIENCE_MAX: Duration = Duration::from_secs(80);

/// All times are monotonic.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FetchWatch {
    /// When the reader last received something, or asked.
    since: Duration,
    is_asking: bool,
    patience: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FetchStep {
    Wait,
    Seek,
    /// The wait for an answer is over.
    Report {
        asked_at: Duration,
        is_answered: bool,
    },
}

impl FetchWatch {
    /// An assignment is answered as a seek is.
    pub(crate) fn assigned(now: Duration) -> FetchWatch {
        FetchWatch { since: now, is_asking: true, patience: PATIENCE_MIN }
    }

    /// The reader has moved to another client.
    pub(crate) fn reassigned(self, now: Duration) -> FetchWatch {
        FetchWatch { since: now, is_asking: true, ..self }
    }

    /// `has_received`: the reader has just found records or the end of the partition in its queue.
    pub(crate) fn step(&mut self, has_received: bool, now: Duration) -> FetchStep {
        let FetchWatch { since, is_asking, patience } = *self;
        let report = FetchStep::Report { asked_at: since, is_answered: has_received };
        if has_received {
            *self = FetchWatch { since: now, is_asking: false, patience: PATIENCE_MIN };
            return if is_asking { report } else { FetchStep::Wait };
        }
        if now.saturating_sub(since) < patience {
            return FetchStep::Wait;
        }
        if is_asking {
            *self = FetchWatch { since: now, is_asking, patience: (patience * 2).min(PATIENCE_MAX) };
            return report;
        }
        *self = FetchWatch { since: now, is_asking: true, patience };
        FetchStep::Seek
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_partition_answers_a_seek_and_a_stuck_client_is_reported_ever_less_often() {
        let secs = Duration::from_secs;
        let report = |asked_at, is_answered| FetchStep::Report { asked_at: secs(asked_at), is_answered };
        let mut watch = FetchWatch::assigned(secs(0));
        let steps: Vec<(u64, FetchStep)> =
            (1..300).map(|now| (now, watch.step(now == 1 || now == 12, secs(now)))).collect();
        let steps: Vec<(u64, FetchStep)> = steps.into_iter().filter(|(_, step)| *step != FetchStep::Wait).collect();
        let idle = [(1, report(0, true)), (11, FetchStep::Seek), (12, report(11, true)), (22, FetchStep::Seek)];
        assert_eq!(steps[..4], idle);
        let stuck = [(32, 22), (52, 32), (92, 52), (172, 92), (252, 172)];
        assert_eq!(steps[4..], stuck.map(|(now, asked_at)| (now, report(asked_at, false))));
    }
}
