//! Writes many clicks of one record column by column: the packed form of the raw log (`schema/click.proto`,
//! `ClickColumns`). `found_columns` reads it.
//!
//! Clicks of one partition and moment are alike: one device, a few countries and agents, times a few milliseconds
//! apart. A column holds nothing where all clicks have nothing, one value where all have the same, and texts as numbers
//! of distinct texts. So a record is smaller before it is compressed, and the counting path reads numbers in a row
//! instead of walking through each click's fields.

use foldhash::{HashMap, HashMapExt};

use crate::click::fields::{
    AD_FORMAT, AD_ID, AD_TEXT, ATTRIBUTES, CAMPAIGN_ID, CAMPAIGN_TEXT, CLICK_ID, COST, COUNTRY, DEVICE_TYPE, EVENT_ID,
    EVENT_TIME, EVIDENCE, IMPRESSION_TOKEN, INGEST_TIME, IP_ADDRESS, REGION, SOURCE, USER_AGENT, USER_ID,
};
use crate::click::record::Click;
use crate::varint;

/// The fields of a `ClickBatch`: rows, each a click as it was packed before there were columns, and the columns.
pub(crate) const ROWS_FIELD: u32 = 100;
pub(crate) const COLUMNS_FIELD: u32 = 101;
/// The field with the number of clicks. The other fields of the columns have the numbers of a `Click`'s fields.
pub(super) const CLICKS_FIELD: u64 = 100;

/// Appends the clicks as the columns of a `ClickBatch`. The schema documents what each column holds.
///
/// A request brings each partition only a few clicks, so no column has a buffer of its own.
pub(crate) fn write_columns(clicks: &[Click], into: &mut Vec<u8>) {
    let mut distinct = Distinct::for_clicks(clicks.len());
    let mut texts = |field, text: fn(&Click) -> &[u8], into: &mut Vec<u8>| {
        byte_column(field, clicks.iter().map(text), &mut distinct, into);
    };
    let each = |number: fn(&Click) -> u64| clicks.iter().map(number);
    let times_before = std::iter::once(0).chain(each(|click| click.event_time_ms));
    let steps = clicks.iter().zip(times_before).map(|(click, before)| difference(click.event_time_ms, before));
    delimited(COLUMNS_FIELD.into(), into, |into| {
        column(CLICK_ID, each(|click| click.click_id), into, |id, into| into.extend_from_slice(&id.to_le_bytes()));
        column(CAMPAIGN_ID, each(Click::recorded_campaign_id), into, varint::write);
        column(AD_ID, each(Click::recorded_ad_id), into, varint::write);
        column(EVENT_TIME, steps, into, varint::write);
        column(INGEST_TIME, each(|click| difference(click.ingest_time_ms, click.event_time_ms)), into, varint::write);
        texts(EVENT_ID, |click| click.event_id.as_bytes(), into);
        texts(SOURCE, |click| click.source.as_bytes(), into);
        texts(USER_ID, |click| click.user_id.as_bytes(), into);
        texts(IP_ADDRESS, |click| click.ip_address.as_bytes(), into);
        texts(USER_AGENT, |click| click.user_agent.as_bytes(), into);
        texts(DEVICE_TYPE, |click| click.device_type.as_bytes(), into);
        texts(COUNTRY, |click| click.country.as_bytes(), into);
        texts(REGION, |click| click.region.as_bytes(), into);
        texts(AD_FORMAT, |click| click.ad_format.as_bytes(), into);
        column(COST, each(|click| varint::to_zigzag(click.cost_per_click_micros)), into, varint::write);
        texts(IMPRESSION_TOKEN, |click| &click.impression_token, into);
        column(EVIDENCE, each(|click| click.evidence.into()), into, varint::write);
        texts(AD_TEXT, |click| click.ad_text.as_bytes(), into);
        texts(CAMPAIGN_TEXT, |click| click.campaign_text.as_bytes(), into);
        texts(ATTRIBUTES, |click| click.attributes.as_bytes(), into);
        varint::write(CLICKS_FIELD << 3, into);
        varint::write(clicks.len() as u64, into);
    });
}

fn difference(time_ms: u64, from_ms: u64) -> u64 {
    varint::to_zigzag(time_ms.wrapping_sub(from_ms).cast_signed())
}

