//! What must come out of a log, found the slow way: one pass, one map of ids for each partition, and none of the
//! product's counting code.
//!
//! It shares the record schema and the definitions (partitioner, validity, when a window is final) with the product. It
//! takes one fact from the product's own run: which watermarks were *committed* with which offset, because no log holds
//! a proof of emptiness. A check of its own judges those watermarks (CT-13).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use clicktally_proto::click::invalid_traffic::is_invalid;
use clicktally_proto::click::record::Click;
use clicktally_proto::click::view::decode_record_owned;
use clicktally_proto::click_log::LATE_CLICKS;
use clicktally_proto::counts::window_count::LateClick;
use clicktally_proto::event_time::{EventTimeRules, Minute, UnixMillis};
use clicktally_proto::identity::id_text::TWINS;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use prost::Message;

use super::auction::signed_micros;
use super::script_click::ScriptClick;
use super::sim_log::{Content, SimLog};
use clicktally_chaos::cluster_client::OutcomesView;
use clicktally_chaos::oracle::{Counts, Measures, RowKey, labels};

/// A click at its place in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instance {
    pub shard: ShardId,
    pub offset: u64,
    pub click_id: u64,
}

/// What makes two records the same click. It does not rely on how the product hashes an event.
#[derive(Debug, PartialEq, Eq, Hash)]
enum Identity<'a> {
    /// An event that its producer reports under a campaign.
    Event {
        campaign_id: u64,
        event_id: &'a str,
    },
    Minted(u64),
}

impl Identity<'_> {
    fn of(click: &Click) -> Identity<'_> {
        match &*click.event_id {
            "" => Identity::Minted(click.click_id),
            event_id => Identity::Event { campaign_id: click.campaign_id, event_id },
        }
    }
}

/// The clicks of the late topic, each once however often it was sent. `ends`: a halted shard may have sent clicks ahead
/// of a checkpoint that never came. They are read again after an operator's repair, and do not count.
pub fn declared_late(log: &SimLog, ends: &BTreeMap<ShardId, u64>) -> BTreeSet<Instance> {
    let partitions = 0..log.partitions(LATE_CLICKS);
    let records = partitions.flat_map(|partition| log.read_out(LATE_CLICKS, partition, 0, usize::MAX));
    let clicks = records.filter_map(|record| LateClick::decode(&*record.value).ok());
    let instance = |click: LateClick| Instance {
        shard: ShardId(u16::try_from(click.shard).unwrap_or(u16::MAX)),
        offset: u64::try_from(click.offset).unwrap_or(u64::MAX),
        click_id: click.click_id,
    };
    let stands = |at: &Instance| ends.get(&at.shard).is_none_or(|end| at.offset < *end);
    clicks.map(instance).filter(stands).collect()
}

/// `None`: the record is unreadable.
fn clicks_of(record: &[u8]) -> Option<Vec<Click>> {
    match record {
        [b'{', ..] => ScriptClick::read(record).map(|click| vec![click]),
        _ => decode_record_owned(record).ok(),
    }
}

/// A record, decoded once.
#[derive(Debug)]
struct KnownRecord {
    offset: u64,
    /// `None`: the record is unreadable.
    clicks: Option<Vec<Click>>,
    arrival_ms: UnixMillis,
    /// Newest event time of its own, honestly dated clicks; 0 if it has none.
    own_event_ms: UnixMillis,
    /// The same of all records up to and including this one.
    newest_event_ms: UnixMillis,
    /// An operator let the shard pass it unread.
    is_skipped: bool,
}

/// A committed checkpoint: the shard's watermark after everything below the offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommittedWatermark {
    pub to: u64,
    pub watermark_ms: UnixMillis,
}

#[derive(Debug, Clone, Copy)]
pub struct ValidLateClick {
    pub click_id: u64,
    pub campaign_id: u64,
    pub signed_micros: Option<i64>,
}

impl ValidLateClick {
    fn of(click: &Click) -> ValidLateClick {
        let signed_micros = signed_micros(&click.impression_token);
        ValidLateClick { click_id: click.click_id, campaign_id: click.campaign_id, signed_micros }
    }
}

