//! Decides the outcome of every click that a shard reads, and cuts the checkpoint that reports it. No I/O, no clock.
//!
//! Each click gets the first outcome of this list that fits, decided in log order:
//!
//! 1. **misrouted**: belongs to another shard; sent on to its own partition.
//! 2. **quarantined**: dated further ahead of its record's arrival than the rules allow. A record that cannot be
//!    decoded is quarantined whole. So is a new click whose ad or campaign has the 64-bit id of another text.
//! 3. **duplicate**: its id was counted, under whatever minute, and that minute is not final yet.
//! 4. **late**: its window is final by this shard's watermark.
//! 5. **invalid** or **counted**.
//!
//! Decisions depend on the log's prefix, on replicated state and on proofs of emptiness, never on where checkpoints
//! were cut. A successor that re-reads the same records decides the same, with one exception. An uncommitted proof of
//! emptiness is lost with its owner, and the windows it closed reopen. This is safe: decisions based on a proof are
//! published only with a later cut than the one that carries the proof. A cut is published only after the previous one
//! is committed.

mod counting;

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::account::LateCharge;
use clicktally_proto::checkpoint::{Checkpoint, Epoch, OutcomeCounts};
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;
use clicktally_proto::click::record_texts::LazyTexts;
use clicktally_proto::click::view::{ClickView, decode_record_owned};
use clicktally_proto::click_log::{LogRecord, OutRecord};
use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::counts::window_cells::WindowCells;
use clicktally_proto::event_time::{EventTimeRules, Minute, UnixMillis};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::identity::seen_ids::{DamagedBlock, SeenBlock};
use clicktally_proto::identity::shard_key::{Partitioner, Place, ShardId};
use clicktally_proto::lease::LeaseCharge;
use clicktally_proto::log_time::LogMillis;
use clicktally_proto::region::{Heartbeat, HeartbeatRun};
use clicktally_proto::signed_price::{SignedClicks, SignedPrice};
use clicktally_state::shards::ShardEntry;

use super::ad_table::AdTables;
use super::aggregator::{Aggregators, FreshClick};
use super::dedup::{FreshIds, Horizon, SeenIds};
use super::group_texts::{GroupTexts, TextsUsed};
use super::heartbeats::Heartbeats;
use super::out_records;
use super::token_book::TokenBook;
use super::waiting_clicks::{Source, WaitingClicks};
use super::watermark::WatermarkTracker;

/// A shard that has counted this many clicks since the last cut stops reading until its checkpoint is committed. This
/// bounds a checkpoint to some 2 MB, or 5 MB with signed prices, and the clicks that a successor must read again.
pub const PENDING_CLICKS_MAX: u64 = 200_000;
/// The click limit for the first cut after a start. While a shard has committed nothing, it holds back the watermark of
/// its group, and may use its reserve of memory. Sixteen such checkpoints fit in the smallest reserve.
pub const FIRST_CLICKS_MAX: u64 = 4_000;
/// A shard also stops reading once this many bytes of late, quarantined and misrouted records wait to be published.
pub const PENDING_OUT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A smaller checkpoint gains little from the compact form.
const COMPACT_CELLS_MIN: u64 = 1_000;

/// The identity of a shard and the rules it follows. They are fixed for the life of one ownership.
#[derive(Debug, Clone, Copy)]
pub struct ShardTerms {
    pub shard: ShardId,
    pub epoch: Epoch,
    pub partitioner: Partitioner,
    pub event_time: EventTimeRules,
}

/// A checkpoint ready to be proposed, and the records that must be durable before it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cut {
    pub checkpoint: Checkpoint,
    /// Number of records that the checkpoint covers.
    pub records: u64,
    /// Number of partial counts in the checkpoint: one for each cell, however many clicks it has.
    pub partials: u64,
    /// When its oldest record arrived in the log; `None` if it has no record.
    pub oldest_arrival_ms: Option<UnixMillis>,
    pub out_records: Vec<OutRecord>,
    /// The texts that the group must have before the checkpoint.
    pub texts: TextsUsed,
    /// The number of the checkpoint's clicks that each lease pays for.
    pub charges: Vec<LeaseCharge>,
    pub signed: SignedClicks,
    pub heartbeats: Vec<HeartbeatRun>,
    /// In the order of campaign and minute.
    pub late: Vec<LateCharge>,
}

