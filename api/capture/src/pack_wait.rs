//! How long the clicks of a request wait for those of other requests, to share their records. Pure.
//!
//! Kafka's cost follows the number of its requests and record batches, so a larger pack is cheaper. But a sender that
//! waits for its answer sends nothing more. So a pack waits only for senders that are known to exist:
//!
//! 1. The most requests that were in flight at once is the number of senders. A pack closes when it has a request of
//!    each. So a lone sender never waits, and a few senders wait only for one another.
//! 2. Independent senders keep arriving while a pack is written. The number then grows until packs wait the whole time.
//! 3. A pack that has waited the whole time counts the senders again, because some may have left.
//! 4. If that happens repeatedly without a gain, no pack waits for a while. This protects a client whose number of
//!    requests in flight keeps changing.

use std::time::Duration;

use clicktally_proto::click::record::{CLICKS_PER_RECORD_MAX, Click};

use crate::limits::{BODY_BYTES_MAX, ITEMS_MAX};

/// A pack closes once it has reached one of these. With the request that reaches it, it still fits into one record.
const PACK_CLICKS: usize = CLICKS_PER_RECORD_MAX - ITEMS_MAX;
const PACK_BYTES: usize = BODY_BYTES_MAX;
pub const PACK_SLOTS: usize = 1_024;

/// A pack of so many requests was worth its wait, whenever they came.
const WORTHWHILE_REQUESTS: usize = 16;
/// One wasted wait may be a stall of this node.
const WASTED_WAITS_MAX: u32 = 2;
/// The length of a pause, in waits.
const PAUSE_WAITS: u32 = 10;

/// What a request adds to a pack.
#[derive(Debug, Clone, Copy, Default)]
pub struct Load {
    clicks: usize,
    bytes: usize,
    slots: usize,
}

impl Load {
    /// `clicks`: at most [`ITEMS_MAX`]. `slots`: what the request takes of the node's limit of captures in flight.
    pub fn of(clicks: &[Click], slots: usize) -> Load {
        Load { clicks: clicks.len(), bytes: clicks.iter().map(Click::text_bytes).sum(), slots }
    }
}

/// What becomes of a pack that a request has joined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PackDecision {
    Write,
    /// For another request, or until [`PackWait::wait_max`] after the first one.
    Wait,
}

/// All times are monotonic.
#[derive(Debug, Default)]
pub struct PackWait {
    wait_max: Duration,
    senders: usize,
    open: OpenPack,
    wasted_waits: u32,
    paused_until: Duration,
}

#[derive(Debug, Default)]
struct OpenPack {
    requests: usize,
    load: Load,
    first_at: Duration,
    last_at: Duration,
    in_flight_max: usize,
}

impl PackWait {
    pub fn new(wait_max: Duration) -> PackWait {
        PackWait { wait_max, ..PackWait::default() }
    }

    pub fn wait_max(&self) -> Duration {
        self.wait_max
    }

    /// `in_flight`: the requests of this pack and of earlier ones that have no answer yet, including this request.
    pub fn join(&mut self, load: Load, in_flight: usize, now: Duration) -> PackDecision {
        let open = &mut self.open;
        if open.requests == 0 {
            open.first_at = now;
        }
        open.last_at = now;
        open.requests += 1;
        open.load.clicks += load.clicks;
        open.load.bytes += load.bytes;
        open.load.slots += load.slots;
        open.in_flight_max = open.in_flight_max.max(in_flight);
        self.senders = self.senders.max(in_flight);
        if open.requests >= WORTHWHILE_REQUESTS {
            self.wasted_waits = 0;
        }
        let is_full = open.load.clicks >= PACK_CLICKS || open.load.bytes >= PACK_BYTES || open.load.slots >= PACK_SLOTS;
        let may_wait = !self.wait_max.is_zero() && now >= self.paused_until;
        if may_wait && !is_full && open.requests < self.senders {
            return PackDecision::Wait;
        }
        self.open = OpenPack::default();
        PackDecision::Write
    }

