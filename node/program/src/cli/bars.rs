//! Progress bars on the terminal. Where standard error is no terminal, nothing is shown.

use std::pin::pin;
use std::time::Duration;

use clicktally_agent::bar_style::styled;
use clicktally_archive::work::Progress;
use clicktally_billing::engines::RowProgress;
use indicatif::ProgressBar;

const TICK: Duration = Duration::from_millis(200);

pub(super) async fn with_row_bar<T>(progress: &RowProgress, run: impl Future<Output = T>) -> T {
    let update = |bar: &ProgressBar| {
        if progress.expected() > 0 {
            bar.set_length(progress.expected());
            bar.set_position(progress.read());
        }
    };
    with_bar("{elapsed_precise} {wide_bar} {human_pos}/{human_len} rows {rate}, {eta} left", update, run).await
}

/// Shows the tasks of the stage that is running.
pub(super) async fn with_stage_bar<T>(progress: &Progress, run: impl Future<Output = T>) -> T {
    let update = |bar: &ProgressBar| {
        if let Some(stage) = progress.stages().into_iter().rfind(|stage| stage.is_running) {
            bar.set_length(stage.tasks);
            bar.set_position(stage.done_tasks);
            bar.set_message(stage.stage);
        }
    };
    with_bar("{elapsed_precise} {msg:17} {wide_bar} {human_pos}/{human_len} tasks", update, run).await
}

async fn with_bar<T>(template: &str, update: impl Fn(&ProgressBar), run: impl Future<Output = T>) -> T {
    let bar = styled(ProgressBar::no_length(), template);
    let mut run = pin!(run);
    let mut tick = tokio::time::interval(TICK);
    loop {
        tokio::select! {
            done = &mut run => {
                bar.finish_and_clear();
                return done;
            }
            _ = tick.tick(), if !bar.is_hidden() => update(&bar),
        }
    }
}