/// What the log amounts to.
#[derive(Debug, Default)]
pub struct Expected {
    /// Distinct valid on-time clicks.
    pub counts: Counts,
    pub measures: BTreeMap<RowKey, Measures>,
    /// By campaign: the signed price of each distinct valid click, or none.
    pub counted_by_campaign: BTreeMap<u64, Vec<Option<i64>>>,
    /// The ids of those clicks.
    pub charged: BTreeSet<u64>,
    /// Ids of valid clicks that came after another click with the same id. That one may have been invalid.
    pub valid_copies: BTreeSet<u64>,
    pub outcomes: BTreeMap<u16, OutcomesView>,
    pub late: BTreeSet<Instance>,
    pub valid_late: Vec<ValidLateClick>,
    /// Clicks found in a foreign partition that their own partition does not hold.
    pub not_rerouted: BTreeSet<u64>,
    pub clicks_in_log: u64,
    pub ids: BTreeSet<u64>,
}

#[derive(Debug)]
pub struct ClickOracle {
    partitioner: Partitioner,
    rules: EventTimeRules,
    /// What the cluster has to count, in this order. If it has adopted another topic, the records that it counted in
    /// the former one come first.
    known: BTreeMap<ShardId, Vec<KnownRecord>>,
    /// The place in `known` of the first offset of the present topic; 0 where it is missing.
    begins: BTreeMap<ShardId, usize>,
    /// Clicks that were lost with the former topic.
    lost: BTreeSet<Instance>,
    committed: BTreeMap<ShardId, Vec<CommittedWatermark>>,
    /// Acknowledged: their producer knows that they are in the log.
    acknowledged: BTreeSet<u64>,
    /// Ever handed to the log, with any outcome.
    sent: BTreeSet<u64>,
}

impl ClickOracle {
    pub fn new(partitioner: Partitioner, rules: EventTimeRules) -> ClickOracle {
        ClickOracle {
            partitioner,
            rules,
            known: BTreeMap::new(),
            begins: BTreeMap::new(),
            lost: BTreeSet::new(),
            committed: BTreeMap::new(),
            acknowledged: BTreeSet::new(),
            sent: BTreeSet::new(),
        }
    }

    /// A producer's record. An unknown outcome promises nothing.
    pub fn sent(&mut self, ids: &[u64], is_acknowledged: bool) {
        self.sent.extend(ids);
        if is_acknowledged {
            self.acknowledged.extend(ids);
        }
    }

    pub fn acknowledged(&self) -> &BTreeSet<u64> {
        &self.acknowledged
    }

    pub fn ever_sent(&self) -> &BTreeSet<u64> {
        &self.sent
    }

    /// Reads what was written since the last look.
    pub fn read_on(&mut self, log: &SimLog, shard: ShardId) {
        let begin = self.begin(shard);
        let known = self.known.entry(shard).or_default();
        // Records that an unclean election took away were read before it. Records behind the cut do not count.
        if log.truncated_from(shard).is_some() {
            return;
        }
        for record in &log.held(shard)[known.len() - begin..] {
            let offset = (known.len() - begin) as u64;
            // An offset without a readable record counts as a record without clicks.
            let is_readable = record.content == Content::Record;
            let clicks = if is_readable { clicks_of(&record.value) } else { Some(Vec::new()) };
            let honest = clicks.iter().flatten().filter(|click| {
                self.partitioner.shard(click.campaign_id, click.id()) == shard
                    && click.event_time_ms <= record.arrival_ms + self.rules.max_ahead_ms
            });
            let own_event_ms = honest.map(|click| click.event_time_ms.min(record.arrival_ms)).max().unwrap_or(0);
            let before = known.last().map_or(0, |record: &KnownRecord| record.newest_event_ms);
            let (arrival_ms, newest_event_ms) = (record.arrival_ms, own_event_ms.max(before));
            known.push(KnownRecord { offset, clicks, arrival_ms, own_event_ms, newest_event_ms, is_skipped: false });
        }
    }