    /// The open pack has waited the whole time, and is written.
    pub fn expire(&mut self, now: Duration) {
        let open = std::mem::take(&mut self.open);
        self.senders = open.in_flight_max;
        let has_late_request = open.last_at >= open.first_at + self.wait_max / 2;
        let is_wasted = !has_late_request && open.requests < WORTHWHILE_REQUESTS;
        self.wasted_waits = if is_wasted { self.wasted_waits.saturating_add(1) } else { 0 };
        if self.wasted_waits >= WASTED_WAITS_MAX {
            self.paused_until = now + self.wait_max * PAUSE_WAITS;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Times are ticks of 100 µs.
    const WAIT: u64 = 250;
    const WRITE: u64 = 20;
    const RUN: u64 = 100_000;
    const SINGLE: Load = Load { clicks: 1, bytes: 200, slots: 1 };

    fn time(ticks: u64) -> Duration {
        Duration::from_micros(100 * ticks)
    }

    /// Returns the number of requests in each pack. `sent` gives the new requests, by the tick and those in flight.
    fn packs(wait: u64, mut sent: impl FnMut(u64, usize) -> usize) -> Vec<usize> {
        let mut rule = PackWait::new(time(wait));
        let (mut written, mut open, mut opened_at) = (Vec::<(u64, usize)>::new(), 0, 0);
        for tick in 0..RUN {
            let unanswered = written.iter().rev().take_while(|(at, _)| at + WRITE > tick);
            let mut in_flight = open + unanswered.map(|(_, requests)| requests).sum::<usize>();
            for _ in 0..sent(tick, in_flight) {
                opened_at = if open == 0 { tick } else { opened_at };
                open += 1;
                in_flight += 1;
                if rule.join(SINGLE, in_flight, time(tick)) == PackDecision::Write {
                    written.push((tick, std::mem::take(&mut open)));
                }
            }
            if open > 0 && tick >= opened_at + wait {
                rule.expire(time(tick));
                written.push((tick, std::mem::take(&mut open)));
            }
        }
        written.into_iter().map(|(_, requests)| requests).collect()
    }

    #[test]
    fn independent_senders_share_a_pack_for_the_whole_wait() {
        let steady = |tick: u64, _: usize| usize::from(tick.is_multiple_of(2));
        assert!(packs(WAIT, steady)[30..].iter().all(|requests| *requests >= 125));
        assert!(packs(0, steady).iter().all(|requests| *requests == 1));
    }

    #[test]
    fn senders_that_wait_for_their_answers_are_not_throttled() {
        for connections in [1, 2, 8, 64] {
            let packs = packs(WAIT, |_, in_flight| connections - in_flight);
            assert!(packs.len() as u64 >= RUN / WRITE - 1, "{connections}: {}", packs.len());
            assert!(packs[1..].iter().all(|requests| *requests == connections));
        }
    }

    #[test]
    fn a_client_that_sends_waves_of_changing_size_loses_little_time() {
        let mut waves = 0;
        packs(WAIT, |_, in_flight| {
            if in_flight > 0 {
                return 0;
            }
            waves += 1;
            [3, 8, 1, 5][waves % 4]
        });
        assert!(waves as u64 >= RUN / WRITE * 8 / 10, "{waves}");
    }

    #[test]
    fn a_full_pack_does_not_wait() {
        for load in [
            Load { clicks: PACK_CLICKS / 2, ..SINGLE },
            Load { bytes: PACK_BYTES / 2, ..SINGLE },
            Load { slots: PACK_SLOTS / 2, ..SINGLE },
        ] {
            let mut rule = PackWait::new(time(WAIT));
            let decisions = [(); 3].map(|()| rule.join(load, 100, time(0)));
            assert_eq!(decisions, [PackDecision::Wait, PackDecision::Write, PackDecision::Wait]);
        }
    }
}
