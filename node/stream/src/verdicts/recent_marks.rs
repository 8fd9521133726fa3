//! Counts the recent clicks that verdicts have made invalid, for the feed for DSPs.
//!
//! *Reads* the topic `verdicts` as far as a group has read it, and the raw log only for a verdict without a note
//! of its charge. *Writes* only this node's memory. *Promises*: a click counts once, by the verdict that ranks highest;
//! without verdicts, Kafka is not asked. *On restart* it reads the recent verdicts again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_kafka::{KafkaLog, TopicReaders};
use clicktally_ports::marked_clicks::{MINUTES, MarkedClicks};
use clicktally_proto::click_log::{LogError, VERDICT_PARTITIONS, VERDICTS};
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::{Minute, UnixMillis, WINDOW_MS};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::judged_clicks::JUDGED_PER_COMMAND_MAX;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_state::group_state::GroupState;
use tokio::sync::watch;

use super::click_reader::ClickReader;
use super::click_search::FoundClick;
use super::verdict_batch::GroupVerdicts;
use super::verdict_reader::READ_PAUSE;

const PART: Part =
    Part::Job { name: "recent marks", consequence: "this node's feed for DSPs shows marked clicks as valid" };
/// Maximum number of remembered clicks, of about 60 bytes each. At the limit, the older half is evicted. A scorer
/// repeats only the verdicts of its last seconds, so those are still recognised.
const CLICKS_MAX: usize = 1_000_000;

/// The rank of a verdict, and whether it makes its click invalid.
type Ranked = ((VerdictTier, UnixMillis), bool);
type ByMinuteAndId = BTreeMap<Minute, foldhash::HashMap<u64, Ranked>>;

/// The verdict in force on each click that was judged lately.
#[derive(Default)]
struct InForce {
    newer: ByMinuteAndId,
    older: ByMinuteAndId,
    /// Whether any verdict was evicted. Verdicts that are read again may then count twice.
    has_forgotten: bool,
}

impl InForce {
    fn keep_from(&mut self, oldest: Minute) {
        self.newer = self.newer.split_off(&oldest);
        self.older = self.older.split_off(&oldest);
    }

    fn make_room(&mut self, clicks_max: usize) {
        if self.newer.values().map(|clicks| clicks.len()).sum::<usize>() >= clicks_max / 2 {
            self.has_forgotten |= !self.older.is_empty();
            self.older = std::mem::take(&mut self.newer);
        }
    }

    fn take(&mut self, verdict: &Verdict, click: FoundClick, marked: &mut MarkedClicks) {
        let (minute, is_invalid) = (Minute::of(verdict.event_time_ms), verdict.traffic() != TrafficClass::Valid);
        let rank = Verdict::rank(verdict.tier(), verdict.decided_at_ms);
        let known = [&self.newer, &self.older].into_iter().find_map(|half| half.get(&minute)?.get(&verdict.click_id));
        // Do not store a scorer's verdict of "valid". Scorers may send one for every click, which would leave no room
        // for the invalid clicks.
        let is_routine = !is_invalid && verdict.tier() == VerdictTier::Scoring;
        if known.map_or(is_routine, |(known, _)| *known > rank) {
            return;
        }
        let was_invalid = known.is_some_and(|(_, was)| *was);
        self.newer.entry(minute).or_default().insert(verdict.click_id, (rank, is_invalid));
        if was_invalid != is_invalid {
            let counts = Arc::make_mut(marked.entry(minute).or_default());
            for ad in [None, Some(click.ad_id)] {
                let clicks = counts.entry((click.campaign_id, ad)).or_default();
                *clicks = clicks.saturating_add_signed(if is_invalid { 1 } else { -1 });
            }
        }
    }
}

pub struct RecentMarks {
    groups: Arc<[Group]>,
    log: Arc<KafkaLog>,
    clock: Arc<dyn Clock>,
    marked: watch::Sender<MarkedClicks>,
    in_force: InForce,
    /// The Kafka readers, which are created only when the first verdict arrives.
    readers: Option<(TopicReaders, ClickReader)>,
    /// The topic id and the next offset to read, by partition.
    read_to: BTreeMap<u16, (Option<LogId>, u64)>,
}

impl RecentMarks {
    pub fn new(
        groups: Arc<[Group]>,
        log: Arc<KafkaLog>,
        clock: Arc<dyn Clock>,
        marked: watch::Sender<MarkedClicks>,
    ) -> RecentMarks {
        RecentMarks {
            groups,
            log,
            clock,
            marked,
            in_force: InForce::default(),
            readers: None,
            read_to: BTreeMap::new(),
        }
    }

