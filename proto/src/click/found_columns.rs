//! The columns of a packed record as a reader finds them: borrowed, and checked as a whole before any click is
//! assembled.
//!
//! Both readers start here: `view` for counting, and `borrowed` for all others. So both refuse the same records.

use crate::click::column_values::{FoundBytes, FoundNumbers};
use crate::click::columns::CLICKS_FIELD;
use crate::click::fields::{
    AD_FORMAT, AD_TEXT, ATTRIBUTES, CLICK_ID, EVENT_ID, EVENT_TIME, EVIDENCE, IMPRESSION_TOKEN, INGEST_TIME, Value,
    evidence_of, read_field,
};
use crate::click::malformed::Malformed;
use crate::click::record::{CLICKS_PER_RECORD_MAX, COLUMN_BYTES_MAX};
use crate::varint::zigzag;

/// The columns of one record. Every column has no value, one, or as many as there are clicks. Every text is UTF-8, and
/// every value that a click refers to exists.
#[derive(Debug, Default)]
pub(crate) struct FoundColumns<'a> {
    clicks: usize,
    click_ids: &'a [u8],
    /// The columns of whole numbers, by field.
    numbers: [FoundNumbers<'a>; FIELDS],
    /// The columns of bytes, by field.
    bytes: [FoundBytes<'a>; FIELDS],
}

/// One more than the highest field of a `Click`.
const FIELDS: usize = ATTRIBUTES as usize + 1;

impl<'a> FoundColumns<'a> {
    pub(crate) fn find(message: &'a [u8]) -> Result<FoundColumns<'a>, Malformed> {
        let mut found = FoundColumns::default();
        let mut is_found = 0_u32;
        let mut at = 0;
        while at < message.len() {
            let (field, value) = read_field(message, &mut at)?;
            match (field, value) {
                (CLICKS_FIELD, Value::Integer(clicks)) => {
                    found.clicks = usize::try_from(clicks).map_err(|_| Malformed::TooMany)?;
                }
                (CLICK_ID..=ATTRIBUTES, Value::Bytes(column)) => {
                    if is_found & 1 << field != 0 {
                        return Err(Malformed::ColumnTwice(field));
                    }
                    is_found |= 1 << field;
                    let at_field = field as usize;
                    match field {
                        CLICK_ID => found.click_ids = column,
                        EVENT_ID..=AD_FORMAT | IMPRESSION_TOKEN | AD_TEXT..=ATTRIBUTES => {
                            found.bytes[at_field] = FoundBytes::find(field, column)?
                        }
                        _ => found.numbers[at_field] = FoundNumbers::find(field, column)?,
                    }
                }
                (CLICK_ID..=ATTRIBUTES | CLICKS_FIELD, _) => return Err(Malformed::WireType(field)),
                // A column of a newer schema is skipped, as a field of a newer click is.
                _ => {}
            }
        }
        found.check()?;
        Ok(found)
    }

    fn check(&self) -> Result<(), Malformed> {
        if self.clicks == 0 {
            return Err(Malformed::Missing("its row in the columns"));
        }
        if self.clicks > CLICKS_PER_RECORD_MAX {
            return Err(Malformed::TooMany);
        }
        let misfit = |field, values| Err(Malformed::ColumnLength { field, values, clicks: self.clicks });
        let fits = |field, values| if values <= 1 || values == self.clicks { Ok(()) } else { misfit(field, values) };
        if !self.click_ids.len().is_multiple_of(size_of::<u64>()) {
            return Err(Malformed::WireType(CLICK_ID));
        }
        fits(CLICK_ID, self.click_ids.len() / size_of::<u64>())?;
        for (field, column) in (0..).zip(&self.numbers) {
            fits(field, column.values)?;
        }
        // Counting does not look at this column. Read it here, so that no other reader fails on it later.
        self.numbers(INGEST_TIME).sum_and_largest()?;
        evidence_of(self.numbers(EVIDENCE).sum_and_largest()?.1)?;
        for (field, column) in (0..).zip(&self.bytes) {
            if field != IMPRESSION_TOKEN && !column.has_only_texts() {
                return Err(Malformed::Text(field));
            }
            match column.numbers.values {
                0 => fits(field, column.lengths.values)?,
                // With numbers there may be any count of values, and there is a number for each click, even for a
                // single click.
                numbers if numbers == self.clicks => {}
                numbers => misfit(field, numbers)?,
            }
        }
        self.check_bytes()
    }

    /// Checks that there is room for each click's own copy of the values that it shares.
    fn check_bytes(&self) -> Result<(), Malformed> {
        let at_most = |column: &FoundBytes<'_>| column.longest.saturating_mul(self.clicks);
        if self.bytes.iter().map(at_most).fold(0, usize::saturating_add) <= COLUMN_BYTES_MAX {
            return Ok(());
        }
        // That was an upper bound, because long values may be rare. Now add up exactly.
        let mut bytes = 0_usize;
        for column in &self.bytes {
            column.deal(&mut vec![(); self.clicks], Ok, |(), value| bytes = bytes.saturating_add(value.len()))?;
        }
        if bytes <= COLUMN_BYTES_MAX { Ok(()) } else { Err(Malformed::ColumnBytes) }
    }

    pub(crate) fn clicks(&self) -> usize {
        self.clicks
    }

    /// The id of the click at this index; 0 if it has none.
    #[inline]
    pub(super) fn click_id(&self, index: usize) -> u64 {
        let (ids, _) = self.click_ids.as_chunks();
        ids.get(index).or(ids.first()).map_or(0, |id| u64::from_le_bytes(*id))
    }

    pub(super) fn numbers(&self, field: u64) -> FoundNumbers<'a> {
        self.numbers[field as usize]
    }

    pub(super) fn bytes(&self, field: u64) -> &FoundBytes<'a> {
        &self.bytes[field as usize]
    }

    /// Gives each item the event time of its click.
    #[inline]
    pub(super) fn deal_event_times<T>(&self, items: &mut [T], put: impl Fn(&mut T, u64)) -> Result<(), Malformed> {
        let mut event_time_ms = 0_u64;
        self.numbers(EVENT_TIME).deal(items, |item, step| {
            event_time_ms = event_time_ms.wrapping_add_signed(zigzag(step));
            put(item, event_time_ms);
        })
    }

    /// Gives each item its text of this field. Checking the column once is cheaper than checking each value.
    #[inline]
    pub(super) fn deal_texts<T>(
        &self,
        field: u64,
        items: &mut [T],
        put: impl Fn(&mut T, &'a str),
    ) -> Result<(), Malformed> {
        let column = self.bytes(field);
        let mut rest = std::str::from_utf8(column.bytes).map_err(|_| Malformed::Text(field))?;
        let read = |value: &[u8]| {
            let Some((text, later)) = rest.split_at_checked(value.len()) else { return Err(Malformed::Text(field)) };
            rest = later;
            Ok(text)
        };
        column.deal(items, read, put)
    }
}
