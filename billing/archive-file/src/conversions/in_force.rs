//! Which conversions of a day count.
//!
//! Of the records with one advertiser and event id, the one with the earliest time is the conversion. Among equals, the
//! first in the log is. A retraction of the same day removes it for good, whichever of the two arrived first.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use arrow::array::{Array, BooleanArray, StringArray, UInt64Array};
use bytes::Bytes;
use clicktally_attribution::conversion::Conversion;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::AdvertiserId;
use hashbrown::HashMap;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

use super::file::{column, read_conversions};
use crate::encode::ROWS_PER_BATCH;
use crate::file_error::FileError;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct DayConversions {
    /// Ordered by advertiser, time and event id.
    pub conversions: Vec<Conversion>,
    /// Retractions of the day that name no conversion of it.
    pub unmatched_retractions: u64,
}

/// Holds the conversions of one day, and nothing of earlier days.
#[derive(Debug)]
pub struct ConversionsInForce {
    day: Range<UnixMillis>,
    by_event: BTreeMap<AdvertiserId, HashMap<String, Conversion>>,
    retracted: BTreeSet<(AdvertiserId, String)>,
}

impl ConversionsInForce {
    pub fn new(day: Range<UnixMillis>) -> ConversionsInForce {
        ConversionsInForce { day, by_event: BTreeMap::new(), retracted: BTreeSet::new() }
    }

    /// Takes the day's records from a file. Add files in the order of the log.
    ///
    /// # Errors
    /// `Parquet`; `Columns`; `Mistyped`.
    pub fn add_file(&mut self, content: &Bytes) -> Result<(), FileError> {
        for read in read_conversions(content)?.into_iter().filter(|read| self.day.contains(&read.event_time_ms)) {
            if read.retracted {
                self.retracted.insert((read.advertiser_id, read.event_id));
                continue;
            }
            let known = self.by_event.entry(read.advertiser_id).or_default();
            if known.get(&read.event_id).is_none_or(|first| read.event_time_ms < first.event_time_ms) {
                known.insert(read.event_id.clone(), read);
            }
        }
        Ok(())
    }

    /// Drops the conversions that this file dates from `since_ms` up to the day. Call it after all files were added.
    ///
    /// # Errors
    /// `Parquet`; `Columns`; `Mistyped`.
    pub fn drop_copies_of(&mut self, content: &Bytes, since_ms: UnixMillis) -> Result<(), FileError> {
        let file = ParquetRecordBatchReaderBuilder::try_new(content.clone())?;
        let names = ["advertiser_id", "event_id", "event_time_ms", "retracted"];
        let columns = ProjectionMask::columns(file.parquet_schema(), names);
        for rows in file.with_projection(columns).with_batch_size(ROWS_PER_BATCH).build()? {
            let rows = rows?;
            let advertisers = column::<UInt64Array>(&rows, "advertiser_id")?;
            let events = column::<StringArray>(&rows, "event_id")?;
            let times = column::<UInt64Array>(&rows, "event_time_ms")?;
            let retracted = column::<BooleanArray>(&rows, "retracted")?;
            for row in (0..rows.num_rows()).filter(|row| times.is_valid(*row) && !retracted.value(*row)) {
                if (since_ms..self.day.start).contains(&times.value(row))
                    && let Some(known) = self.by_event.get_mut(&advertisers.value(row))
                {
                    known.remove(events.value(row));
                }
            }
        }
        Ok(())
    }

    pub fn finish(mut self) -> DayConversions {
        let mut day = DayConversions::default();
        for (advertiser, event_id) in &self.retracted {
            let removed = self.by_event.get_mut(advertiser).and_then(|known| known.remove(event_id));
            day.unmatched_retractions += u64::from(removed.is_none());
        }
        day.conversions = self.by_event.into_values().flat_map(HashMap::into_values).collect();
        day.conversions.sort_unstable_by(|a, b| {
            (a.advertiser_id, a.event_time_ms, &a.event_id).cmp(&(b.advertiser_id, b.event_time_ms, &b.event_id))
        });
        day
    }
}

#[cfg(test)]
mod tests {
    use clicktally_privacy::{Subject, Subjects};
    use clicktally_proto::money::{Currency, Money};
    use parquet::arrow::ArrowWriter;

