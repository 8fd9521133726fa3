//! Writes the clicks of many requests together, as one record for each partition.
//!
//! *Promises*: a request is answered as soon as its own partitions are written, whatever becomes of the others. Its
//! clicks keep their order within a partition. Each pack has a task of its own, so a cancelled request stops no write.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use clicktally_capture::records::record_of;
use clicktally_proto::click::record::Click;
use clicktally_proto::click_log::OutRecord;
use clicktally_proto::identity::shard_key::Partitioner;
use parking_lot::Mutex;

use crate::state::packer::{Entry, NewPack, Outcome, Store, Unstored, Waiter};
use crate::state::{ApiState, published_in_time};

/// A write that takes longer is reported to the budgets before it ends.
const PUBLISH_SLOW: Duration = Duration::from_secs(1);

/// Writes the clicks of one request to `first`, and what that does not take to `second`. Returns the last store that
/// was needed. `slots`: what the request holds of the capture slots.
///
/// # Errors
/// Why the clicks are not acknowledged, for people. Any of them may be stored.
pub(crate) async fn store_clicks(
    state: &Arc<ApiState>,
    clicks: Vec<Click>,
    slots: usize,
    first: Store,
    second: Option<Store>,
) -> Result<Store, String> {
    state.require_room()?;
    let Err(Unstored { reason, clicks }) = store_in(state, first, clicks, slots).await else { return Ok(first) };
    // Without clicks the task of the pack has failed, and nothing is left to write.
    let Some(second) = second.filter(|_| !clicks.is_empty()) else { return Err(reason) };
    match store_in(state, second, clicks, slots).await {
        Ok(()) => Ok(second),
        Err(unstored) => Err(format!("{reason}; {}", unstored.reason)),
    }
}

async fn store_in(state: &Arc<ApiState>, store: Store, clicks: Vec<Click>, slots: usize) -> Outcome {
    let (outcome, new_pack) = state.packers.of(store).join(clicks, slots, state.clock.monotonic());
    if let Some(new_pack) = new_pack {
        tokio::spawn(write_pack(Arc::clone(state), store, new_pack));
    }
    let ended = || Unstored { reason: "the writing task has ended".to_owned(), clicks: Vec::new() };
    outcome.await.unwrap_or_else(|_| Err(ended()))
}

async fn write_pack(state: Arc<ApiState>, store: Store, new_pack: NewPack) {
    let entries = state.packers.of(store).until_closed(new_pack, &*state.clock).await;
    let pack = Pack::of(entries, state.partitioner);
    let records = pack.records();
    let pack = Mutex::new(pack);
    let written = match store {
        Store::Log => publish(&state, records, &pack).await,
        Store::Spool => state.spool.keep(&records).await,
    };
    state.packers.spares.give(pack.into_inner().finish(written).into_iter().flatten());
}

/// Until a partition is acknowledged, budgets count its clicks as unseen spend.
async fn publish(state: &ApiState, records: Vec<OutRecord>, pack: &Mutex<Pack>) -> Result<(), String> {
    let began = state.clock.monotonic();
    let note_remaining = |waited: Duration| {
        let partitions: Vec<i32> = pack.lock().parts.keys().copied().collect();
        state.budget.note_unwritten(&partitions, waited);
    };
    let waited = || state.clock.monotonic().saturating_sub(began).max(Duration::from_millis(1));
    let on_written = |partition: i32| {
        state.budget.note_unwritten(&[partition], Duration::ZERO);
        pack.lock().acknowledge(partition);
    };
    let mut publishing = std::pin::pin!(published_in_time(state.log.publish_clicks_reporting(records, &on_written)));
    let published = match tokio::time::timeout(PUBLISH_SLOW, &mut publishing).await {
        Ok(published) => published,
        Err(_) => {
            note_remaining(waited());
            publishing.await
        }
    };
    note_remaining(if published.is_ok() { Duration::ZERO } else { waited() });
    published
}

/// A closed pack, as far as it is not acknowledged.
struct Pack {
    /// By partition.
    parts: BTreeMap<i32, Part>,
    requests: Vec<PackedRequest>,
    /// The clicks of the parts that are acknowledged.
    written: Vec<Vec<Click>>,
}

#[derive(Default)]
struct Part {
    clicks: Vec<Click>,
    /// For each click, the index of its request.
    requests: Vec<usize>,
}

struct PackedRequest {
    /// `None` once it is answered.
    waiter: Option<Waiter>,
    unwritten_clicks: usize,
}

impl Pack {
    fn of(entries: Vec<Entry>, partitioner: Partitioner) -> Pack {
        let mut pack =
            Pack { parts: BTreeMap::new(), requests: Vec::with_capacity(entries.len()), written: Vec::new() };
        for (index, (clicks, waiter)) in entries.into_iter().enumerate() {
            pack.requests.push(PackedRequest { waiter: Some(waiter), unwritten_clicks: clicks.len() });
            for click in clicks {
                let part = pack.parts.entry(partitioner.shard(click.campaign_id, click.id()).partition()).or_default();
                part.clicks.push(click);
                part.requests.push(index);
            }
        }
        pack
    }

    fn records(&self) -> Vec<OutRecord> {
        self.parts.iter().map(|(partition, part)| record_of(*partition, &part.clicks)).collect()
    }