    /// Returns whether the partition has more. After an error it is read again from `oldest` on.
    async fn follow(&mut self, partition: u16, oldest: Minute) -> Result<bool, LogError> {
        let topic = self.groups.first().and_then(|group| group.read(GroupState::verdicts_topic));
        let read_to = |group: &Group| group.read(|state| state.verdicts_read_to(topic, partition));
        let to = self.groups.iter().map(read_to).max().unwrap_or(0);
        let from = self.read_to.get(&partition).filter(|(known, _)| *known == topic).map(|(_, from)| *from);
        if from.unwrap_or(0) >= to {
            return Ok(false);
        }
        self.read_to.remove(&partition);
        let (verdicts, clicks) = match &mut self.readers {
            Some(readers) => readers,
            none => none.insert((self.log.topic_readers(VERDICTS)?, ClickReader::new(&self.log)?)),
        };
        let number = ShardId(partition);
        let from = match from {
            Some(from) => from,
            None => verdicts.offset_at(number, oldest.start_ms()).await?,
        };
        let end = verdicts.end_offset(number).await?.min(to).min(from + JUDGED_PER_COMMAND_MAX as u64);
        let (mut read, mut next) = (Vec::new(), from);
        if from < end {
            let mut reader = verdicts.open(number, from, topic)?;
            while next < end {
                tokio::time::sleep(READ_PAUSE).await;
                reader.drain(JUDGED_PER_COMMAND_MAX, &mut |record| read.extend(Verdict::read(record.value)))?;
                next = reader.position();
            }
        }
        read.retain(|verdict| !verdict.is_observed() && Minute::of(verdict.event_time_ms) >= oldest);
        // Unlike budgets, the feed learns of a nightly verdict only from its copy.
        read.iter_mut().for_each(|verdict| verdict.is_copy = false);
        for group in &*self.groups {
            if read.is_empty() {
                break;
            }
            let mut own = group.read(|state| GroupVerdicts::of(state, topic, &[]));
            read.iter().for_each(|verdict| own.want_from(verdict, 0));
            clicks.find(&mut own).await?;
            let found = read.iter().filter_map(|verdict| Some((verdict, own.search_of(verdict)?.found(verdict)?)));
            self.marked
                .send_modify(|marked| found.for_each(|(verdict, click)| self.in_force.take(verdict, click, marked)));
        }
        self.read_to.insert(partition, (topic, next));
        Ok(from < next && next < to)
    }
}

#[async_trait]
impl Job for RecentMarks {
    fn plan(&self) -> Plan {
        // Each run with verdicts costs Kafka some requests for each partition.
        Plan::every(Duration::from_secs(3), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let oldest = Minute::of(self.clock.now_ms().saturating_sub(MINUTES as u64 * WINDOW_MS));
        self.in_force.keep_from(oldest);
        self.marked.send_modify(|marked| *marked = marked.split_off(&oldest));
        let mut has_more = false;
        for partition in 0..VERDICT_PARTITIONS {
            self.in_force.make_room(CLICKS_MAX);
            let followed = self.follow(partition, oldest).await;
            if followed.is_err() && self.in_force.has_forgotten {
                // Forgotten verdicts would count twice when they are read again, so all are counted anew.
                (self.in_force, self.read_to) = Default::default();
                self.marked.send_replace(MarkedClicks::new());
            }
            has_more |= followed?;
        }
        Ok(if has_more { Progress::Behind } else { Progress::Done })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_click_is_marked_once_and_by_its_highest_verdict() {
        let (mut in_force, mut marked) = (InForce::default(), MarkedClicks::new());
        let mut take = |click_id, ad_id, traffic: TrafficClass, tier: VerdictTier| {
            let verdict = Verdict { click_id, traffic: traffic.into(), tier: tier.into(), ..Verdict::default() };
            in_force.take(&verdict, FoundClick { campaign_id: 7, ad_id, offset: 0, signed_price: None }, &mut marked);
            [None, Some(1)].map(|ad| marked[&Minute(0)][&(7, ad)])
        };
        let (invalid, scoring) = (TrafficClass::SophisticatedInvalid, VerdictTier::Scoring);
        assert_eq!([take(5, 1, invalid, scoring), take(5, 1, invalid, scoring)], [[1, 1], [1, 1]]);
        assert_eq!(take(6, 2, invalid, scoring), [2, 1]);
        assert_eq!(take(5, 1, TrafficClass::Valid, VerdictTier::Review), [1, 0]);
        assert_eq!(take(5, 1, invalid, scoring), [1, 0]);
    }

    #[test]
    fn a_minute_beyond_the_limit_counts_every_click_and_still_recognises_recent_repeats() {
        let (mut in_force, mut marked) = (InForce::default(), MarkedClicks::new());
        let (traffic, tier) = (TrafficClass::SophisticatedInvalid.into(), VerdictTier::Scoring.into());
        for newest in 3..100_u64 {
            for click_id in [newest, newest - 2] {
                in_force.make_room(20);
                let click = FoundClick { campaign_id: 7, ad_id: 1, offset: 0, signed_price: None };
                in_force.take(&Verdict { click_id, traffic, tier, ..Verdict::default() }, click, &mut marked);
            }
        }
        assert_eq!(marked[&Minute(0)][&(7, None)], 99);
        assert!(in_force.has_forgotten && in_force.newer[&Minute(0)].len() + in_force.older[&Minute(0)].len() <= 20);
    }
}