/// Why a click leaves the counting path.
enum Detour {
    Misrouted(ShardId),
    Quarantined(&'static str),
}

#[derive(Debug)]
pub struct ShardState {
    terms: ShardTerms,
    watermark: WatermarkTracker,
    complete_to_ms: UnixMillis,
    seen: SeenIds,
    /// The fields from here to `out_bytes` describe the time since the last cut.
    from: u64,
    /// The next offset to read.
    position: u64,
    aggregators: Aggregators,
    /// The state of the string id registry when the shard began, which reveals later id collisions.
    first_texts: TextsUsed,
    fresh_ids: FreshIds,
    outcomes: OutcomeCounts,
    records: u64,
    oldest_arrival_ms: Option<UnixMillis>,
    tokens: TokenBook,
    heartbeats: Heartbeats,
    /// Valid late clicks. Each also adds to `out_bytes`, which bounds them.
    late: BTreeMap<(CampaignId, Minute, AdId, Option<SignedPrice>), LateCharge>,
    out_records: Vec<OutRecord>,
    out_bytes: usize,
    /// Click limit of the first cut. `None` after the first cut that had a record.
    first_clicks_max: Option<u64>,
    /// Watermark and completeness at the last cut. The next cut compares them to find out whether anything changed.
    last_cut: (UnixMillis, UnixMillis),
    /// Clicks whose outcomes are already recorded, and that wait to be counted as a batch. `None` while in use.
    waiting: Option<Box<WaitingClicks>>,
}

impl ShardState {
    /// Continues from replicated state: `entry` and `seen` must come from one reading of it. Unpacks every seen id, so
    /// call it off the counting threads.
    pub fn restore(terms: ShardTerms, entry: &ShardEntry, seen: &[Arc<SeenBlock>]) -> Result<ShardState, DamagedBlock> {
        let mut ids = SeenIds::default();
        let watermark_ms = if is_broken("watermark-goes-back") { 0 } else { entry.watermark_ms };
        let horizon = Horizon { rules: terms.event_time, watermark_ms };
        for block in seen {
            for place in block.unpack()? {
                ids.insert(place, block.minute, &horizon);
            }
        }
        Ok(ShardState {
            terms,
            watermark: WatermarkTracker::new(terms.event_time.out_of_orderness_ms, watermark_ms),
            complete_to_ms: entry.complete_to_ms,
            seen: ids,
            from: entry.committed_offset,
            position: entry.committed_offset,
            aggregators: Aggregators::default(),
            first_texts: TextsUsed::default(),
            fresh_ids: FreshIds::default(),
            outcomes: OutcomeCounts::default(),
            records: 0,
            oldest_arrival_ms: None,
            tokens: TokenBook::default(),
            heartbeats: Heartbeats::default(),
            late: BTreeMap::new(),
            out_records: Vec::new(),
            out_bytes: 0,
            first_clicks_max: Some(FIRST_CLICKS_MAX),
            last_cut: (entry.watermark_ms, entry.complete_to_ms),
            waiting: None,
        })
    }

    pub fn shard(&self) -> ShardId {
        self.terms.shard
    }

    /// Shares texts and ads with the other shards of the group on this node. Call it before the first record.
    #[must_use]
    pub fn sharing(self, texts: Arc<GroupTexts>, ads: Arc<AdTables>) -> ShardState {
        assert!(self.waiting.is_none(), "texts are shared before the first click");
        ShardState { first_texts: texts.used_so_far(), aggregators: Aggregators::sharing(texts, ads), ..self }
    }

    pub fn texts(&self) -> &Arc<GroupTexts> {
        self.aggregators.texts()
    }

    /// The first cut that has a record is due after `clicks`, instead of after [`FIRST_CLICKS_MAX`].
    pub fn cut_first_at(&mut self, clicks: u64) {
        self.first_clicks_max = Some(clicks.max(1));
    }

    /// Whether no record has been cut since the shard started.
    pub fn is_first_cut(&self) -> bool {
        self.first_clicks_max.is_some()
    }