    fn begin(&self, shard: ShardId) -> usize {
        self.begins.get(&shard).copied().unwrap_or(0)
    }

    /// The place in `known` of an offset of the present topic.
    fn place(&self, shard: ShardId, offset: u64) -> usize {
        usize::try_from(offset).unwrap_or(usize::MAX).saturating_add(self.begin(shard))
    }

    /// An operator adopts another topic, after the shard had counted the former one up to this offset.
    pub fn begin_log(&mut self, shard: ShardId, counted_to: u64) {
        let begin = self.place(shard, counted_to);
        let known = self.known.entry(shard).or_default();
        for record in known.drain(begin..) {
            let clicks = record.clicks.iter().flatten().map(|click| click.click_id);
            self.lost.extend(clicks.map(|click_id| Instance { shard, offset: record.offset, click_id }));
        }
        self.begins.insert(shard, begin);
    }

    /// An operator lets the shard go on behind these offsets. They stay in the log, and count for nothing.
    pub fn skip(&mut self, shard: ShardId, offsets: Range<u64>) {
        let places = self.place(shard, offsets.start)..self.place(shard, offsets.end);
        let Some(known) = self.known.get_mut(&shard) else { return };
        let mut newest_event_ms = 0;
        for (place, record) in known.iter_mut().enumerate() {
            record.is_skipped |= places.contains(&place);
            if !record.is_skipped {
                newest_event_ms = record.own_event_ms.max(newest_event_ms);
            }
            record.newest_event_ms = newest_event_ms;
        }
    }

    /// Clicks of records that were skipped, or lost with the former topic. An owner may have declared them late before
    /// a checkpoint that never came.
    pub fn given_up(&self) -> BTreeSet<Instance> {
        let mut given_up = self.lost.clone();
        for (&shard, records) in &self.known {
            for record in records.iter().filter(|record| record.is_skipped) {
                let clicks = record.clicks.iter().flatten().map(|click| click.click_id);
                given_up.extend(clicks.map(|click_id| Instance { shard, offset: record.offset, click_id }));
            }
        }
        given_up
    }

    /// Newest honest event time below an offset, as of the arrival of clicks that are dated ahead; 0 if there is none.
    pub fn newest_event_ms(&self, shard: ShardId, to: u64) -> UnixMillis {
        let known = self.known.get(&shard).map_or(&[][..], Vec::as_slice);
        let last = self.place(shard, to).min(known.len()).checked_sub(1);
        last.map_or(0, |last| known[last].newest_event_ms)
    }

    /// When the record at an offset arrived, if there is one.
    pub fn arrival_ms(&self, shard: ShardId, offset: u64) -> Option<UnixMillis> {
        self.known.get(&shard)?.get(self.place(shard, offset)).map(|record| record.arrival_ms)
    }

    pub fn note_committed(&mut self, shard: ShardId, committed: CommittedWatermark) {
        let committed = CommittedWatermark { to: self.place(shard, committed.to) as u64, ..committed };
        self.committed.entry(shard).or_default().push(committed);
    }