    /// Answers the requests that waited only for this partition.
    fn acknowledge(&mut self, partition: i32) {
        let Some(part) = self.parts.remove(&partition) else { return };
        self.written.push(part.clicks);
        for index in part.requests {
            let request = &mut self.requests[index];
            request.unwritten_clicks -= 1;
            if request.unwritten_clicks == 0
                && let Some(waiter) = request.waiter.take()
            {
                waiter.answer(Ok(()));
            }
        }
    }

    /// Answers all other requests. After a failure each gets its unwritten clicks back. Returns the written ones.
    fn finish(mut self, written: Result<(), String>) -> Vec<Vec<Click>> {
        let waiters = self.requests.into_iter().map(|request| request.waiter);
        let Err(reason) = written else {
            waiters.flatten().for_each(|waiter| waiter.answer(Ok(())));
            self.written.extend(self.parts.into_values().map(|part| part.clicks));
            return self.written;
        };
        let mut unstored: Vec<(Option<Waiter>, Vec<Click>)> = waiters.map(|waiter| (waiter, Vec::new())).collect();
        for (index, click) in self.parts.into_values().flat_map(|part| part.requests.into_iter().zip(part.clicks)) {
            unstored[index].1.push(click);
        }
        for (waiter, clicks) in unstored {
            if let Some(waiter) = waiter {
                waiter.answer(Err(Unstored { reason: reason.clone(), clicks }));
            }
        }
        self.written
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use clicktally_ports::ClickSpool;
    use clicktally_proto::click::view::decode_record_owned;
    use clicktally_proto::click_log::{ClickLog, LogError, ShardReader};
    use clicktally_proto::event_time::UnixMillis;
    use clicktally_proto::identity::ids::ClickId;
    use clicktally_proto::identity::log_id::LogId;
    use clicktally_proto::identity::shard_key::ShardId;
    use tokio::time::Instant;

    use super::*;
    use crate::router::tests::state_of;
    use crate::state::Roles;

    const LEADERLESS: i32 = 0;

    /// A log that never answers for one partition, or a spool. It has the ads of each record that it took.
    #[derive(Default)]
    struct Stored(Mutex<Vec<Vec<u64>>>);

    impl Stored {
        fn add(&self, record: &OutRecord) {
            self.0.lock().push(decode_record_owned(&record.value).unwrap().iter().map(|click| click.ad_id).collect());
        }
    }

    #[async_trait]
    impl ClickLog for Stored {
        fn open(&self, _: ShardId, _: u64, _: Option<LogId>) -> Result<Box<dyn ShardReader>, LogError> {
            unreachable!()
        }
        async fn log_id(&self) -> Result<Option<LogId>, LogError> {
            Ok(None)
        }
        async fn end_offset(&self, _: ShardId) -> Result<u64, LogError> {
            Ok(0)
        }
        async fn time_ms(&self) -> Result<UnixMillis, LogError> {
            Ok(0)
        }
        async fn publish(&self, _: Vec<OutRecord>) -> Result<(), LogError> {
            Ok(())
        }
        async fn publish_clicks_reporting(
            &self,
            records: Vec<OutRecord>,
            on_written: &(dyn Fn(i32) + Sync),
        ) -> Result<(), LogError> {
            for record in records.iter().filter(|record| record.partition != Some(LEADERLESS)) {
                self.add(record);
                on_written(record.partition.unwrap());
            }
            std::future::pending().await
        }
    }

    #[async_trait]
    impl ClickSpool for Stored {
        async fn keep(&self, records: &[OutRecord]) -> Result<(), String> {
            records.iter().for_each(|record| self.add(record));
            Ok(())
        }
        async fn has_room(&self) -> bool {
            true
        }
    }

    fn click(partition: i32, ad_id: u64) -> Click {
        let is_in_partition = |id: &u64| Partitioner::new(1).shard(1, ClickId(*id)).partition() == partition;
        let click_id = (ad_id * 1_000..).find(is_in_partition).unwrap();
        Click { click_id, campaign_id: 1, ad_id, event_time_ms: 1, ..Click::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn requests_share_records_and_each_has_the_outcome_of_its_own_partitions() {
        let (log, spool) = (Arc::new(Stored::default()), Arc::new(Stored::default()));
        let state = state_of(Roles { capture: true, serve: false }, Default::default());
        let state = Arc::new(ApiState { log: log.clone(), spool: spool.clone(), ..state });
        let began = Instant::now();
        let send = async |clicks: Vec<Click>, second: Option<Store>| {
            let stored = store_clicks(&state, clicks, 1, Store::Log, second).await;
            (stored.ok(), began.elapsed() < PUBLISH_SLOW)
        };
        let (alone, (), healthy, refused, spooled) = tokio::join!(
            biased;
            send(vec![click(1, 1)], None),
            async {
                // This request opens the second pack, and is cancelled.
                let cancelled = Box::pin(send(vec![click(1, 2)], None));
                assert!(futures::poll!(cancelled).is_pending());
            },
            send(vec![click(1, 4), click(2, 5), click(1, 3)], None),
            send(vec![click(LEADERLESS, 6), click(2, 7)], None),
            send(vec![click(LEADERLESS, 8), click(2, 9)], Some(Store::Spool)),
        );
        assert_eq!([alone, healthy], [(Some(Store::Log), true); 2]);
        assert_eq!([refused, spooled], [(None, false), (Some(Store::Spool), false)]);
        assert_eq!(*log.0.lock(), [vec![1], vec![2, 4, 3], vec![5, 7, 9]]);
        assert_eq!(*spool.0.lock(), [vec![8]]);
    }
}