    /// The next offset to read.
    pub fn position(&self) -> u64 {
        self.position
    }

    pub fn watermark_ms(&self) -> UnixMillis {
        self.watermark.get()
    }

    /// Outcomes since the last cut. One of the newest clicks may still turn from counted to quarantined.
    pub fn outcomes(&self) -> &OutcomeCounts {
        &self.outcomes
    }

    pub fn seen(&self) -> &SeenIds {
        &self.seen
    }

    /// Whether anything was read since the last cut.
    pub fn has_uncut(&self) -> bool {
        self.position > self.from
    }

    /// Whether the shard must stop reading until the next cut is taken.
    pub fn is_full(&self) -> bool {
        let clicks_max = self.first_clicks_max.unwrap_or(PENDING_CLICKS_MAX);
        self.outcomes.read >= clicks_max || self.out_bytes >= PENDING_OUT_BYTES_MAX || self.heartbeats.is_full()
    }

    /// Folds the next record. Records must come in log order, from [`ShardState::position`] on.
    pub fn take(&mut self, record: LogRecord<'_>) {
        assert!(record.offset >= self.position, "offset {} was read before; {} is next", record.offset, self.position);
        self.position = record.offset + 1;
        self.records += 1;
        self.complete_to_ms = self.complete_to_ms.max(record.arrival_ms);
        // Records are in the log in the order of their arrival, so the first one is the oldest.
        self.oldest_arrival_ms.get_or_insert(record.arrival_ms);
        let mut waiting = self.waiting.take().unwrap_or_else(|| Box::new(WaitingClicks::new(self.aggregators.ads())));
        let first = waiting.clicks.len();
        let mut texts = LazyTexts::of_record(record.value);
        match texts.decode(&mut waiting.clicks) {
            Ok(()) if waiting.clicks.len() == first => self.take_heartbeat(record),
            Ok(()) => {
                self.take_clicks(record, first, &mut waiting, &mut texts);
                let source = Source { offset: record.offset, value: record.value, clicks: first..waiting.clicks.len() };
                if !waiting.keep(&source) {
                    self.count(&mut waiting, Some((&source, &mut texts)));
                }
            }
            Err(malformed) => {
                // It counts as one click read: the number of clicks in an unreadable record is unknown.
                self.outcomes.read += 1;
                if is_broken("garbage-skipped") {
                    self.outcomes.read -= 1;
                } else {
                    self.outcomes.quarantined += 1;
                }
                self.quarantine(record.offset, malformed.to_string(), record.value);
            }
        }
        self.waiting = Some(waiting);
    }

    #[cold]
    fn take_heartbeat(&mut self, record: LogRecord<'_>) {
        if let Some(heartbeat) = Heartbeat::of_record(record.value) {
            // A heartbeat does not count as a record, so that the first cut with clicks stays small.
            self.records -= 1;
            self.heartbeats.note(heartbeat, record.arrival_ms);
        }
    }

    /// Notes how far the reader has come. It may have passed offsets that hold no readable record: the markers of
    /// transactions, aborted records, and what compaction removed.
    pub fn pass_to(&mut self, position: u64) {
        assert!(position >= self.position, "the reader is at {position}; {} was read", self.position);
        if !is_broken("holes-unread") {
            self.position = position;
        }
    }

    /// Decides the outcome of the clicks of `record`, which begin at index `first` of the waiting clicks.
    #[inline(always)]
    fn take_clicks(
        &mut self,
        record: LogRecord<'_>,
        first: usize,
        waiting: &mut WaitingClicks,
        texts: &mut LazyTexts<'_>,
    ) {
        let newest_ms = self.terms.event_time.newest_ms(record.arrival_ms);
        let mut detours: Vec<(usize, Detour)> = Vec::new();
        let clicks = &waiting.clicks[first..];
        self.outcomes.read += clicks.len() as u64;
        let ads = waiting.ads.lock();
        for (index, click) in clicks.iter().enumerate() {
            ads.prefetch(click);
            let own = self.shard_of(index, click, texts);
            if own != self.terms.shard && !is_broken("misrouted-counted") {
                detours.push((index, Detour::Misrouted(own)));
            } else if click.event_time_ms > newest_ms && !is_broken("far-ahead-counted") {
                detours.push((index, Detour::Quarantined("dated too far ahead of its arrival")));
            } else if let Some(minute) = self.decide(&record, index, click, texts) {
                waiting.fresh.push(FreshClick { index: (first + index) as u32, minute, is_counted: false });
            }
        }
        if !detours.is_empty() {
            self.detour(record, detours);
        }
    }