    use super::super::file::{conversion_batch, encode_conversions};
    use super::*;
    use crate::erase::{Whose, erase};
    use crate::raw_record::RawRecord;

    fn order(advertiser_id: u64, event_id: &str, event_time_ms: u64, user_id: &str) -> Conversion {
        let (event_id, user_id) = (event_id.to_owned(), user_id.to_owned());
        let value = Some(Money { amount_micros: 5, currency: Currency::USD });
        let rest = Conversion { click_id: Some(7), goal: "purchase".to_owned(), ..Default::default() };
        Conversion { advertiser_id, event_id, event_time_ms, user_id, value, ..rest }
    }

    /// Ends with a record that is not a conversion.
    fn file_of(conversions: &[Conversion], refused: &Subjects) -> Bytes {
        let values = conversions.iter().map(Conversion::record).chain([b"{".to_vec()]);
        let records: Vec<RawRecord> =
            (0..).zip(values).map(|(offset, value)| RawRecord { offset, arrival_ms: 1, value }).collect();
        let file = encode_conversions(0, &records, refused).unwrap();
        assert_eq!((file.rows, file.malformed_rows), (records.len() as u64, 1));
        file.content.into()
    }

    #[test]
    fn an_event_id_counts_once_for_its_advertiser_until_it_is_retracted() {
        let retraction = |event_id, time| Conversion { retracted: true, ..order(1, event_id, time, "") };
        let counted = [
            order(1, "too old a copy", 100, "a"),
            order(1, "twice", 110, "first"),
            order(1, "earlier", 120, "b"),
            order(1, "retracted on another day", 199, "c"),
            Conversion { value: None, click_id: None, ..order(2, "refunded", 100, "d") },
        ];
        let mut records = vec![order(1, "earlier", 121, "b"), retraction("refunded", 101)];
        records.extend(counted.clone());
        records.extend([
            order(1, "twice", 110, "second"),
            order(1, "refunded", 150, "e"),
            order(1, "of yesterday", 150, "f"),
            order(1, "of yesterday", 99, "f"),
            order(1, "too old a copy", 49, "a"),
            order(1, "of tomorrow", 200, "g"),
            retraction("retracted on another day", 99),
            retraction("unknown", 150),
        ]);
        let file = file_of(&records, &Subjects::default());
        let mut in_force = ConversionsInForce::new(100..200);
        in_force.add_file(&file).unwrap();
        in_force.drop_copies_of(&file, 50).unwrap();
        assert_eq!(in_force.finish(), DayConversions { conversions: counted.to_vec(), unmatched_retractions: 1 });
    }

    #[test]
    fn a_record_and_a_file_of_an_earlier_release_have_no_goal() {
        let value = br#"{"advertiser_id":1,"event_id":"a","event_time_ms":2}"#.to_vec();
        let mut rows = conversion_batch(0, &[RawRecord { offset: 0, arrival_ms: 1, value }]).unwrap();
        let place = rows.schema().index_of("goal").unwrap();
        rows.remove_column(place);
        let mut earlier = ArrowWriter::try_new(Vec::new(), rows.schema(), None).unwrap();
        earlier.write(&rows).unwrap();
        let expected =
            Conversion { advertiser_id: 1, event_id: "a".to_owned(), event_time_ms: 2, ..Default::default() };
        assert_eq!(read_conversions(&Bytes::from(earlier.into_inner().unwrap())).unwrap(), [expected]);
    }

    #[test]
    fn a_user_who_is_erased_before_or_after_archiving_leaves_the_rest_of_the_conversion() {
        let (ann, nobody) = (Subjects::of(&[Subject::user("ann").unwrap()]), Subjects::default());
        let sent = [order(1, "a", 1, "ann"), order(1, "b", 1, "bob")];
        let kept = [order(1, "a", 1, ""), order(1, "b", 1, "bob")];
        assert_eq!(read_conversions(&file_of(&sent, &ann)).unwrap(), kept);
        let erased = |whose| read_conversions(&erase(&file_of(&sent, &nobody), &whose).unwrap().unwrap().content);
        assert_eq!(erased(Whose::Subjects(ann.into())).unwrap(), kept);
        let expired = erased(Whose::Everyone { is_code: |_| false }).unwrap();
        assert_eq!(expired, [order(1, "a", 1, ""), order(1, "b", 1, "")]);
    }
}
