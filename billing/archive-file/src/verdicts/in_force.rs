//! Which verdict on a click counts: the newest of the highest tier, among those that apply to the click.

use std::hash::BuildHasher;
use std::ops::Range;

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::verdict::TrafficClass;
use foldhash::fast::FixedState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use crate::ranked_verdict::RankedVerdict;

/// The highest verdict and the highest observed mark for each click id, and each campaign and shard that verdicts name
/// with it. `T` is what the reader keeps of a verdict's texts.
#[derive(Debug, Clone)]
pub struct Verdicts<T = ()> {
    /// Hashed by the click id alone, so that one look-up finds all verdicts with an id.
    highest: HashTable<(RankedVerdict, T)>,
}

impl<T> Default for Verdicts<T> {
    fn default() -> Verdicts<T> {
        Verdicts { highest: HashTable::new() }
    }
}

fn hash_of(click_id: u64) -> u64 {
    FixedState::default().hash_one(click_id)
}

impl<T> Verdicts<T> {
    /// Takes a verdict. The order of the calls does not matter.
    pub fn note_with(&mut self, verdict: RankedVerdict, kept: T) {
        let named = |verdict: &RankedVerdict| (verdict.click_id, verdict.campaign_id, verdict.shard, verdict.decides());
        let is_alike = |(known, _): &(RankedVerdict, T)| named(known) == named(&verdict);
        match self.highest.entry(hash_of(verdict.click_id), is_alike, |(known, _)| hash_of(known.click_id)) {
            Entry::Occupied(known) if known.get().0.rank() > verdict.rank() => {}
            entry => {
                entry.insert((verdict, kept));
            }
        }
    }

    pub fn len(&self) -> usize {
        self.highest.len()
    }

    pub fn is_empty(&self) -> bool {
        self.highest.is_empty()
    }

    pub fn memory_bytes(&self) -> usize {
        self.highest.allocation_size()
    }

    fn with_id(&self, click_id: u64) -> impl Iterator<Item = &(RankedVerdict, T)> {
        self.highest.iter_hash(hash_of(click_id)).filter(move |(verdict, _)| verdict.click_id == click_id)
    }

    /// The verdict that counts for a click of this campaign and shard. It is never an observed mark.
    pub fn in_force(&self, click_id: u64, campaign_id: CampaignId, shard: ShardId) -> Option<&(RankedVerdict, T)> {
        let found = RankedVerdict::in_force(self.with_id(click_id).map(|(verdict, _)| *verdict), campaign_id, shard)?;
        self.with_id(click_id).find(|(verdict, _)| *verdict == found)
    }

    /// The highest-ranked observed mark for a click of this campaign and shard.
    pub fn observed(&self, click_id: u64, campaign_id: CampaignId, shard: ShardId) -> Option<&(RankedVerdict, T)> {
        let marks = self.with_id(click_id).filter(|(mark, _)| !mark.decides() && mark.applies_to(campaign_id, shard));
        marks.max_by_key(|(mark, _)| mark.rank())
    }
}

impl Verdicts {
    /// Takes a verdict, unless it is an observed mark.
    pub fn note(&mut self, verdict: RankedVerdict) {
        if verdict.decides() {
            self.note_with(verdict, ());
        }
    }

    /// The class of the verdict in force.
    #[inline]
    pub fn of(&self, click_id: u64, campaign_id: CampaignId, shard: ShardId) -> Option<TrafficClass> {
        // Most clicks have no verdict, and this plain lookup detects that faster.
        self.highest.find(hash_of(click_id), |(verdict, ())| verdict.click_id == click_id)?;
        let candidates = self.with_id(click_id).map(|(verdict, ())| *verdict);
        RankedVerdict::in_force(candidates, campaign_id, shard).map(|verdict| verdict.traffic)
    }

    /// The verdicts, sorted by click id.
    pub fn into_sorted(self) -> Vec<RankedVerdict> {
        let mut sorted: Vec<RankedVerdict> = self.highest.into_iter().map(|(verdict, ())| verdict).collect();
        sorted.sort_unstable_by_key(|verdict| verdict.click_id);
        sorted
    }

