//! Waiting for a condition, bounded. A test never sleeps to let something happen; it names what it waits for.

use std::fmt::Display;
use std::time::Duration;

use anyhow::bail;
use tokio::time::{Instant, sleep, timeout_at};

/// How long a trial waits for anything that must happen. It bounds a hang and is never a verdict on speed: a machine
/// that compiles beside the trial takes many times what an idle one does.
pub const HANG_MAX: Duration = Duration::from_secs(300);

/// The pause between two looks is a twentieth of the wait so far, within these limits. A look costs the nodes as much
/// as any request, so quick looks would slow down the very work that a long wait is for.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Looks until `condition` gives a value. `Err` from it means "not yet, because"; the last such reason is in the
/// error when `deadline` has passed.
pub async fn eventually<T, E: Display>(
    what: &str,
    deadline: Duration,
    condition: impl AsyncFnMut() -> Result<T, E>,
) -> anyhow::Result<T> {
    look(what, deadline, false, condition).await
}

/// Looks like [`eventually`], for work whose amount the machine's speed turns into any length of time. Gives up when
/// the reason has stayed the same for [`HANG_MAX`], so the reason must name how far the work is.
pub async fn eventually_by_progress<T, E: Display>(
    what: &str,
    condition: impl AsyncFnMut() -> Result<T, E>,
) -> anyhow::Result<T> {
    while_it_progresses(what, HANG_MAX, condition).await
}

/// Looks like [`eventually_by_progress`], and gives up when the reason has stayed the same for `patience`.
pub async fn while_it_progresses<T, E: Display>(
    what: &str,
    patience: Duration,
    condition: impl AsyncFnMut() -> Result<T, E>,
) -> anyhow::Result<T> {
    look(what, patience, true, condition).await
}

/// `is_extended`: the deadline counts from the last look whose reason differed from the one before.
async fn look<T, E: Display>(
    what: &str,
    deadline: Duration,
    is_extended: bool,
    mut condition: impl AsyncFnMut() -> Result<T, E>,
) -> anyhow::Result<T> {
    let mut reason: Option<String> = None;
    let began = Instant::now();
    let mut end = began + deadline;
    loop {
        match timeout_at(end, condition()).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => {
                let now = Some(error.to_string());
                if is_extended && now != reason {
                    end = Instant::now() + deadline;
                }
                reason = now;
            }
            Err(_) => break,
        }
        let pause = (began.elapsed() / 20).clamp(PAUSE_MIN, PAUSE_MAX);
        if timeout_at(end, sleep(pause)).await.is_err() {
            break;
        }
    }
    bail!("waited {deadline:?} in vain until {what}; the last look said: {}", reason.as_deref().unwrap_or("nothing"))
}