    /// The shard that a click belongs to. With a single group the campaign does not matter, so its id is not resolved.
    #[inline]
    fn shard_of(&self, index: usize, click: &ClickView, texts: &mut LazyTexts<'_>) -> ShardId {
        let partitioner = self.terms.partitioner;
        let campaign_id = if partitioner.groups() == 1 { 0 } else { texts.campaign_id(index, click) };
        partitioner.shard(campaign_id, click.click_id)
    }

    /// Returns the minute of a click that is to be counted.
    #[inline(always)]
    fn decide(
        &mut self,
        record: &LogRecord<'_>,
        index: usize,
        click: &ClickView,
        texts: &mut LazyTexts<'_>,
    ) -> Option<Minute> {
        self.watermark.observe(click.event_time_ms, record.arrival_ms);
        let horizon = self.horizon();
        let minute = Minute::of(click.event_time_ms);
        let place = Place::of(click.click_id);
        if horizon.rules.is_final(minute, horizon.watermark_ms) {
            self.decide_of_final_minute(record.offset, index, click, texts);
            return None;
        }
        let is_new = self.seen.insert(place, minute, &horizon) || is_broken("identity");
        if !is_new {
            self.outcomes.duplicate += 1;
            return None;
        }
        *self.outcome_of(click) += 1;
        self.fresh_ids.push(minute, place);
        Some(minute)
    }

    #[inline(always)]
    fn outcome_of(&mut self, fresh: &ClickView) -> &mut u64 {
        if fresh.is_invalid { &mut self.outcomes.invalid } else { &mut self.outcomes.counted }
    }

    #[cold]
    fn decide_of_final_minute(&mut self, offset: u64, index: usize, click: &ClickView, texts: &mut LazyTexts<'_>) {
        let horizon = self.horizon();
        if self.seen.contains(Place::of(click.click_id), &horizon) {
            self.outcomes.duplicate += 1;
            return;
        }
        self.outcomes.late += 1;
        if !click.is_invalid {
            let named = if click.has_texts() || click.has_token { texts.of(index) } else { None }.unwrap_or_default();
            let (campaign_id, ad_id) = (click.campaign.id_of(named.campaign), click.ad.id_of(named.ad));
            let (minute, signed_price) = (Minute::of(click.event_time_ms), SignedPrice::of_token(named.token));
            let none = LateCharge { campaign_id, minute, ad_id, signed_price, clicks: 0, offset };
            let late = self.late.entry((campaign_id, minute, ad_id, signed_price)).or_insert(none);
            (late.clicks, late.offset) = (late.clicks + 1, offset);
        }
        if !is_broken("late-dropped") {
            let named = if click.has_texts() { texts.of(index) } else { None };
            self.send(out_records::late(self.terms.shard, offset, horizon.watermark_ms, click, named));
        }
    }

    #[inline]
    fn horizon(&self) -> Horizon {
        Horizon { rules: self.terms.event_time, watermark_ms: self.watermark.get() }
    }

    /// Handles the rare clicks that need every field: decodes the record again, with owned values.
    fn detour(&mut self, record: LogRecord<'_>, detours: Vec<(usize, Detour)>) {
        let owned = match decode_record_owned(record.value) {
            Ok(clicks) => clicks,
            Err(malformed) => {
                self.outcomes.quarantined += detours.len() as u64;
                self.quarantine(record.offset, malformed.to_string(), record.value);
                return;
            }
        };
        let mut elsewhere: BTreeMap<ShardId, Vec<Click>> = BTreeMap::new();
        for (index, detour) in detours {
            let click = &owned[index];
            match detour {
                Detour::Misrouted(own) => {
                    elsewhere.entry(own).or_default().push(click.clone());
                }
                Detour::Quarantined(reason) => {
                    self.outcomes.quarantined += 1;
                    self.quarantine(record.offset, reason.to_owned(), &encode_record(std::slice::from_ref(click)));
                }
            }
        }
        for (own, clicks) in elsewhere {
            let (records, too_large) = out_records::rerouted(own, &clicks);
            self.outcomes.misrouted += (clicks.len() - too_large.len()) as u64;
            self.outcomes.quarantined += too_large.len() as u64;
            records.into_iter().for_each(|record| self.send(record));
            for click in too_large {
                let reason = "belongs to another shard, and is too large to be sent there".to_owned();
                self.quarantine(record.offset, reason, &encode_record(std::slice::from_ref(click)));
            }
        }
    }

