//! The CPU time of a run, by the task of its threads.

use std::time::Duration;

use clicktally_runtime::cpu_time::{of_process, of_threads};
use serde::Serialize;

/// The thread names of the replicas' runtime and of the shard host.
pub(super) const RAFT_THREADS: &str = "bench-raft";
const COUNTING_THREADS: &str = "shards";
/// The thread names of our fetcher, and below those of the client library.
const FETCHER_THREAD: &str = "log-fetch";
const CLIENT_THREADS: &str = "rdk:";

/// CPU of a whole run, by the task of its threads.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(super) struct Shares {
    /// Fetching the log's bytes. The client library also decompresses them and cuts them into records. Our fetcher
    /// leaves that to the counting threads.
    pub(super) fetch: f64,
    /// The counting threads: decompressing if our fetcher fetches, decoding, deduplication, aggregation, packing
    /// checkpoints.
    pub(super) count: f64,
    /// All three replicas: network, log, apply.
    pub(super) raft: f64,
    pub(super) other: f64,
}

/// The readings of one moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reading {
    process: Duration,
    fetch: Duration,
    count: Duration,
    raft: Duration,
}

impl Reading {
    pub(super) fn now() -> Reading {
        Reading {
            process: of_process(),
            fetch: of_threads(FETCHER_THREAD) + of_threads(CLIENT_THREADS),
            count: of_threads(COUNTING_THREADS),
            raft: of_threads(RAFT_THREADS) + of_threads("raft-log-writer"),
        }
    }

    pub(super) fn process_since(&self, before: &Reading) -> Duration {
        self.process.saturating_sub(before.process)
    }

    /// Returns seconds per million events since `before`.
    pub(super) fn shares_since(&self, before: &Reading, events: u64) -> Shares {
        let per_million =
            |now: Duration, then: Duration| now.saturating_sub(then).as_secs_f64() * 1e6 / (events.max(1) as f64);
        let (fetch, count) = (per_million(self.fetch, before.fetch), per_million(self.count, before.count));
        let raft = per_million(self.raft, before.raft);
        let whole = per_million(self.process, before.process);
        Shares { fetch, count, raft, other: (whole - fetch - count - raft).max(0.0) }
    }
}
