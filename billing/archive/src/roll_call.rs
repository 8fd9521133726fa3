//! Finds the running nodes that write an archive, through the archive alone.
//!
//! A restore, or a command that may have a copy, writes `roll-call/question`. Each archiving node polls that file, and
//! answers with `roll-call/node-ID`.
//! No clock is compared, a copy of the archive never answers, and an idle bucket gets no write and no new version.

use std::time::Duration;

use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::ids::NodeId;

use crate::error::ArchiveError;
use crate::store::ArchiveStore;

/// How often a node reads the question.
pub const ROLL_CALL_POLL: Duration = Duration::from_secs(2);
/// Number of checks for an answer. Together they last for five polls of a node.
const LOOKS: u32 = 20;
const LOOK_PAUSE: Duration = Duration::from_millis(500);

const FOLDER: &str = "roll-call";
const QUESTION: &str = "roll-call/question";
const ANSWER: &str = "roll-call/node-";

impl ArchiveStore {
    /// Fails as soon as a node answers, and otherwise takes ten seconds. `question` differs from all earlier ones.
    ///
    /// # Errors
    /// `InUse`; as [`ArchiveStore::put`].
    #[clicktally_proto::boxed]
    pub async fn require_no_writers(&self, question: &str) -> Result<(), ArchiveError> {
        self.end_roll_call().await?;
        self.put(QUESTION, question.into()).await?;
        let user = self.first_user(question).await;
        self.end_roll_call().await?;
        user?.map_or(Ok(()), |user| Err(ArchiveError::InUse { location: self.location().to_owned(), user }))
    }

    /// Whether a running node answers within ten seconds. Several processes may ask at once.
    pub(crate) async fn has_writer(&self) -> Result<bool, ArchiveError> {
        self.end_roll_call().await?;
        let mut is_answered = false;
        for _ in 0..LOOKS {
            // Another process may have ended the roll call.
            if self.size(QUESTION).await?.is_none() {
                let question = format!("{} {}", std::process::id(), SystemClock.now_ms());
                self.put(QUESTION, question.into_bytes()).await?;
            }
            tokio::time::sleep(LOOK_PAUSE).await;
            is_answered = self.files(FOLDER).await?.iter().any(|file| file.starts_with(ANSWER));
            if is_answered {
                break;
            }
        }
        self.end_roll_call().await?;
        Ok(is_answered)
    }

    /// Answers a question, unless it is the one that this node `answered` last.
    ///
    /// # Errors
    /// As [`ArchiveStore::put`].
    #[clicktally_proto::boxed]
    pub async fn answer_roll_call(&self, node: NodeId, answered: &mut Option<Vec<u8>>) -> Result<(), ArchiveError> {
        let question = self.read_if_present(QUESTION).await?.map(Vec::from);
        if question.is_some() && question != *answered {
            self.put(&format!("{ANSWER}{node}"), Vec::new()).await?;
        }
        *answered = question;
        Ok(())
    }

    async fn first_user(&self, question: &str) -> Result<Option<String>, ArchiveError> {
        for _ in 0..LOOKS {
            tokio::time::sleep(LOOK_PAUSE).await;
            let files = self.files(FOLDER).await?;
            if let Some(node) = files.iter().find_map(|file| file.strip_prefix(ANSWER)?.parse::<NodeId>().ok()) {
                return Ok(Some(format!("node {node} of a running cluster")));
            }
        }
        // Another restore may have deleted the answers.
        let is_own = self.read_if_present(QUESTION).await?.is_some_and(|found| found == question.as_bytes());
        Ok((!is_own).then(|| "another restore".to_owned()))
    }

    async fn end_roll_call(&self) -> Result<(), ArchiveError> {
        for file in self.files(FOLDER).await? {
            self.remove(&file).await?;
        }
        Ok(())
    }
}
