//! The clicks of many requests that wait to be written together. `capture::packing` writes them.

use std::sync::Arc;
use std::time::Duration;

use clicktally_capture::pack_wait::{Load, PackDecision, PackWait};
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::Clock;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::spare_clicks::SpareClicks;

/// A sender with `ack=fast` wants its answer sooner, so it waits only this part of the time.
const SPOOL_WAIT_DIVISOR: u32 = 5;

/// Where clicks are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Store {
    Log,
    Spool,
}

/// The clicks of one request that a store has not acknowledged. It may have them all the same.
#[derive(Debug)]
pub(crate) struct Unstored {
    /// For people.
    pub(crate) reason: String,
    pub(crate) clicks: Vec<Click>,
}

pub(crate) type Outcome = Result<(), Unstored>;

/// The clicks of one request, and where their outcome goes.
pub(crate) type Entry = (Vec<Click>, Waiter);

/// A request in flight.
pub(crate) struct Waiter {
    outcome: oneshot::Sender<Outcome>,
    in_flight: Arc<()>,
}

impl Waiter {
    pub(crate) fn answer(self, outcome: Outcome) {
        // First, so that the sender's next request does not look like that of a second sender.
        drop(self.in_flight);
        // The request may be cancelled.
        let _ = self.outcome.send(outcome);
    }
}

/// One packer for each store.
pub struct Packers {
    log: Packer,
    spool: Packer,
    pub(crate) spares: SpareClicks,
}

impl Packers {
    /// `wait_max`: how long a click may wait for others.
    pub fn new(wait_max: Duration) -> Packers {
        Packers {
            log: Packer::new(wait_max),
            spool: Packer::new(wait_max / SPOOL_WAIT_DIVISOR),
            spares: SpareClicks::default(),
        }
    }

    pub(crate) fn of(&self, store: Store) -> &Packer {
        match store {
            Store::Log => &self.log,
            Store::Spool => &self.spool,
        }
    }
}

pub(crate) struct Packer {
    /// Each [`Waiter`] holds a reference, so their number is known.
    in_flight: Arc<()>,
    gathering: Mutex<Gathering>,
}

struct Gathering {
    rule: PackWait,
    entries: Vec<Entry>,
    /// To the writer of the open pack. `None`: no pack is open.
    writer: Option<oneshot::Sender<Vec<Entry>>>,
}

/// A pack that was just opened. Its holder must pass it to [`Packer::until_closed`], and write the entries.
pub(crate) struct NewPack {
    entries: oneshot::Receiver<Vec<Entry>>,
    wait_max: Duration,
}

impl Packer {
    fn new(wait_max: Duration) -> Packer {
        let gathering = Gathering { rule: PackWait::new(wait_max), entries: Vec::new(), writer: None };
        Packer { in_flight: Arc::new(()), gathering: Mutex::new(gathering) }
    }

    /// Adds the clicks of one request to the open pack, or opens one. `slots`: as in [`Load::of`].
    pub(crate) fn join(
        &self,
        clicks: Vec<Click>,
        slots: usize,
        now: Duration,
    ) -> (oneshot::Receiver<Outcome>, Option<NewPack>) {
        let load = Load::of(&clicks, slots);
        let (outcome, answer) = oneshot::channel();
        let mut gathering = self.gathering.lock();
        gathering.entries.push((clicks, Waiter { outcome, in_flight: Arc::clone(&self.in_flight) }));
        let mut new_pack = None;
        if gathering.writer.is_none() {
            let (writer, entries) = oneshot::channel();
            gathering.writer = Some(writer);
            new_pack = Some(NewPack { entries, wait_max: gathering.rule.wait_max() });
        }
        if gathering.rule.join(load, Arc::strong_count(&self.in_flight) - 1, now) == PackDecision::Write
            && let Some(writer) = gathering.writer.take()
        {
            // Under the lock, so that a writer whose time is up either finds its entries sent or its pack open.
            let _ = writer.send(std::mem::take(&mut gathering.entries));
        }
        (answer, new_pack)
    }

    pub(crate) async fn until_closed(&self, mut pack: NewPack, clock: &dyn Clock) -> Vec<Entry> {
        if let Ok(Ok(entries)) = tokio::time::timeout(pack.wait_max, &mut pack.entries).await {
            return entries;
        }
        let mut gathering = self.gathering.lock();
        if let Ok(entries) = pack.entries.try_recv() {
            return entries;
        }
        gathering.rule.expire(clock.monotonic());
        gathering.writer = None;
        std::mem::take(&mut gathering.entries)
    }
}