    fn quarantine(&mut self, offset: u64, reason: String, record: &[u8]) {
        self.send(out_records::quarantined(self.terms.shard, offset, reason, record));
    }

    fn send(&mut self, record: OutRecord) {
        self.out_bytes += record.key.len() + record.value.len();
        self.out_records.push(record);
    }

    /// Records the partition's end offset. `asked_at_ms` is Kafka's time *before* the request, because the answer does
    /// not cover later arrivals.
    pub fn note_end(&mut self, asked_at_ms: LogMillis, end: u64) {
        // If the end is *before* our position, the log has lost records. Such an end proves nothing, and the reader
        // halts the shard.
        let is_read = self.position == end || (self.position > end && is_broken("lost-tail-proves"));
        if is_read || is_broken("watermark-by-timer") {
            self.prove_empty(asked_at_ms);
        }
    }

    /// Records that everything that arrived before `proven_at_ms` has been read. The log's end, asked for after that
    /// moment, was not beyond [`ShardState::position`].
    pub fn prove_empty(&mut self, LogMillis(proven_at_ms): LogMillis) {
        self.watermark.prove_empty(proven_at_ms);
        self.complete_to_ms = self.complete_to_ms.max(proven_at_ms);
    }

    /// Takes everything since the last cut; returns `None` if nothing changed. The caller must commit each cut before
    /// it proposes the next.
    pub fn cut(&mut self) -> Option<Cut> {
        let news = (self.watermark.get(), self.complete_to_ms);
        if self.position == self.from && news == self.last_cut {
            return None;
        }
        if let Some(mut waiting) = self.waiting.take() {
            self.count(&mut waiting, None);
        }
        let (outcomes, records) = (std::mem::take(&mut self.outcomes), std::mem::take(&mut self.records));
        if records > 0 {
            self.first_clicks_max = None;
        }
        assert!(outcomes.is_conserved(), "outcomes must add up to the clicks read: {outcomes:?}");
        let (cells, dictionary) = self.aggregators.take_cells();
        assert_eq!(cells.iter().map(WindowCells::all_clicks).sum::<u64>(), outcomes.counted + outcomes.invalid);
        let horizon = self.horizon();
        let seen = std::mem::take(&mut self.fresh_ids).into_blocks(&horizon);
        self.seen.sweep(&horizon);
        let partials = cells.iter().map(|window| window.len() as u64).sum();
        let is_compact = partials >= COMPACT_CELLS_MIN;
        let checkpoint = Checkpoint {
            shard: self.terms.shard,
            epoch: self.terms.epoch,
            from: self.from,
            to: self.position,
            watermark_ms: horizon.watermark_ms,
            complete_to_ms: self.complete_to_ms,
            outcomes,
            cells: if is_compact { CellBlock::pack_with(&cells, &dictionary) } else { CellBlock::pack_windows(&cells) },
            seen,
        };
        self.from = self.position;
        self.last_cut = news;
        self.out_bytes = 0;
        let oldest_arrival_ms = self.oldest_arrival_ms.take();
        let out_records = std::mem::take(&mut self.out_records);
        let texts = self.texts().used(self.first_texts);
        let (charges, signed) = self.tokens.cut(&cells);
        Some(Cut {
            checkpoint,
            records,
            partials,
            oldest_arrival_ms,
            out_records,
            texts,
            charges,
            signed,
            heartbeats: self.heartbeats.cut(),
            late: std::mem::take(&mut self.late).into_values().collect(),
        })
    }
}
