//! Transfers a snapshot from the leader to a member in pieces. Each end holds at most one piece in memory.
//!
//! Each piece is a frame of the codec, so it has a checksum. The whole snapshot has its own checksum; the receiver
//! reads it back from disk and decodes it before openraft sees it. A transfer is identified by the leader, the
//! snapshot and a number, so the pieces of two transfers never mix. A transfer that breaks off starts again.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Mutex, Semaphore};

use crate::blocking;
use crate::peers::messages::{SNAPSHOT_BYTES_MAX, SNAPSHOT_PIECE_BYTES, SnapshotPiece, TransferId};
use crate::snapshots::group_snapshots::{GroupSnapshots, StoredSnapshot};
use crate::snapshots::snapshot_data::{Snapshot, SnapshotData};
use crate::storage::SnapshotWriter;
use crate::type_config::{SnapshotMeta, Vote};
use clicktally_state::snapshot::SnapshotError;

/// How many received snapshots a node decodes and installs at once. Each takes a core, and the memory of a second state.
pub(crate) const DECODES_AT_ONCE_MAX: usize = 2;
/// Far below the speed of decoding, because the snapshots of all groups may wait for their turn. A long deadline delays
/// nothing: the pings of the connection detect a dead peer.
const INSTALLED_BYTES_PER_S_MIN: u64 = 256 * 1024;
const INSTALL_DEADLINE_MIN: Duration = Duration::from_secs(60);
const PIECE_DEADLINE_MIN: Duration = Duration::from_secs(5);
const PIECE_DEADLINE_MAX: Duration = Duration::from_secs(60);

/// Deadline of the last piece. The peer answers it after it has decoded, fsynced and installed the snapshot.
pub(crate) fn install_deadline(total_bytes: u64) -> Duration {
    INSTALL_DEADLINE_MIN + Duration::from_secs(total_bytes / INSTALLED_BYTES_PER_S_MIN)
}

/// Deadline of any other piece. One late piece restarts the transfer, so the pieces of a large snapshot get longer.
pub(crate) fn piece_deadline(total_bytes: u64) -> Duration {
    PIECE_DEADLINE_MAX.min(PIECE_DEADLINE_MIN + Duration::from_secs(total_bytes / INSTALLED_BYTES_PER_S_MIN))
}

/// A snapshot being sent.
pub(crate) struct OutgoingSnapshot {
    id: TransferId,
    stored: Box<StoredSnapshot>,
    sent: u64,
}

impl OutgoingSnapshot {
    pub(crate) fn new(vote: Vote, meta: SnapshotMeta, stored: Box<StoredSnapshot>) -> OutgoingSnapshot {
        /// Numbers the transfers of this process. A later process of this node leads in a later term.
        static TRANSFERS: AtomicU64 = AtomicU64::new(0);
        let number = TRANSFERS.fetch_add(1, Ordering::Relaxed);
        let id = TransferId { vote, meta, number, total_bytes: stored.bytes };
        OutgoingSnapshot { id, stored, sent: 0 }
    }

    /// Reads the next piece. May block on a disk. Keeps none of the bytes.
    pub(crate) fn next_piece(&mut self) -> io::Result<SnapshotPiece> {
        let offset = self.sent;
        let bytes = read_piece(&mut self.stored, offset)?;
        self.sent += bytes.len() as u64;
        Ok(SnapshotPiece { id: self.id.clone(), offset, bytes })
    }
}

/// Reads a stored snapshot from `offset` on, up to the size of one piece.
pub(crate) fn read_piece(stored: &mut StoredSnapshot, offset: u64) -> io::Result<Bytes> {
    let left = stored.bytes.saturating_sub(offset).min(SNAPSHOT_PIECE_BYTES as u64);
    let mut bytes = Vec::with_capacity(SNAPSHOT_PIECE_BYTES);
    stored.reader.seek(io::SeekFrom::Start(offset))?;
    (&mut *stored.reader).take(left).read_to_end(&mut bytes)?;
    Ok(Bytes::from(bytes))
}

/// The one snapshot that a group is receiving. A new transfer replaces it.
pub(crate) struct IncomingSnapshots {
    snapshots: GroupSnapshots,
    /// The slot is empty while a piece is written. If the call is cancelled, the snapshot is dropped with it, and the
    /// transfer starts again.
    slot: Mutex<Option<IncomingSnapshot>>,
    /// All groups of a node share these [`DECODES_AT_ONCE_MAX`] permits.
    decodes: Arc<Semaphore>,
}

struct IncomingSnapshot {
    id: TransferId,
    received: u64,
    writer: Box<dyn SnapshotWriter>,
}

/// The result of a piece.
pub(crate) enum Taken {
    /// Continue at this byte; 0 restarts the transfer.
    Continue(u64),
    Whole(Vote, Snapshot),
    /// All pieces arrived, but they are not a valid snapshot.
    Damaged(String),
}

impl IncomingSnapshots {
    pub(crate) fn new(snapshots: GroupSnapshots, decodes: Arc<Semaphore>) -> IncomingSnapshots {
        IncomingSnapshots { snapshots, slot: Mutex::new(None), decodes }
    }

