//! Which conversions of a day count.
//!
//! Among the records with one advertiser and event id, the record with the earliest time is the conversion. In a tie,
//! the first in the topic wins. A retraction of the same day or the next 30 days removes it for good, whichever arrived
//! first.
//!
//! A pixel may not know the click, while the shop's server does. So a conversion without a click id or a value takes it
//! from the earliest repeat that has one, until the end of the next day. It takes no click id if any of these reports
//! refuses consent, because the shop's server may not know about a refusal in the browser.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use clicktally_attribution::conversion::Conversion;
use clicktally_proto::click::shared_id::is_placeholder;
use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::identity::ids::AdvertiserId;
use clicktally_proto::money::{Currency, Money};

use crate::records::{Put, Records, Take, checksum, click_key};
use crate::touches::user_key;

/// A conversion is a copy if one with its event id is dated at most this long before its day. A retraction
/// reaches back just as far.
pub const COPIES_WITHIN_MS: u64 = 30 * DAY_MS;

/// The role of a record, which is its first field. A candidate's role is `CANDIDATE` plus twice its position in the
/// log, plus 1 if it is dated on the next day.
const EARLIER_COPY: u64 = 0;
const RETRACTION: u64 = 1;
const CONSENT_REFUSED: u64 = 2;
const LATER_RETRACTION: u64 = 3;
const EARLIER_RETRACTION: u64 = 4;
const CANDIDATE: u64 = 5;

/// A conversion in the form that tasks pass between stages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoggedConversion<'a> {
    pub advertiser_id: AdvertiserId,
    pub event_id: &'a str,
    pub event_time_ms: UnixMillis,
    /// The hash of the user id. `None` if the id is missing or a placeholder.
    pub user_key: Option<u64>,
    pub click_id: Option<u64>,
    pub value: Option<Money>,
    pub goal: &'a str,
}

pub fn put_value(value: Option<Money>, fields: &mut Vec<u8>) {
    fields.bytes(value.as_ref().map_or("", |value| value.currency.as_str()).as_bytes());
    value.into_iter().for_each(|value| fields.number(value.amount_micros.cast_unsigned()));
}

pub fn take_value(fields: &mut Take<'_>) -> Option<Money> {
    let code = Some(fields.text()).filter(|code| !code.is_empty())?;
    let currency = Currency::try_from(code.to_owned()).expect("the code was a currency");
    Some(Money { currency, amount_micros: fields.number().cast_signed() })
}

