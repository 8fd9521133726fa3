//! Moves the spool into the log, file by file.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::click_log::{ClickLog, OutRecord};
use clicktally_proto::next_move::NextMove;
use clicktally_runtime::halts::{Halts, Part};
use clicktally_runtime::retry::{self, Backoff, HALT_PAUSE};
use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::frames::{self, Decoded};
use crate::group_commit::Spool;
use crate::segments::Segments;

/// How long clicks gather in one file while the log keeps up.
const GATHER: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Runs until `stop` turns true, and then writes what is left, for at most `patience`.
#[clicktally_proto::boxed]
pub async fn drain(
    spool: Arc<Spool>,
    log: Arc<dyn ClickLog>,
    halts: Arc<Halts>,
    mut stop: watch::Receiver<bool>,
    patience: Duration,
) {
    let drain = Drain { spool, log, halts };
    let mut running = std::pin::pin!(drain.run(stop.clone()));
    let stopped = async { drop(stop.wait_for(|stop| *stop).await) };
    tokio::select! {
        () = &mut running => {}
        () = stopped => drop(timeout(patience, running).await),
    }
    if let Ok(bytes @ 1..) = drain.waiting_bytes().await {
        tracing::warn!(bytes, "acknowledged clicks stay in the spool: start this node again, with the same disk");
    }
}

struct Drain {
    spool: Arc<Spool>,
    log: Arc<dyn ClickLog>,
    halts: Arc<Halts>,
}

impl Drain {
    async fn run(&self, mut stop: watch::Receiver<bool>) {
        let (mut pause, mut previous_round) = (Duration::ZERO, Instant::now());
        loop {
            let is_last = retry::pause(pause, &mut stop).await.is_none();
            pause = GATHER;
            if let Err(error) = self.round(std::mem::replace(&mut previous_round, Instant::now())).await {
                self.halts.halted(Part::Spool, &format!("{error}: fix the disk of the spool"));
                pause = HALT_PAUSE;
            }
            if is_last {
                return;
            }
        }
    }

    /// Writes what waits now. What comes meanwhile gathers for the next round.
    async fn round(&self, previous_round: Instant) -> io::Result<()> {
        let mut due = self.waiting_bytes().await?;
        if due > 0 {
            self.spool.waiting_since.lock().get_or_insert(previous_round);
        }
        while due > 0
            && let Some((number, bytes)) = self.spool.files(Segments::oldest).await?
        {
            let Decoded { records, is_damaged } = frames::decode(&bytes);
            let mut by_partition: BTreeMap<_, Vec<OutRecord>> = BTreeMap::new();
            for record in records {
                by_partition.entry(record.partition).or_default().push(record);
            }
            join_all(by_partition.values().map(|records| self.publish(records))).await;
            self.spool.files(move |files| files.release(number, is_damaged)).await?;
            due = due.saturating_sub(bytes.len() as u64);
        }
        *self.spool.waiting_since.lock() = None;
        let kept = self.spool.damaged_kept;
        match self.spool.files(move |files| files.damaged(kept)).await? {
            None => self.halts.works(Part::Spool),
            Some(file) => {
                let advice = "its readable clicks are in Kafka; check the disk, and move the file away";
                self.halts.halted(Part::Spool, &format!("{} is damaged: {advice}", file.display()));
            }
        }
        Ok(())
    }

    /// Each partition is repeated by itself, so that one without a leader does not fill the others with duplicates.
    async fn publish(&self, records: &[OutRecord]) {
        while let Err(error) = self.log.publish_clicks(records.to_vec()).await {
            if error.next_move() == NextMove::Retry {
                tracing::warn!(%error, "clicks wait in the spool");
            } else {
                self.halts.halted(Part::Spool, &error);
            }
            sleep(Backoff::steady(RETRY_PAUSE).after(error.next_move())).await;
        }
    }

    async fn waiting_bytes(&self) -> io::Result<u64> {
        self.spool.files(|files| Ok(files.bytes())).await
    }
}
