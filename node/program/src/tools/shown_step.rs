//! Shows on standard error what `up` is waiting for.

use std::time::Duration;

use clicktally_agent::bar_style::styled;
use indicatif::{ProgressBar, ProgressFinish};

const TICK: Duration = Duration::from_millis(200);

/// A terminal gets a line whose clock runs until the result is dropped. Anything else gets a line of log output.
pub(super) fn shown_step(message: String) -> ProgressBar {
    let bar = styled(ProgressBar::no_length(), "{elapsed_precise} {msg}").with_finish(ProgressFinish::AndLeave);
    if bar.is_hidden() {
        tracing::info!("{message}");
    }
    bar.set_message(message);
    bar.enable_steady_tick(TICK);
    bar
}