impl<'a> LoggedConversion<'a> {
    fn of(conversion: &'a Conversion) -> LoggedConversion<'a> {
        let Conversion { advertiser_id, ref event_id, event_time_ms, ref user_id, click_id, value, ref goal, .. } =
            *conversion;
        let user_key = (!is_placeholder(user_id.as_bytes())).then(|| user_key(user_id));
        LoggedConversion { advertiser_id, event_id, event_time_ms, user_key, click_id, value, goal }
    }

    fn put_head(&self, fields: &mut Vec<u8>) {
        fields.number(self.advertiser_id);
        fields.bytes(self.event_id.as_bytes());
        fields.number(self.event_time_ms);
    }

    pub fn put(&self, fields: &mut Vec<u8>) {
        self.put_head(fields);
        for id in [self.user_key, self.click_id] {
            fields.number(id.is_some().into());
            id.into_iter().for_each(|id| fields.hash(id));
        }
        put_value(self.value, fields);
        fields.bytes(self.goal.as_bytes());
    }

    pub fn take(mut fields: Take<'a>) -> LoggedConversion<'a> {
        LoggedConversion {
            advertiser_id: fields.number(),
            event_id: fields.text(),
            event_time_ms: fields.number(),
            user_key: (fields.number() == 1).then(|| fields.hash()),
            click_id: (fields.number() == 1).then(|| fields.hash()),
            value: take_value(&mut fields),
            goal: fields.text(),
        }
    }
}

/// The earliest of some reports, by their time and then their place in the log.
#[derive(Debug)]
struct Earliest<T>(Option<((UnixMillis, u64), T)>);

impl<T> Default for Earliest<T> {
    fn default() -> Earliest<T> {
        Earliest(None)
    }
}

impl<T> Earliest<T> {
    fn offer(&mut self, rank: (UnixMillis, u64), offered: Option<T>) {
        if self.0.as_ref().is_none_or(|(known, _)| rank < *known)
            && let Some(offered) = offered
        {
            self.0 = Some((rank, offered));
        }
    }

    fn get(&self) -> Option<&T> {
        self.0.as_ref().map(|(_, earliest)| earliest)
    }
}

/// What the records of one advertiser and event id say.
#[derive(Debug, Default)]
struct Event {
    /// The encoded fields of the day's earliest report.
    first: Earliest<Box<[u8]>>,
    click_id: Earliest<u64>,
    value: Earliest<Money>,
    /// The time of the earliest report before the day.
    earlier_copy_ms: Earliest<UnixMillis>,
    /// The time of the earliest retraction, on any day.
    retraction_ms: Earliest<UnixMillis>,
    is_retracted: bool,
    is_retracted_later: bool,
    is_consent_refused: bool,
}

impl Event {
    fn of_day(&self) -> Option<LoggedConversion<'_>> {
        let first = LoggedConversion::take(Take(self.first.get().filter(|_| self.earlier_copy_ms.get().is_none())?));
        let click_id = if self.is_consent_refused { first.click_id } else { self.click_id.get().copied() };
        Some(LoggedConversion { click_id, value: self.value.get().copied(), ..first })
    }
}

/// Collects all records of some events, in any order, and decides which conversions count. A repeated record needs no
/// further memory.
#[derive(Debug, Default)]
pub struct ConversionsInForce(BTreeMap<(AdvertiserId, Box<str>), Event>);

impl ConversionsInForce {
    /// Writes a record under the key of its event, if it matters to the day. `place` grows in the order of the log.
    pub fn put(conversion: &Conversion, place: u64, day: &Range<UnixMillis>, records: &mut Records) {
        let earlier = day.start.saturating_sub(COPIES_WITHIN_MS)..day.start;
        let role = match conversion.retracted {
            true if day.contains(&conversion.event_time_ms) => RETRACTION,
            true if (day.end..day.end + COPIES_WITHIN_MS).contains(&conversion.event_time_ms) => LATER_RETRACTION,
            true if earlier.contains(&conversion.event_time_ms) => EARLIER_RETRACTION,
            false if day.contains(&conversion.event_time_ms) => CANDIDATE + 2 * place,
            false if (day.end..day.end + DAY_MS).contains(&conversion.event_time_ms) => CANDIDATE + 2 * place + 1,
            false if earlier.contains(&conversion.event_time_ms) => EARLIER_COPY,
            _ => return,
        };
        let logged = LoggedConversion::of(conversion);
        let refusal = (conversion.consent_refused && role >= CANDIDATE).then_some(CONSENT_REFUSED);
        for role in refusal.into_iter().chain([role]) {
            records.push(checksum(logged.event_id.as_bytes()) ^ click_key(logged.advertiser_id), |fields| {
                fields.number(role);
                if role < CANDIDATE { logged.put_head(fields) } else { logged.put(fields) }
            });
        }
    }

    pub fn add(&mut self, mut fields: Take<'_>) {
        let role = fields.number();
        let conversion = fields.0;
        let event = self.0.entry((fields.number(), fields.text().into())).or_default();
        match role {
            EARLIER_COPY => {
                let time_ms = fields.number();
                event.earlier_copy_ms.offer((time_ms, 0), Some(time_ms));
            }
            EARLIER_RETRACTION | RETRACTION | LATER_RETRACTION => {
                let time_ms = fields.number();
                event.retraction_ms.offer((time_ms, 0), Some(time_ms));
                event.is_retracted |= role == RETRACTION;
                event.is_retracted_later |= role == LATER_RETRACTION;
            }
            CONSENT_REFUSED => event.is_consent_refused = true,
            place => {
                let LoggedConversion { event_time_ms, click_id, value, .. } = LoggedConversion::take(Take(conversion));
                let (rank, is_of_day) = ((event_time_ms, place), (place - CANDIDATE).is_multiple_of(2));
                event.first.offer(rank, is_of_day.then(|| conversion.into()));
                event.click_id.offer(rank, click_id);
                event.value.offer(rank, value);
            }
        }
    }