    /// The recount.
    ///
    /// * `late_says_the_log`: a proof of an earlier life was committed for these shards, and their owner did not know
    ///   it. For them the late topic, not the oracle, decides which clicks are late.
    /// * `ends`: where a partition that has lost records ends for this purpose.
    pub fn expect(
        &self,
        late_says_the_log: &BTreeMap<ShardId, BTreeSet<Instance>>,
        ends: &BTreeMap<ShardId, u64>,
    ) -> Expected {
        let mut expected = Expected::default();
        let mut users: HashMap<RowKey, BTreeSet<&str>> = HashMap::new();
        let mut misrouted: BTreeSet<u64> = BTreeSet::new();
        let mut in_own: BTreeSet<u64> = BTreeSet::new();
        for (&shard, records) in &self.known {
            let told = late_says_the_log.get(&shard);
            let mut proofs = self.committed.get(&shard).map_or(&[][..], Vec::as_slice).iter().peekable();
            let mut outcomes = OutcomesView::default();
            let mut watermark_ms = 0;
            let mut counted: HashMap<Identity<'_>, Minute> = HashMap::new();
            let end = ends.get(&shard).map_or(usize::MAX, |end| self.place(shard, *end));
            for (place, record) in records.iter().enumerate().take(end) {
                let offset = record.offset;
                while let Some(proof) = proofs.next_if(|proof| proof.to <= place as u64) {
                    watermark_ms = watermark_ms.max(proof.watermark_ms);
                }
                if record.is_skipped {
                    for click in record.clicks.iter().flatten() {
                        expected.ids.insert(click.click_id);
                        in_own.insert(click.click_id);
                    }
                    continue;
                }
                let Some(clicks) = &record.clicks else {
                    outcomes.read += 1;
                    outcomes.quarantined += 1;
                    continue;
                };
                for click in clicks {
                    outcomes.read += 1;
                    expected.clicks_in_log += 1;
                    expected.ids.insert(click.click_id);
                    if self.partitioner.shard(click.campaign_id, click.id()) != shard {
                        outcomes.misrouted += 1;
                        misrouted.insert(click.click_id);
                        continue;
                    }
                    in_own.insert(click.click_id);
                    if click.event_time_ms > record.arrival_ms + self.rules.max_ahead_ms {
                        outcomes.quarantined += 1;
                        continue;
                    }
                    let reached_ms = click.event_time_ms.min(record.arrival_ms);
                    watermark_ms = watermark_ms.max(reached_ms.saturating_sub(self.rules.out_of_orderness_ms));
                    let minute = Minute::of(click.event_time_ms);
                    let identity = Identity::of(click);
                    let instance = Instance { shard, offset, click_id: click.click_id };
                    // The owner took this click although it is late here: it did not know of a proof, and its own
                    // watermark was older. (Of two copies in one record, which are one instance, it may have taken the
                    // first alone.) So it still knew the ids of this minute and of those after it.
                    let is_final = self.rules.is_final(minute, watermark_ms);
                    let is_taken = is_final && told.is_some_and(|told| !told.contains(&instance));
                    let is_known = counted.get(&identity).is_some_and(|first| {
                        !self.rules.is_final(*first, watermark_ms) || is_taken && *first >= minute
                    });
                    let is_late = is_final && !is_known && !is_taken;
                    let is_invalid = is_invalid(click.evidence, click.user_agent.as_bytes());
                    if is_late {
                        outcomes.late += 1;
                        expected.late.insert(instance);
                        expected.valid_late.extend((!is_invalid).then(|| ValidLateClick::of(click)));
                        continue;
                    }
                    if is_known {
                        outcomes.duplicate += 1;
                        if !is_invalid {
                            expected.valid_copies.insert(click.click_id);
                        }
                        continue;
                    }
                    counted.insert(identity, minute);
                    // The catalogue has the other text from the start.
                    if click.ad_text == TWINS[1] {
                        outcomes.quarantined += 1;
                        continue;
                    }
                    if is_invalid {
                        outcomes.invalid += 1;
                        continue;
                    }
                    outcomes.counted += 1;
                    expected.charged.insert(click.click_id);
                    *expected.counts.entry((click.ad_id, u64::from(minute.0))).or_default() += 1;
                    let signed = signed_micros(&click.impression_token);
                    expected.counted_by_campaign.entry(click.campaign_id).or_default().push(signed);
                    let key = (u64::from(minute.0), click.ad_id, click.campaign_id, labels(click));
                    let measures = expected.measures.entry(key.clone()).or_default();
                    if click.cost_per_click_micros > 0 {
                        measures.cost_sum_micros += click.cost_per_click_micros;
                        measures.cost_count += 1;
                    }
                    if !click.user_id.is_empty() && users.entry(key).or_default().insert(&click.user_id) {
                        measures.users += 1;
                    }
                }
            }
            expected.outcomes.insert(shard.0, outcomes);
        }
        expected.not_rerouted = misrouted.difference(&in_own).copied().collect();
        expected
    }
}
