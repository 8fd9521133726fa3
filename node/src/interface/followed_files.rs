//! Looks at files for as long as the node runs. What cannot be used leaves what was read before in force.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clicktally_api::access::request_log::RequestLog;
use tokio::sync::watch;

use crate::halts::{Halts, Part};
use crate::retry;

pub(super) const LOOK: Duration = Duration::from_secs(1);

/// Files that may change while the node runs.
pub trait FollowedFiles: Send {
    /// Reads them, and puts them in force if they have changed. Returns whether they have.
    fn look(&mut self) -> anyhow::Result<bool>;
}

/// Records each change. Ends when `stop` turns true.
pub async fn follow(
    part: Part,
    mut files: Box<dyn FollowedFiles>,
    record: RequestLog,
    halts: Arc<Halts>,
    mut stop: watch::Receiver<bool>,
) {
    while retry::pause(LOOK, &mut stop).await.is_some() {
        match files.look() {
            Ok(has_changed) => {
                halts.works(part);
                if has_changed {
                    tracing::info!(part = part.name(), "its files have changed, and count from now on");
                    record.loaded(part.name());
                }
            }
            Err(error) => halts.halted(part, &format!("{error:#}")),
        }
    }
}

pub(super) fn text_of(path: &Path) -> anyhow::Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}
