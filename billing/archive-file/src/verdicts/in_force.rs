//! Which verdict on a click counts: the newest of the highest tier.

use std::ops::Range;

use arrow::array::{Array, AsArray, PrimitiveArray, StringArray};
use arrow::datatypes::UInt64Type;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

use crate::file_error::FileError;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct InForce {
    rank: (VerdictTier, UnixMillis),
    traffic: TrafficClass,
    event_time_ms: UnixMillis,
}

/// The verdict that counts for each click that has any.
#[derive(Debug, Clone, Default)]
pub struct Verdicts {
    of_clicks: HashMap<u64, InForce, FixedState>,
}

impl Verdicts {
    /// Takes the next verdict in the order of the log.
    pub fn note(&mut self, verdict: &Verdict) {
        let noted = InForce {
            rank: Verdict::rank(verdict.tier(), verdict.decided_at_ms),
            traffic: verdict.traffic(),
            event_time_ms: verdict.event_time_ms,
        };
        match self.of_clicks.entry(verdict.click_id) {
            Entry::Occupied(known) if known.get().rank > noted.rank || is_broken("first-verdict-stands") => {}
            entry => {
                entry.insert(noted);
            }
        }
    }

    /// Takes the verdicts of the next file.
    ///
    /// # Errors
    /// `TooManyVerdicts` if they take more than `memory_bytes_max`; `Parquet`, `Mistyped`: this is no file of verdicts.
    pub fn add_file(&mut self, content: &Bytes, memory_bytes_max: usize) -> Result<(), FileError> {
        let file = ParquetRecordBatchReaderBuilder::try_new(content.clone())?;
        let columns = ["click_id", "event_time_ms", "traffic", "tier", "decided_at_ms"];
        let columns = ProjectionMask::columns(file.parquet_schema(), columns);
        for rows in file.with_projection(columns).build()? {
            self.add_rows(&rows?)?;
            if self.of_clicks.allocation_size() > memory_bytes_max {
                return Err(FileError::TooManyVerdicts { verdicts: self.of_clicks.len(), memory_bytes_max });
            }
        }
        Ok(())
    }

    fn add_rows(&mut self, rows: &RecordBatch) -> Result<(), FileError> {
        let [click_id, event_time_ms, decided_at_ms] =
            [numbers(rows, "click_id")?, numbers(rows, "event_time_ms")?, numbers(rows, "decided_at_ms")?];
        let (traffic, tier) = (texts(rows, "traffic")?, texts(rows, "tier")?);
        for row in (0..rows.num_rows()).filter(|row| click_id.is_valid(*row)) {
            // A class or a tier that this build does not know counts for nothing.
            let class = TrafficClass::ALL.into_iter().find(|class| class.as_str() == traffic.value(row));
            let tier = VerdictTier::ALL.into_iter().find(|known| known.as_str() == tier.value(row));
            let Some((class, tier)) = class.zip(tier) else { continue };
            self.note(&Verdict {
                click_id: click_id.value(row),
                event_time_ms: event_time_ms.value(row),
                traffic: class.into(),
                tier: tier.into(),
                decided_at_ms: decided_at_ms.value(row),
                ..Verdict::default()
            });
        }
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.of_clicks.is_empty()
    }

    pub fn of(&self, click_id: u64) -> Option<TrafficClass> {
        self.of_clicks.get(&click_id).map(|in_force| in_force.traffic)
    }

    /// Clicks with their verdicts, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (u64, TrafficClass)> {
        self.of_clicks.iter().map(|(click_id, in_force)| (*click_id, in_force.traffic))
    }

    /// How many clicks have a verdict that names a time within the span.
    pub fn within(&self, span: &Range<UnixMillis>) -> u64 {
        self.of_clicks.values().filter(|in_force| span.contains(&in_force.event_time_ms)).count() as u64
    }
}

fn numbers<'a>(rows: &'a RecordBatch, name: &'static str) -> Result<&'a PrimitiveArray<UInt64Type>, FileError> {
    let column = rows.column_by_name(name).and_then(|column| column.as_primitive_opt::<UInt64Type>());
    column.ok_or(FileError::Mistyped(name))
}

fn texts<'a>(rows: &'a RecordBatch, name: &'static str) -> Result<&'a StringArray, FileError> {
    rows.column_by_name(name).and_then(|column| column.as_string_opt::<i32>()).ok_or(FileError::Mistyped(name))
}

#[cfg(test)]
mod tests {
    use clicktally_proto::verdict::{TrafficClass as Class, VerdictTier as Tier};
    use prost::Message;

    use super::*;
    use crate::verdicts::encode_verdicts;
    use crate::{FileFacts, RawRecord, inspect};

    fn verdict(click_id: u64, traffic: Class, tier: Tier, decided_at_ms: u64) -> Verdict {
        let event_time_ms = 86_400_000 + click_id;
        let (traffic, tier) = (traffic.into(), tier.into());
        Verdict { click_id, event_time_ms, traffic, tier, decided_at_ms, ..Verdict::default() }
    }

    #[test]
    fn a_file_gives_back_the_newest_verdict_of_the_highest_tier() {
        let verdicts = [
            verdict(1, Class::GeneralInvalid, Tier::Scoring, 10),
            verdict(1, Class::Valid, Tier::Scoring, 11),
            verdict(2, Class::SophisticatedInvalid, Tier::Review, 10),
            verdict(2, Class::Valid, Tier::Scoring, 99),
            verdict(3, Class::Valid, Tier::Review, 5),
            verdict(3, Class::GeneralInvalid, Tier::Review, 5),
        ];
        let values = verdicts.iter().map(Message::encode_to_vec).chain([b"nonsense".to_vec()]);
        let record = |(offset, value)| RawRecord { offset, arrival_ms: 7, value };
        let records: Vec<RawRecord> = (40..).zip(values).map(record).collect();
        let file = encode_verdicts(2, &records).unwrap();
        assert_eq!((file.rows, file.malformed_rows, file.event_times_ms), (7, 1, Some((86_400_001, 86_400_003))));
        assert_eq!(file.days.into_iter().collect::<Vec<_>>(), [86_400_000]);
        let content = Bytes::from(file.content);
        let facts = FileFacts { rows: 7, offsets: Some(40..=46), is_in_order: true };
        assert_eq!(inspect(&content).unwrap(), facts);

        let mut found = Verdicts::default();
        found.add_file(&content, 1 << 20).unwrap();
        let of = [1, 2, 3, 4].map(|click_id| found.of(click_id));
        assert_eq!(of, [Some(Class::Valid), Some(Class::SophisticatedInvalid), Some(Class::GeneralInvalid), None]);
        assert_eq!((found.within(&(0..86_400_003)), found.iter().count()), (2, 3));
        let refused = Verdicts::default().add_file(&content, 10).unwrap_err();
        assert!(refused.to_string().contains("memory_mib"), "{refused}");
    }
}
