//! How a worker of this node waits before it tries again: the error's next move decides, and a stop ends the wait.
//!
//! The loops of the sink, the archive and the shards wait here. A `Retry` may pass by itself, so the pause is short. A
//! `Reject` or a `Halt` does not pass before an operator acts, so the loop only looks now and then whether the cause is
//! gone.

use std::time::Duration;

use clicktally_proto::next_move::NextMove;
use tokio::sync::watch;

/// The pause after an error that only an operator can cure. Work continues once the cause is gone: repeating it is
/// harmless, because every write is idempotent or fenced.
pub const HALT_PAUSE: Duration = Duration::from_secs(10);

/// The pauses between the attempts at one thing.
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    next: Duration,
    max: Duration,
}

impl Backoff {
    /// The same pause after each attempt.
    pub const fn steady(pause: Duration) -> Backoff {
        Backoff { next: pause, max: pause }
    }

    /// The pause doubles from `min` up to `max`.
    pub const fn growing(min: Duration, max: Duration) -> Backoff {
        Backoff { next: min, max }
    }

    /// The pause after an error with this next move.
    pub fn after(&mut self, next_move: NextMove) -> Duration {
        match next_move {
            NextMove::Retry => {
                let pause = self.next;
                self.next = (pause * 2).min(self.max);
                pause
            }
            NextMove::Reject | NextMove::Halt => HALT_PAUSE,
        }
    }

    /// The pause after so many failures in a row, counted from 1.
    pub fn after_failures(self, failures: u32) -> Duration {
        self.next.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(self.max)
    }

    /// Waits after an error that may pass, where dropping the future is the stop.
    #[clicktally_proto::boxed]
    pub async fn wait(&mut self) {
        tokio::time::sleep(self.after(NextMove::Retry)).await;
    }
}

/// Waits; `None` when stopped meanwhile.
#[clicktally_proto::boxed]
pub async fn pause(length: Duration, stop: &mut watch::Receiver<bool>) -> Option<()> {
    tokio::select! {
        () = tokio::time::sleep(length) => Some(()),
        _ = stop.wait_for(|stop| *stop) => None,
    }
}
