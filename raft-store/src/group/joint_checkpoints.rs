//! Commits the checkpoints that this node cuts for one group at one moment as one command. An entry costs every member a
//! message, a write and an apply, however small it is.
//!
//! *Promises*: each shard gets the outcome of its own checkpoint, and waits at most [`LINGER_MAX`] for the others. No
//! task does the work: the shard that comes last, or that has waited long enough, proposes for all.

use std::time::Duration;

use clicktally_proto::checkpoint::Checkpoint;
use clicktally_proto::command::{Command, Outcome, ShardCheckpoint};
use clicktally_proto::identity::seen_ids::SeenBlock;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::errors::ProposeError;

/// The shards of a group cut at the same moment, so this is reached only if one of them is halted or has fallen behind.
const LINGER_MAX: Duration = Duration::from_millis(20);
/// So many bytes cost more than their entry does.
const BYTES_ENOUGH: usize = 256 * 1024;

/// `None`: the command as a whole was rejected, so the shard proposes its checkpoint alone.
type Answer = Result<Option<Outcome>, ProposeError>;

/// At most one checkpoint for each shard of the group.
#[derive(Default)]
pub(crate) struct JointCheckpoints(Mutex<Vec<(ShardCheckpoint, oneshot::Sender<Answer>)>>);

impl JointCheckpoints {
    /// `owned`: how many shards of the group this node counts.
    pub(super) async fn commit(
        &self,
        own: ShardCheckpoint,
        owned: usize,
        propose: impl AsyncFnOnce(Command) -> Result<Outcome, ProposeError>,
    ) -> Answer {
        let (shard, (answer, mut answered)) = (own.checkpoint.shard, oneshot::channel());
        let is_complete = {
            let mut waiting = self.0.lock();
            waiting.retain(|(_, answer)| !answer.is_closed());
            waiting.push((own, answer));
            waiting.len() >= owned
                || waiting.iter().map(|(one, _)| bytes_of(&one.checkpoint)).sum::<usize>() >= BYTES_ENOUGH
        };
        // The shard that proposed for all may have stopped after its proposal was sent.
        let undecided = |_| Err(ProposeError::Retry("the shard that proposed the checkpoint has stopped".to_owned()));
        if !is_complete && let Ok(answer) = timeout(LINGER_MAX, &mut answered).await {
            return answer.unwrap_or_else(undecided);
        }
        let (checkpoints, answers): (Vec<_>, Vec<_>) = {
            let mut waiting = self.0.lock();
            let is_waiting = waiting.iter().any(|(one, _)| one.checkpoint.shard == shard);
            waiting.extract_if(.., |_| is_waiting).unzip()
        };
        if !checkpoints.is_empty() {
            let outcome = propose(Command::Checkpoints(checkpoints)).await;
            for (number, answer) in answers.into_iter().enumerate() {
                // The shard may have stopped.
                let _ = answer.send(match &outcome {
                    Ok(Outcome::Each(outcomes)) => Ok(outcomes.get(number).cloned()),
                    Ok(_) => Ok(None),
                    Err(error) => Err(error.clone()),
                });
            }
        }
        answered.await.unwrap_or_else(undecided)
    }
}

fn bytes_of(checkpoint: &Checkpoint) -> usize {
    checkpoint.cells.packed_bytes() + checkpoint.seen.iter().map(SeenBlock::packed_bytes).sum::<usize>()
}