    /// The conversions that count for the day, ordered by advertiser and event id.
    pub fn conversions(&self) -> impl Iterator<Item = LoggedConversion<'_>> {
        self.0.values().filter(|event| !event.is_retracted && !event.is_retracted_later).filter_map(Event::of_day)
    }

    /// Whether reports of the next day have completed a conversion, or still may.
    pub fn needs_next_day(&self) -> bool {
        let firsts = self.0.values().filter_map(|event| event.first.get());
        firsts.map(|first| LoggedConversion::take(Take(first))).any(|first| first.click_id.zip(first.value).is_none())
    }

    /// The starts of the earlier days whose conversions the retractions of this day take back.
    pub fn retracted_days_ms(&self) -> BTreeSet<UnixMillis> {
        let times_ms = self.retracted().filter_map(|event| event.earlier_copy_ms.get());
        times_ms.map(|time_ms| time_ms - time_ms % DAY_MS).collect()
    }

    /// The event ids of the day's retractions that match no conversion on this day or the days before.
    pub fn unmatched_retractions(&self) -> impl Iterator<Item = &str> {
        self.event_ids(|event| {
            event.is_retracted && event.first.get().is_none() && event.earlier_copy_ms.get().is_none()
        })
    }

    /// The event ids of the day's repeats whose retraction is dated too late to reach the report that they repeat.
    ///
    /// The retraction's own day finds only the repeat, and mistakes it for the conversion. Only the repeat's day sees
    /// both reports.
    pub fn late_retractions(&self) -> impl Iterator<Item = &str> {
        self.event_ids(|event| match (event.first.get(), event.earlier_copy_ms.get(), event.retraction_ms.get()) {
            (Some(_), Some(copy_ms), Some(retraction_ms)) => {
                retraction_ms / DAY_MS > (copy_ms + COPIES_WITHIN_MS) / DAY_MS
            }
            _ => false,
        })
    }

