//! Commits the checkpoints that this node cuts for one group at one moment as one command. An entry costs every member a
//! message, a write and an apply, however small it is.
//!
//! *Promises*: each shard gets the outcome of its own checkpoint, and waits at most [`LINGER_MAX`] for the others. No
//! task does the work: the shard that comes last, or that has waited long enough, proposes for all.

use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::checkpoint::Checkpoint;
use clicktally_proto::command::{Command, Outcome, ShardCheckpoint};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::errors::ProposeError;

/// The shards of a group cut at the same moment, so this is reached only if one of them is halted or slow.
const LINGER_MAX: Duration = Duration::from_millis(20);
/// So many bytes cost more than their entry does.
const BYTES_ENOUGH: usize = 256 * 1024;

/// `None`: the command as a whole was rejected, so the shard proposes its checkpoint alone.
type Answer = Result<Option<Outcome>, ProposeError>;

#[derive(Default)]
pub(crate) struct JointCheckpoints {
    /// At most one checkpoint for each shard of the group.
    waiting: Mutex<Vec<(Arc<ShardCheckpoint>, oneshot::Sender<Answer>)>>,
    /// Each checkpoint that is proposed and not yet answered holds a reference. Its shard cuts no other meanwhile.
    in_flight: Arc<()>,
}

impl JointCheckpoints {
    /// `owned`: for how many shards, this one included, the entry waits.
    pub(super) async fn commit(
        &self,
        own: Arc<ShardCheckpoint>,
        owned: usize,
        propose: impl AsyncFnOnce(Command) -> Result<Outcome, ProposeError>,
    ) -> Answer {
        let (shard, (answer, mut answered)) = (own.checkpoint.shard, oneshot::channel());
        let is_complete = {
            let mut waiting = self.waiting.lock();
            waiting.retain(|(_, answer)| !answer.is_closed());
            waiting.push((own, answer));
            waiting.len() + Arc::strong_count(&self.in_flight) > owned
                || waiting.iter().map(|(one, _)| bytes_of(&one.checkpoint)).sum::<usize>() >= BYTES_ENOUGH
        };
        // The shard that proposed for all may have stopped after its proposal was sent.
        let undecided = |_| Err(ProposeError::Retry("the shard that proposed the checkpoint has stopped".to_owned()));
        if !is_complete && let Ok(answer) = timeout(LINGER_MAX, &mut answered).await {
            return answer.unwrap_or_else(undecided);
        }
        let (checkpoints, answers): (Vec<_>, Vec<_>) = {
            let mut waiting = self.waiting.lock();
            let is_waiting = waiting.iter().any(|(one, _)| one.checkpoint.shard == shard);
            waiting.extract_if(.., |_| is_waiting).unzip()
        };
        if !checkpoints.is_empty() {
            let in_flight = vec![Arc::clone(&self.in_flight); checkpoints.len()];
            let outcome = propose(Command::Checkpoints(checkpoints)).await;
            drop(in_flight);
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
    checkpoint.cells.packed_bytes() + checkpoint.seen_bytes()
}

#[cfg(test)]
mod tests {
    use clicktally_proto::checkpoint::{Epoch, OutcomeCounts};
    use clicktally_proto::command::Rejection;
    use clicktally_proto::counts::cell_block::CellBlock;
    use clicktally_proto::identity::shard_key::ShardId;
    use futures::FutureExt;

    use super::*;

    fn idle(shard: u16) -> Arc<ShardCheckpoint> {
        let checkpoint = Checkpoint {
            shard: ShardId(shard),
            epoch: Epoch(1),
            from: 0,
            to: 0,
            watermark_ms: 0,
            complete_to_ms: 0,
            outcomes: OutcomeCounts::default(),
            cells: CellBlock::default(),
            seen: Vec::new(),
        };
        Arc::new(checkpoint.into())
    }

    #[tokio::test]
    async fn each_shard_proposes_alone_after_a_rejection_of_the_whole_command() {
        let joint = JointCheckpoints::default();
        let commit =
            |shard| joint.commit(idle(shard), 2, async |_| Ok(Outcome::Rejected(Rejection::Limit("bytes".to_owned()))));
        assert!(matches!(tokio::join!(commit(0), commit(1)), (Ok(None), Ok(None))));
    }

    #[tokio::test]
    async fn a_checkpoint_is_undecided_if_the_shard_that_proposed_it_stops() {
        let joint = JointCheckpoints::default();
        let commit = |shard| Box::pin(joint.commit(idle(shard), 2, async |_| std::future::pending().await));
        let mut first = commit(0);
        assert!((&mut first).now_or_never().is_none() && commit(1).now_or_never().is_none());
        assert!(matches!(first.await, Err(ProposeError::Retry(_))));
        assert_eq!(Arc::strong_count(&joint.in_flight), 1);
    }
}