/// A field of Protobuf whose length comes before it.
fn delimited(field: u64, into: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    varint::write(field << 3 | 2, into);
    let start = into.len();
    write(into);
    let length = into.len() - start;
    varint::write(length as u64, into);
    into[start..].rotate_left(length);
}

/// Nothing where all values are 0, one value where all are equal.
fn column(
    field: u64,
    values: impl Iterator<Item = u64> + Clone,
    into: &mut Vec<u8>,
    write: impl Fn(u64, &mut Vec<u8>),
) {
    let Some(first) = values.clone().next() else { return };
    if values.clone().any(|value| value != first) {
        delimited(field, into, |into| values.for_each(|value| write(value, into)));
    } else if first != 0 {
        delimited(field, into, |into| write(first, into));
    }
}

/// The distinct values of one column after the other.
struct Distinct<'a> {
    known: HashMap<&'a [u8], u64>,
    /// In the order in which they first occur.
    values: Vec<&'a [u8]>,
    /// For each click, the number of its value.
    numbers: Vec<u64>,
}

impl<'a> Distinct<'a> {
    fn for_clicks(clicks: usize) -> Distinct<'a> {
        let known = HashMap::with_capacity(clicks);
        Distinct { known, values: Vec::with_capacity(clicks), numbers: Vec::with_capacity(clicks) }
    }

    /// Returns whether numbers pay. They do only where many clicks share a value.
    fn number(&mut self, mut values: impl ExactSizeIterator<Item = &'a [u8]>) -> bool {
        self.known.clear();
        self.values.clear();
        self.numbers.clear();
        let clicks = values.len();
        values.all(|value| {
            let next = self.values.len() as u64;
            let number = *self.known.entry(value).or_insert(next);
            if number == next {
                self.values.push(value);
            }
            self.numbers.push(number);
            self.values.len() * 4 < clicks * 3
        })
    }
}

fn byte_column<'a>(
    field: u64,
    values: impl ExactSizeIterator<Item = &'a [u8]> + Clone,
    distinct: &mut Distinct<'a>,
    into: &mut Vec<u8>,
) {
    let Some(first) = values.clone().next() else { return };
    if values.clone().all(<[u8]>::is_empty) {
        return;
    }
    if values.clone().all(|value| value == first) {
        write_bytes(field, std::iter::once(first), &[], into);
    } else if distinct.number(values.clone()) {
        write_bytes(field, distinct.values.iter().copied(), &distinct.numbers, into);
    } else {
        write_bytes(field, values, &[], into);
    }
}