    fn event_ids(&self, is_chosen: fn(&Event) -> bool) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(_, event)| is_chosen(event)).map(|((_, event_id), _)| &**event_id)
    }

    fn retracted(&self) -> impl Iterator<Item = &Event> {
        self.0.values().filter(|event| event.is_retracted)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use clicktally_privacy::{Subject, Subjects};
    use parquet::arrow::ArrowWriter;

    use super::super::file::{conversion_batch, each_conversion, encode_conversions};
    use super::*;
    use crate::erase::{Whose, erase};
    use crate::file_error::FileError;
    use crate::raw_record::RawRecord;

    fn read_conversions(content: &Bytes) -> Result<Vec<Conversion>, FileError> {
        let mut all = Vec::new();
        each_conversion::<FileError>(content, |conversion| {
            all.push(conversion);
            Ok(())
        })?;
        Ok(all)
    }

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
    fn no_repeat_links_an_order_whose_buyer_has_refused_consent() {
        let pixel = Conversion { click_id: None, consent_refused: true, ..order(1, "order", 110, "") };
        let (mut keyed, mut in_force) = (Records::default(), ConversionsInForce::default());
        let file = file_of(&[pixel, order(1, "order", 120, "ann")], &Subjects::default());
        for (read, place) in read_conversions(&file).unwrap().iter().zip(0..) {
            ConversionsInForce::put(read, place, &(100..200), &mut keyed);
        }
        keyed.sorted().for_each(|fields| in_force.add(fields));
        assert_eq!(
            Vec::from_iter(in_force.conversions().map(|order| (order.click_id, order.user_key))),
            [(None, None)]
        );
    }

    #[test]
    fn an_event_id_counts_once_for_its_advertiser_until_it_is_retracted() {
        let retraction = |event_id, time| Conversion { retracted: true, ..order(1, event_id, time, "") };
        let mut counted = [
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
        // The day is from 100 to 200, and copies count from 50 on.
        let shift_ms = COPIES_WITHIN_MS - 50;
        for conversion in records.iter_mut().chain(&mut counted).filter(|conversion| conversion.event_time_ms >= 50) {
            conversion.event_time_ms += shift_ms;
        }
        let mut keyed = Records::default();
        for (place, read) in
            read_conversions(&file_of(&records, &Subjects::default())).unwrap().iter().enumerate().rev()
        {
            ConversionsInForce::put(read, place as u64, &(shift_ms + 100..shift_ms + 200), &mut keyed);
        }
        let mut in_force = ConversionsInForce::default();
        keyed.sorted().for_each(|fields| in_force.add(fields));
        counted.sort_by_key(|conversion| (conversion.advertiser_id, conversion.event_id.clone()));
        assert_eq!(Vec::from_iter(in_force.conversions()), counted.each_ref().map(LoggedConversion::of));
        assert_eq!(Vec::from_iter(in_force.unmatched_retractions()), ["unknown"]);
    }

    fn in_force_on(day: u64, records: &[Conversion]) -> ConversionsInForce {
        let (mut keyed, mut in_force) = (Records::default(), ConversionsInForce::default());
        for (place, record) in (0..).zip(records) {
            ConversionsInForce::put(record, place, &(day * DAY_MS..(day + 1) * DAY_MS), &mut keyed);
        }
        keyed.sorted().for_each(|fields| in_force.add(fields));
        in_force
    }

    #[test]
    fn a_retraction_that_reaches_only_a_repeat_is_named_until_another_reaches_the_order() {
        let report = |day: u64, retracted| Conversion { retracted, ..order(1, "order", day * DAY_MS + 5, "") };
        for (retraction_days, is_late) in [(&[31][..], false), (&[32], true), (&[32, 1], false)] {
            let mut records = vec![report(1, false), report(20, false)];
            records.extend(retraction_days.iter().map(|day| report(*day, true)));
            assert_eq!(in_force_on(1, &records).conversions().count(), usize::from(is_late), "{retraction_days:?}");
            let of_repeat = in_force_on(20, &records);
            assert_eq!(Vec::from_iter(of_repeat.late_retractions()), Vec::from_iter(is_late.then_some("order")));
        }
        // The day of the retraction makes the day of the repeat due again.
        let records = [report(1, false), report(20, false), report(32, true)];
        assert_eq!(Vec::from_iter(in_force_on(32, &records).retracted_days_ms()), [20 * DAY_MS]);
    }

    #[test]
    fn a_retraction_reaches_back_thirty_days_and_names_the_day_of_its_order() {
        let retraction = |event_id, day: u64| Conversion { retracted: true, ..order(1, event_id, day * DAY_MS, "") };
        let [refunded, kept] = ["refunded", "kept"].map(|event_id| order(1, event_id, 2 * DAY_MS - 1, "ann"));
        let repeat = order(1, "refunded", 5 * DAY_MS, "ann");
        let records = [repeat, refunded, kept.clone(), retraction("refunded", 31), retraction("kept", 32)];
        let on_day = |day| in_force_on(day, &records);
        assert_eq!(Vec::from_iter(on_day(1).conversions()), [LoggedConversion::of(&kept)]);
        let found =
            |day| (Vec::from_iter(on_day(day).retracted_days_ms()), on_day(day).unmatched_retractions().count());
        assert_eq!([found(1), found(31), found(32)], [(vec![], 0), (vec![DAY_MS], 0), (vec![], 1)]);
    }

    #[test]
    fn a_later_report_adds_only_the_click_and_the_value_that_the_first_lacks() {
        let pixel = |event_id| Conversion { click_id: None, value: None, ..order(1, event_id, DAY_MS - 9, "") };
        let server = |event_id, time_ms, click_id| Conversion {
            click_id: Some(click_id),
            goal: "other".to_owned(),
            ..order(1, event_id, time_ms, "ann")
        };
        let records = [
            server("next day", DAY_MS + 9, 8),
            server("next day", DAY_MS + 5, 7),
            pixel("next day"),
            pixel("too late"),
            server("too late", 2 * DAY_MS, 7),
            order(1, "whole", 1, ""),
            server("whole", 2, 8),
        ];
        let (mut keyed, mut in_force) = (Records::default(), ConversionsInForce::default());
        (0..)
            .zip(&records)
            .for_each(|(place, record)| ConversionsInForce::put(record, place, &(0..DAY_MS), &mut keyed));
        keyed.sorted().for_each(|fields| in_force.add(fields));
        let expected = [order(1, "next day", DAY_MS - 9, ""), pixel("too late"), order(1, "whole", 1, "")];
        assert_eq!(Vec::from_iter(in_force.conversions()), expected.each_ref().map(LoggedConversion::of));
        assert!(in_force.needs_next_day());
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