    /// Adds a piece. Ignores a piece that does not continue the current transfer.
    pub(crate) async fn take(&self, piece: SnapshotPiece) -> Result<Taken, SnapshotError> {
        if piece.id.total_bytes > SNAPSHOT_BYTES_MAX {
            return Ok(Taken::Damaged(format!("the snapshot exceeds the limit of {SNAPSHOT_BYTES_MAX} bytes")));
        }
        let mut slot = self.slot.lock().await;
        if piece.offset == 0 {
            let writer = self.snapshots.begin()?;
            *slot = Some(IncomingSnapshot { id: piece.id.clone(), received: 0, writer });
        }
        let Some(mut incoming) = slot.take() else { return Ok(Taken::Continue(0)) };
        let end = piece.offset.checked_add(piece.bytes.len() as u64);
        let continues = incoming.id == piece.id
            && incoming.received == piece.offset
            && end.is_some_and(|end| end <= incoming.id.total_bytes);
        if !continues {
            let received = incoming.received;
            *slot = Some(incoming);
            return Ok(Taken::Continue(received));
        }
        let is_last = end == Some(incoming.id.total_bytes);
        let turn = if is_last { Arc::clone(&self.decodes).acquire_owned().await.ok() } else { None };
        let snapshots = self.snapshots.clone();
        let written = blocking::run(move || -> Result<_, SnapshotError> {
            incoming.writer.write_all(&piece.bytes)?;
            incoming.received += piece.bytes.len() as u64;
            if incoming.received < incoming.id.total_bytes {
                return Ok(Err(incoming));
            }
            let mut received = snapshots.check(incoming.writer)?;
            received.turn = turn;
            if received.meta != incoming.id.meta {
                return Err(SnapshotError::Damaged("its meta differs from the announced meta".to_owned()));
            }
            Ok(Ok((incoming.id.vote, received)))
        });
        let written = written.await.map_err(|_| io::Error::other("the node is shutting down"))?;
        match written {
            Ok(Err(incoming)) => {
                let received = incoming.received;
                *slot = Some(incoming);
                Ok(Taken::Continue(received))
            }
            Ok(Ok((vote, received))) => {
                let meta = received.meta.clone();
                Ok(Taken::Whole(vote, Snapshot { meta, snapshot: SnapshotData::Received(Box::new(received)) }))
            }
            Err(SnapshotError::Damaged(reason)) => Ok(Taken::Damaged(reason)),
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use clicktally_proto::command::COMMAND_LEVEL;
    use clicktally_proto::identity::shard_key::GroupId;
    use clicktally_state::group_state::GroupState;
    use clicktally_state::limits::STATE_BYTES_MAX_LIMIT;

    use super::*;
    use crate::disk_storage::DiskStorage;
    use crate::snapshots::snapshot_meta;
    use crate::storage::Storage;

    #[tokio::test]
    async fn the_largest_state_is_accepted_and_a_last_piece_waits_for_its_turn() {
        let folder = tempfile::tempdir().unwrap();
        let storage = DiskStorage::new(folder.path()).open_snapshots(GroupId(0)).unwrap();
        let decodes = Arc::new(Semaphore::new(0));
        let incoming = IncomingSnapshots::new(GroupSnapshots::new(GroupId(0), storage, COMMAND_LEVEL), decodes.clone());
        let first_piece = |total_bytes| SnapshotPiece {
            id: TransferId { vote: Vote::new(1, 1), meta: SnapshotMeta::default(), number: 0, total_bytes },
            offset: 0,
            bytes: Bytes::from_static(b"no snapshot"),
        };
        assert!(matches!(incoming.take(first_piece(STATE_BYTES_MAX_LIMIT / 2 * 3)).await, Ok(Taken::Continue(11))));
        assert!(matches!(incoming.take(first_piece(u64::MAX)).await, Ok(Taken::Damaged(_))));

        let mut last = pin!(incoming.take(first_piece(11)));
        assert!(futures::poll!(last.as_mut()).is_pending());
        decodes.add_permits(1);
        assert_eq!(decodes.available_permits(), 0, "the piece has waited for this permit");
        assert!(!matches!(last.await, Ok(Taken::Continue(_) | Taken::Whole(..))));
        assert_eq!(decodes.available_permits(), 1);
    }

    #[tokio::test]
    async fn a_third_snapshot_is_not_decoded_while_two_await_installation() {
        let folder = tempfile::tempdir().unwrap();
        let storage = DiskStorage::new(folder.path()).open_snapshots(GroupId(0)).unwrap();
        let decodes = Arc::new(Semaphore::new(DECODES_AT_ONCE_MAX));
        let incoming = IncomingSnapshots::new(GroupSnapshots::new(GroupId(0), storage, COMMAND_LEVEL), decodes.clone());
        let (meta, mut bytes) = (SnapshotMeta::default(), Vec::new());
        let total_bytes = snapshot_meta::encode(&meta, &GroupState::new(GroupId(0)), &mut bytes).unwrap();
        let id = TransferId { vote: Vote::new(1, 1), meta, number: 0, total_bytes };
        let receive = || incoming.take(SnapshotPiece { id: id.clone(), offset: 0, bytes: bytes.clone().into() });

        let (first, _second) = (receive().await.unwrap(), receive().await.unwrap());
        assert_eq!(decodes.available_permits(), 0);
        let mut third = pin!(receive());
        assert!(futures::poll!(third.as_mut()).is_pending());
        drop(first);
        assert!(matches!(third.await, Ok(Taken::Whole(..))));
    }

    #[test]
    fn the_last_of_sixteen_groups_has_time_to_decode_on_a_slow_machine() {
        const DECODED_BYTES_PER_S: u64 = 4 << 20;
        for bytes in [1 << 20, 3 << 30, SNAPSHOT_BYTES_MAX] {
            assert!(install_deadline(bytes).as_secs() > 16 * bytes / DECODED_BYTES_PER_S, "{bytes} bytes");
        }
    }
}