/// A `ByteColumn`: the values one after the other, their lengths, and the number of each click's value. There are no
/// numbers where all clicks share one value, or each has its own.
fn write_bytes<'a>(field: u64, values: impl Iterator<Item = &'a [u8]> + Clone, numbers: &[u64], into: &mut Vec<u8>) {
    delimited(field, into, |into| {
        delimited(1, into, |into| values.clone().for_each(|value| into.extend_from_slice(value)));
        delimited(2, into, |into| values.for_each(|value| varint::write(value.len() as u64, into)));
        if !numbers.is_empty() {
            delimited(3, into, |into| numbers.iter().for_each(|number| varint::write(*number, into)));
        }
    });
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use prost::Message;

    use super::*;
    use crate::click::encode::{encode_record, encode_rows};
    use crate::click::malformed::Malformed;
    use crate::click::record::COLUMN_BYTES_MAX;
    use crate::click::view::{ClickView, decode_record, decode_record_owned};
    use crate::identity::id_key::IdKey;
    use crate::identity::id_text::TEXT_IDS_FROM;
    use crate::limits::PRICE_MICROS_MAX;

    /// As code that is generated from the schema has it.
    #[derive(Clone, PartialEq, Message)]
    struct ClickColumns {
        #[prost(fixed64, repeated, tag = "1")]
        click_id: Vec<u64>,
        #[prost(uint64, repeated, tag = "2")]
        campaign_id: Vec<u64>,
        #[prost(uint64, repeated, tag = "3")]
        ad_id: Vec<u64>,
        #[prost(sint64, repeated, tag = "4")]
        event_time_step_ms: Vec<i64>,
        #[prost(sint64, repeated, tag = "5")]
        ingest_delay_ms: Vec<i64>,
        #[prost(message, optional, tag = "6")]
        event_id: Option<ByteColumn>,
        #[prost(message, optional, tag = "7")]
        source: Option<ByteColumn>,
        #[prost(message, optional, tag = "8")]
        user_id: Option<ByteColumn>,
        #[prost(message, optional, tag = "9")]
        ip_address: Option<ByteColumn>,
        #[prost(message, optional, tag = "10")]
        user_agent: Option<ByteColumn>,
        #[prost(message, optional, tag = "11")]
        device_type: Option<ByteColumn>,
        #[prost(message, optional, tag = "12")]
        country: Option<ByteColumn>,
        #[prost(message, optional, tag = "13")]
        region: Option<ByteColumn>,
        #[prost(message, optional, tag = "14")]
        ad_format: Option<ByteColumn>,
        #[prost(sint64, repeated, tag = "15")]
        cost_per_click_micros: Vec<i64>,
        #[prost(message, optional, tag = "16")]
        impression_token: Option<ByteColumn>,
        #[prost(uint32, repeated, tag = "17")]
        evidence: Vec<u32>,
        #[prost(message, optional, tag = "18")]
        ad_text: Option<ByteColumn>,
        #[prost(message, optional, tag = "19")]
        campaign_text: Option<ByteColumn>,
        #[prost(message, optional, tag = "20")]
        attributes: Option<ByteColumn>,
        #[prost(uint32, tag = "100")]
        clicks: u32,
    }

    /// Texts or other bytes.
    #[derive(Clone, PartialEq, Message)]
    struct ByteColumn {
        /// The values, one after the other.
        #[prost(bytes = "vec", tag = "1")]
        bytes: Vec<u8>,
        #[prost(uint32, repeated, tag = "2")]
        lengths: Vec<u32>,
        /// For each click, the number of its value. Empty where all clicks share one value, or each has its own.
        #[prost(uint32, repeated, tag = "3")]
        numbers: Vec<u32>,
    }

    #[derive(Clone, PartialEq, Message)]
    struct ClickBatch {
        #[prost(message, optional, tag = "101")]
        columns: Option<ClickColumns>,
    }

    impl ClickColumns {
        fn of(clicks: &[Click]) -> ClickColumns {
            let mut record = Vec::new();
            write_columns(clicks, &mut record);
            ClickBatch::decode(&record[..]).unwrap().columns.unwrap()
        }
    }

    prop_compose! {
        fn text()(text in prop_oneof![4 => Just(String::new()), 4 => "[a-c]{0,3}", 1 => "[à-ü名]{1,3}", 1 => "x{100,200}"]) -> String { text }
    }

    prop_compose! {
        fn id_text()(text in prop_oneof![3 => Just(String::new()), 2 => "ad_[1-4]", 1 => "[1-3]", 1 => "[é名]{1,3}"]) -> String { text }
    }

    prop_compose! {
        fn id()(id in prop_oneof![4 => 1_u64..5, 1 => 1..TEXT_IDS_FROM]) -> u64 { id }
    }

    prop_compose! {
        fn number()(number in prop_oneof![4 => 1_u64..5, 2 => 1_700_000_000_000_u64..1_700_000_000_900, 1 => 1_u64..=u64::MAX]) -> u64 { number }
    }

    prop_compose! {
        fn click()(
            [campaign_id, ad_id] in [id(), id()],
            [click_id, event_time_ms] in [number(), number()],
            ingest_time_ms in prop_oneof![Just(0_u64), number()],
            [event_id, source, user_id, ip_address] in [text(), text(), text(), text()],
            [device_type, country, region, ad_format] in [text(), text(), text(), text()],
            user_agent in prop_oneof![4 => text(), 1 => Just("ExampleBot/1".to_owned())],
            cost_per_click_micros in prop_oneof![3 => Just(0_i64), 2 => 1_i64..9, 1 => i64::MIN..=PRICE_MICROS_MAX],
            impression_token in prop_oneof![3 => Just(Vec::new()), 1 => proptest::collection::vec(any::<u8>(), 0..4)],
            evidence in prop_oneof![6 => Just(0_u32), 1 => any::<u32>()],
            [ad_text, campaign_text] in [id_text(), id_text()],
            attributes in text(),
        ) -> Click {
            Click {
                click_id, campaign_id, ad_id, event_time_ms, ingest_time_ms, event_id, source, user_id, ip_address, user_agent,
                device_type, country, region, ad_format, cost_per_click_micros, impression_token, evidence, ad_text, campaign_text,
                attributes,
            }.identified().unwrap()
        }
    }

    fn record_of(columns: &ClickColumns) -> Vec<u8> {
        let mut record = Vec::new();
        prost::encoding::message::encode(COLUMNS_FIELD, columns, &mut record);
        record
    }

    fn views(record: &[u8]) -> Result<Vec<ClickView>, Malformed> {
        let mut views = Vec::new();
        decode_record(record, &mut views).map(|()| views)
    }

    proptest! {
        #[test]
        fn columns_hold_what_rows_hold(clicks in proptest::collection::vec(click(), 2..40)) {
            let columns = encode_record(&clicks);
            prop_assert_eq!(&record_of(&ClickColumns::of(&clicks)), &columns, "generated code writes the same bytes");
            prop_assert_eq!(decode_record_owned(&columns).unwrap(), clicks.clone());
            prop_assert_eq!(decode_record_owned(&encode_rows(&clicks)).unwrap(), clicks.clone());
            prop_assert_eq!(views(&columns).unwrap(), views(&encode_rows(&clicks)).unwrap());
            let both = [encode_rows(&clicks), columns].concat();
            prop_assert_eq!(decode_record_owned(&both).unwrap(), [clicks.clone(), clicks].concat(), "columns after rows");
        }

        #[test]
        fn damage_never_panics_and_both_readers_find_it(
            clicks in proptest::collection::vec(click(), 2..9), at in any::<prop::sample::Index>(), value in any::<u8>(), cut in any::<bool>()
        ) {
            let mut record = encode_record(&clicks);
            let at = at.index(record.len());
            record[at] = value;
            if cut { record.truncate(at); }
            match (views(&record), decode_record_owned(&record)) {
                (Ok(views), Ok(clicks)) => {
                    let ids = |views: &[ClickView]| views.iter().map(|view| (view.click_id.0, view.ad, view.event_time_ms)).collect::<Vec<_>>();
                    let ad = |click: &Click| if click.ad_text.is_empty() { IdKey::of_number(click.ad_id) } else { IdKey::of(click.ad_text.as_bytes()).unwrap() };
                    let owned: Vec<_> = clicks.iter().map(|click| (click.click_id, ad(click), click.event_time_ms)).collect();
                    prop_assert_eq!(ids(&views), owned);
                }
                (viewed, owned) => prop_assert_eq!(viewed.err(), owned.err()),
            }
        }

        #[test]
        fn garbage_for_columns_never_panics(garbage in proptest::collection::vec(any::<u8>(), 0..120)) {
            let mut record = Vec::new();
            prost::encoding::bytes::encode(COLUMNS_FIELD, &garbage, &mut record);
            prop_assert_eq!(views(&record).err(), decode_record_owned(&record).err());
        }
    }

    fn three() -> ClickColumns {
        let click = |n: u64| Click {
            click_id: n,
            campaign_id: 7,
            ad_id: n % 2 + 1,
            event_time_ms: 1_000 + n,
            country: "PT".into(),
            region: if n < 3 { "Évora".into() } else { "11".into() },
            user_id: format!("u-{n}"),
            ..Click::default()
        };
        ClickColumns::of(&[1, 2, 3].map(click))
    }

    #[test]
    fn a_column_is_as_short_as_it_can_be() {
        let columns = three();
        assert_eq!(columns.campaign_id, [7], "the same for all");
        assert_eq!((columns.cost_per_click_micros.len(), &columns.source), (0, &None), "nothing at all");
        let country = columns.country.unwrap();
        assert_eq!((&country.bytes[..], country.lengths, country.numbers), (&b"PT"[..], vec![2], vec![]));
        let region = columns.region.unwrap();
        assert_eq!((region.bytes, region.lengths, region.numbers), ("Évora11".into(), vec![6, 2], vec![0, 0, 1]));
        let users = columns.user_id.unwrap();
        assert_eq!((&users.bytes[..], users.lengths, users.numbers), (&b"u-1u-2u-3"[..], vec![3, 3, 3], vec![]));
    }

    #[test]
    fn columns_that_do_not_fit_together_are_refused_by_name() {
        type Spoil = fn(&mut ClickColumns);
        let length = |field, values| Malformed::ColumnLength { field, values, clicks: 3 };
        let cases: [(Spoil, Malformed); 17] = [
            (|c| c.clicks = 0, Malformed::Missing("its row in the columns")),
            (|c| c.clicks = 10_001, Malformed::TooMany),
            (|c| c.ad_id = vec![1, 2], length(3, 2)),
            (|c| c.click_id.push(4), length(1, 4)),
            (|c| c.evidence = vec![0; 4], length(17, 4)),
            (|c| c.user_id.as_mut().unwrap().lengths = vec![3, 6], length(8, 2)),
            (|c| c.region.as_mut().unwrap().numbers = vec![0, 1], length(13, 2)),
            (|c| c.region.as_mut().unwrap().numbers = vec![0, 1, 2], Malformed::ColumnValue(13)),
            (|c| c.region.as_mut().unwrap().numbers = vec![0, 1, 200], Malformed::ColumnValue(13)),
            (|c| c.region.as_mut().unwrap().lengths = vec![6, 3], Malformed::ColumnValue(13)),
            (|c| c.region.as_mut().unwrap().lengths = vec![6, 1], Malformed::ColumnValue(13)),
            (|c| c.region.as_mut().unwrap().lengths = vec![1, 7], Malformed::Text(13)),
            (|c| c.click_id.clear(), Malformed::Missing("click_id")),
            (|c| c.ad_id = vec![1, 0, 1], Malformed::Missing("ad_id")),
            (|c| c.campaign_id.clear(), Malformed::Missing("campaign_id")),
            (|c| c.event_time_step_ms = vec![0, 1, 1], Malformed::Missing("event_time_ms")),
            (|c| c.country.as_mut().unwrap().numbers = vec![0, 0, 1], Malformed::ColumnValue(12)),
        ];
        for (spoil, expected) in cases {
            let mut columns = three();
            spoil(&mut columns);
            let record = record_of(&columns);
            assert_eq!(views(&record), Err(expected.clone()));
            assert_eq!(decode_record_owned(&record), Err(expected));
        }
    }

    #[test]
    fn columns_in_another_encoding_are_refused() {
        let whole = three().encode_to_vec();
        let wrapped = |parts: &[&[u8]]| {
            let mut record = Vec::new();
            prost::encoding::bytes::encode(COLUMNS_FIELD, &parts.concat(), &mut record);
            views(&record)
        };
        assert_eq!(wrapped(&[&whole]).unwrap().len(), 3);
        assert_eq!(wrapped(&[&whole, &[2 << 3 | 2, 1, 7]]), Err(Malformed::ColumnTwice(2)));
        assert_eq!(wrapped(&[&whole, &[17 << 3 & 0x7f | 0x80, 1, 0]]), Err(Malformed::WireType(17)), "not packed");
        let without = |spoil: fn(&mut ClickColumns)| {
            let mut columns = three();
            spoil(&mut columns);
            columns.encode_to_vec()
        };
        let (no_delays, no_region) = (without(|c| c.ingest_delay_ms.clear()), without(|c| c.region = None));
        // A number of 64 bits takes ten bytes at most.
        let too_long = [&[5 << 3 | 2, 13][..], &[0xff; 10], &[1, 1, 1]].concat();
        assert!(matches!(wrapped(&[&no_delays, &too_long]), Err(Malformed::Truncated(_))));
        let ids = without(|c| c.click_id.clear());
        assert_eq!(wrapped(&[&ids, &[1 << 3 | 2, 9, 1, 0, 0, 0, 0, 0, 0, 0, 1]]), Err(Malformed::WireType(1)));
        let region = |parts: &[&[u8]]| {
            let column = parts.concat();
            wrapped(&[&no_region, &[13 << 3 | 2, column.len() as u8], &column])
        };
        let (bytes, lengths) = (&[1 << 3 | 2, 2, b'1', b'1'][..], &[2 << 3 | 2, 1, 2][..]);
        assert_eq!(region(&[bytes, lengths]).unwrap().len(), 3);
        assert_eq!(region(&[bytes, lengths, bytes]), Err(Malformed::ColumnTwice(13)));
        assert_eq!(region(&[bytes, lengths, &[4 << 3 | 2, 0]]), Err(Malformed::WireType(13)), "an unknown part");
        assert_eq!(region(&[bytes, lengths, &[3 << 3, 0]]), Err(Malformed::WireType(13)), "a part that is a number");
        assert_eq!(
            wrapped(&[&whole, &[21 << 3 & 0x7f | 0x80 | 2, 1, 1, 9]]).unwrap().len(),
            3,
            "a column of a newer schema"
        );
        let mut unknown =
            encode_rows(&[Click { click_id: 1, campaign_id: 1, ad_id: 1, event_time_ms: 1, ..Click::default() }]);
        prost::encoding::uint64::encode(102, &1, &mut unknown);
        assert_eq!(views(&unknown), Err(Malformed::UnknownBatchField(102)), "clicks might be in it");
        assert_eq!(decode_record_owned(&unknown), Err(Malformed::UnknownBatchField(102)));
    }

    #[test]
    fn a_batch_is_rows_then_columns_at_most_once() {
        let click = Click { click_id: 1, campaign_id: 1, ad_id: 1, event_time_ms: 1, ..Click::default() };
        let (rows, columns) = (encode_rows(&[click]), record_of(&three()));
        let cases = [
            ([&columns[..], &columns].concat(), Malformed::ColumnTwice(101)),
            ([&columns[..], &rows].concat(), Malformed::RowBehindColumns),
            ([&rows[..], &[0xa0, 6, 1]].concat(), Malformed::WireType(100)),
            ([&rows[..], &[0xa8, 6, 1]].concat(), Malformed::WireType(101)),
        ];
        for (record, expected) in cases {
            assert_eq!(views(&record), Err(expected.clone()));
            assert_eq!(decode_record_owned(&record), Err(expected));
        }
    }

    #[test]
    fn evidence_has_32_bits_in_every_form() {
        let click = Click { click_id: 1, campaign_id: 1, ad_id: 1, event_time_ms: 1, ..Click::default() };
        // A decoder that keeps the low 32 bits would read no evidence.
        let mut single = click.encode_to_vec();
        prost::encoding::uint64::encode(17, &(1 << 32), &mut single);
        let mut row = Vec::new();
        prost::encoding::bytes::encode(ROWS_FIELD, &single, &mut row);
        let mut columns = three().encode_to_vec();
        prost::encoding::uint64::encode_packed(17, &[1 << 32], &mut columns);
        let mut batch = Vec::new();
        prost::encoding::bytes::encode(COLUMNS_FIELD, &columns, &mut batch);
        for record in [single, row, batch] {
            assert_eq!(views(&record), Err(Malformed::TooLarge(17)));
            assert_eq!(decode_record_owned(&record), Err(Malformed::TooLarge(17)));
        }
    }

    #[test]
    fn a_small_record_does_not_become_a_large_one() {
        let clicks = |user_agents: &[String]| {
            let click = |n: u64| Click {
                click_id: n + 1,
                campaign_id: 1,
                ad_id: 1,
                event_time_ms: 1,
                country: "PT".into(),
                user_agent: user_agents[n as usize % user_agents.len()].clone(),
                ..Click::default()
            };
            (0..1_000).map(click).collect::<Vec<_>>()
        };
        // With the countries, the most bytes allowed and one more: first in one value, then in two.
        let most = COLUMN_BYTES_MAX / 1_000 - 2;
        let texts = |lengths: &[usize]| lengths.iter().map(|length| "a".repeat(*length)).collect::<Vec<_>>();
        for (fits, exceeds) in [(vec![most], vec![most + 1]), (vec![most - 9, most + 9], vec![most - 8, most + 10])] {
            let (fits, exceeds) = (clicks(&texts(&fits)), clicks(&texts(&exceeds)));
            let columns = record_of(&ClickColumns::of(&fits));
            assert!(columns.len() < 100_000 && encode_record(&fits) == columns);
            assert_eq!(decode_record_owned(&columns).unwrap(), fits);
            let columns = record_of(&ClickColumns::of(&exceeds));
            assert_eq!(views(&columns), Err(Malformed::ColumnBytes));
            assert_eq!(decode_record_owned(&columns), Err(Malformed::ColumnBytes));
            let rows = encode_record(&exceeds);
            assert!(rows == encode_rows(&exceeds) && decode_record_owned(&rows).unwrap() == exceeds);
        }
    }
}
