//! A progress bar on the terminal, for commands that read many rows.

use std::pin::pin;
use std::time::Duration;

use clicktally_agent::bar_style::styled;
use clicktally_billing::batch::RowProgress;
use indicatif::ProgressBar;

const TICK: Duration = Duration::from_millis(200);

/// Shows how far a run is until it ends. Where standard error is no terminal, nothing is shown.
pub(super) async fn with_row_bar<T>(progress: &RowProgress, run: impl Future<Output = T>) -> T {
    let template = "{elapsed_precise} {wide_bar} {human_pos}/{human_len} rows {rate}, {eta} left";
    let bar = styled(ProgressBar::no_length(), template);
    let mut run = pin!(run);
    let mut tick = tokio::time::interval(TICK);
    loop {
        tokio::select! {
            done = &mut run => {
                bar.finish_and_clear();
                return done;
            }
            _ = tick.tick(), if !bar.is_hidden() => {
                if progress.expected() > 0 {
                    bar.set_length(progress.expected());
                    bar.set_position(progress.read());
                }
            }
        }
    }
}
