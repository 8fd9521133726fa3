//! Looks at files for as long as the node runs. What cannot be used leaves what was read before in force.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use async_trait::async_trait;
use clicktally_api::access::request_log::RequestLog;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};

pub const LOOK: Duration = Duration::from_secs(1);

/// Files that may change while the node runs.
pub trait FollowedFiles: Send {
    /// Reads them, and puts them in force if they have changed. Returns whether they have.
    fn look(&mut self) -> anyhow::Result<bool>;
}

/// The job that puts changed files in force, and records each change.
pub struct FileFollower {
    pub part: Part,
    pub files: Box<dyn FollowedFiles>,
    pub record: RequestLog,
}

#[async_trait]
impl Job for FileFollower {
    fn plan(&self) -> Plan {
        Plan::every(LOOK, self.part).delayed()
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        if self.files.look().map_err(|error| JobError::halt(format!("{error:#}")))? {
            tracing::info!(part = self.part.name(), "reloaded its changed files");
            self.record.loaded(self.part.name());
        }
        Ok(Progress::Done)
    }
}

pub fn text_of(path: &Path) -> anyhow::Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}