    /// How many clicks within the span the verdicts claim to be about. An id that is named with two campaigns, or with
    /// two shards, is two clicks.
    pub fn within(&self, span: &Range<UnixMillis>) -> u64 {
        let mut clicks = 0;
        for (verdict, ()) in self.highest.iter().filter(|(verdict, ())| span.contains(&verdict.event_time_ms)) {
            let alike = || self.with_id(verdict.click_id).map(|(other, ())| other);
            if alike().any(|other| other.rank() > verdict.rank()) {
                continue;
            }
            let distinct = |named: fn(&RankedVerdict) -> Option<u64>| {
                let is_last = |one: &RankedVerdict| {
                    !alike().any(|other| named(other) == named(one) && other.sequence > one.sequence)
                };
                alike().filter(|one| named(one).is_some() && is_last(one)).count()
            };
            clicks += distinct(|one| one.campaign_id).max(distinct(|one| one.shard.map(u64::from))).max(1) as u64;
        }
        clicks
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use clicktally_proto::verdict::{TrafficClass as Class, Verdict, VerdictTier as Tier};
    use parquet::arrow::ArrowWriter;
    use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
    use prost::Message;

    use super::*;
    use crate::rows::{Origin, Rows, Selection};
    use crate::{EncodedFile, FileFacts, RawRecord, encode_verdicts, inspect};

    fn verdict(click_id: u64, traffic: Class, tier: Tier, decided_at_ms: u64) -> Verdict {
        let event_time_ms = 86_400_000 + click_id;
        let (traffic, tier) = (traffic.into(), tier.into());
        Verdict { click_id, event_time_ms, traffic, tier, decided_at_ms, ..Verdict::default() }
    }

    /// Encodes a file of these verdicts, followed by one malformed record.
    fn file_of(verdicts: &[Verdict]) -> EncodedFile {
        let values = verdicts.iter().map(Message::encode_to_vec).chain([b"nonsense".to_vec()]);
        let record = |(offset, value)| RawRecord { offset, arrival_ms: 7, value };
        encode_verdicts(2, &(40..).zip(values).map(record).collect::<Vec<_>>()).unwrap()
    }

    /// Reads the file's verdicts through their temporary encoding, in reverse order.
    fn read(content: Vec<u8>) -> Verdicts {
        let rows =
            Rows::new(Origin::default(), Selection::ALL.of_file(content.into()).unwrap().next().unwrap().unwrap());
        let ranked: Vec<RankedVerdict> = rows.verdicts().unwrap().map(|verdict| verdict.value.ranked).collect();
        let mut bytes = Vec::new();
        ranked.iter().rev().for_each(|verdict| verdict.put(&mut bytes));
        assert!(RankedVerdict::all_in(&bytes).eq(ranked.into_iter().rev()));
        let mut found = Verdicts::default();
        RankedVerdict::all_in(&bytes).for_each(|verdict| found.note(verdict));
        found
    }

    #[test]
    fn a_file_gives_back_the_newest_verdict_of_the_highest_tier() {
        let file = file_of(&[
            verdict(1, Class::GeneralInvalid, Tier::Scoring, 10),
            verdict(1, Class::Valid, Tier::Scoring, 11),
            verdict(2, Class::SophisticatedInvalid, Tier::Review, 10),
            verdict(2, Class::Valid, Tier::Nightly, 99),
            verdict(3, Class::Valid, Tier::Review, 5),
            verdict(3, Class::GeneralInvalid, Tier::Review, 5),
        ]);
        assert_eq!((file.rows, file.malformed_rows, file.event_times_ms), (7, 1, Some((86_400_001, 86_400_003))));
        assert_eq!(file.days, [86_400_000].into());
        let EncodedFile { rows, malformed_rows, event_times_ms, days, .. } = file;
        let facts = FileFacts { rows, malformed_rows, offsets: Some(40..=46), is_in_order: true, event_times_ms, days };
        assert_eq!(inspect(&Bytes::from(file.content.clone())).unwrap(), facts);

        let found = read(file.content);
        let of = [1, 2, 3, 4].map(|click_id| found.of(click_id, 9, ShardId(0)));
        assert_eq!(of, [Some(Class::Valid), Some(Class::SophisticatedInvalid), Some(Class::GeneralInvalid), None]);
        assert_eq!(found.within(&(0..86_400_003)), 2);
    }

    #[test]
    fn an_observed_mark_neither_counts_nor_hides_a_verdict() {
        let verdicts = [
            verdict(1, Class::SuspectedGeneral, Tier::Review, 10),
            verdict(2, Class::GeneralInvalid, Tier::Scoring, 10),
            verdict(2, Class::SuspectedSophisticated, Tier::Nightly, 99),
        ];
        let found = read(file_of(&verdicts).content);
        assert_eq!([1, 2].map(|click_id| found.of(click_id, 9, ShardId(0))), [None, Some(Class::GeneralInvalid)]);
        assert_eq!(found.within(&(0..u64::MAX)), 1);
    }

    #[test]
    fn a_verdict_applies_only_to_the_campaign_and_shard_that_it_names() {
        let verdicts = [
            Verdict { campaign_id: 7, shard: Some(0), ..verdict(1, Class::GeneralInvalid, Tier::Scoring, 1) },
            Verdict { campaign_id: 8, ..verdict(1, Class::SophisticatedInvalid, Tier::Review, 1) },
            Verdict { campaign_id: 7, shard: Some(0), ..verdict(2, Class::GeneralInvalid, Tier::Nightly, 9) },
            verdict(2, Class::Valid, Tier::Review, 1),
        ];
        let found = read(file_of(&verdicts).content);
        let of = [(7, 0), (7, 16), (8, 16), (9, 0)].map(|(campaign, shard)| found.of(1, campaign, ShardId(shard)));
        assert_eq!(of, [Some(Class::GeneralInvalid), None, Some(Class::SophisticatedInvalid), None]);
        assert_eq!(found.of(2, 7, ShardId(0)), Some(Class::Valid));
        assert_eq!(found.within(&(0..u64::MAX)), 3);
    }

    #[test]
    fn a_file_without_the_columns_of_campaign_and_shard_is_read() {
        let content = Bytes::from(file_of(&[verdict(1, Class::GeneralInvalid, Tier::Review, 1)]).content);
        let rows = ParquetRecordBatchReaderBuilder::try_new(content).unwrap().build().unwrap().next().unwrap().unwrap();
        let released = rows.project(&(0..=rows.schema().index_of("raw").unwrap()).collect::<Vec<_>>()).unwrap();
        assert!(released.column_by_name("click_shard").is_none());
        let mut writer = ArrowWriter::try_new(Vec::new(), released.schema(), None).unwrap();
        writer.write(&released).unwrap();
        assert_eq!(read(writer.into_inner().unwrap()).of(1, 9, ShardId(3)), Some(Class::GeneralInvalid));
    }
}
