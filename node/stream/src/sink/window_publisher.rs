//! Reads: fired windows of the group this node leads. Writes: `window_counts`, then `SinkProgress`.
//!
//! Promises: every revision that replicated state reports as published is in the topic; with blocks, every final one.
//! Values are absolute and carry their revision, so that publishing twice is harmless. On restart: continues after the
//! replicated progress.

use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::click_log::{ClickLog, LogError};
use clicktally_proto::command::Command;
use clicktally_proto::fault::{self, is_broken};
use clicktally_proto::next_move::NextMove;
use clicktally_raft_store::group::{Group, ProposeError, sleep_while_following};
use clicktally_runtime::halts::{Halts, Part};
use clicktally_runtime::retry::{self, HALT_PAUSE};
use clicktally_state::group_state::GroupState;
use futures::FutureExt;
use tokio::sync::watch;

use super::window_news::WindowNews;
use super::window_writer::CORRECTIONS;

/// Records handed to the log at once. This bounds memory, and the records that a failed publish repeats.
const RECORDS_MAX: usize = 20_000;
/// Size limit of the records that are published at once, because rows of hot ads carry sketches of 2 KiB.
const BYTES_MAX: usize = 8 * 1024 * 1024;
/// Minimum interval between two checks for unpublished windows.
const ROUND: Duration = Duration::from_millis(100);
/// A new cluster has an id once each founder has joined. After this many rounds, a minute or more, a leader publishes
/// rows without a cluster id: reports must not wait for a machine that never starts.
const UNNAMED_ROUNDS_MAX: u32 = 600;

#[derive(Debug, thiserror::Error)]
enum PublishError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

impl PublishError {
    fn next_move(&self) -> NextMove {
        match self {
            PublishError::Log(error) => error.next_move(),
            PublishError::Propose(error) => error.next_move(),
        }
    }
}

/// Runs on every node, and publishes where the node leads.
#[clicktally_proto::boxed]
pub async fn run(group: Group, log: Arc<dyn ClickLog>, halts: Arc<Halts>, mut stop: watch::Receiver<bool>) {
    let part = Part::WindowPublisher(group.id());
    let mut ticks = tokio::time::interval(ROUND);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut unnamed_rounds, mut applied) = (0, group.applied());
    loop {
        tokio::select! {
            _ = sleep_while_following(std::slice::from_ref(&group)).then(|()| ticks.tick()) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        if !group.is_leader() {
            halts.works(part);
            continue;
        }
        if unnamed_rounds < UNNAMED_ROUNDS_MAX && group.read(GroupState::awaits_cluster_id) {
            unnamed_rounds += 1;
            continue;
        }
        applied.mark_unchanged();
        match publish_news(&group, log.as_ref()).await {
            Ok(()) => {
                halts.works(part);
                // Sleep until the next applied entry: only an entry changes a window, and a new leader begins with one.
                tokio::select! {
                    _ = applied.changed() => {}
                    _ = stop.wait_for(|stop| *stop) => return,
                }
            }
            Err(error) if error.next_move() == NextMove::Retry => {
                tracing::warn!(group = group.id().0, %error, "windows not published yet; trying again");
            }
            Err(error) => {
                halts.halted(part, &error);
                if retry::pause(HALT_PAUSE, &mut stop).await.is_none() {
                    return;
                }
            }
        }
    }
}

async fn publish_news(group: &Group, log: &dyn ClickLog) -> Result<(), PublishError> {
    let news = group.read(WindowNews::of);
    if news.is_empty() {
        return Ok(());
    }
    let report = || Command::SinkProgress { published_revision: news.newest_revision() };
    if is_broken("reported-unpublished") {
        group.propose(&report()).await?;
    }
    let (mut records, mut bytes) = (Vec::new(), 0);
    for record in news.records() {
        bytes += record.value.len();
        records.push(record);
        if records.len() >= RECORDS_MAX || bytes >= BYTES_MAX {
            log.publish(std::mem::take(&mut records)).await?;
            bytes = 0;
        }
    }
    if !records.is_empty() {
        log.publish(records).await?;
        // With blocks, only final windows produce records. This fault point needs records; `sink.after_publish` is also
        // reached for a window that has just fired.
        fault::point("sink.after_records");
    }
    fault::point("sink.after_publish");
    group.propose(&report()).await?;
    CORRECTIONS.inc_by(news.withheld_corrections());
    Ok(())
}
