//! One column of a packed record, borrowed: whole numbers, or values of bytes.
//!
//! A column is read in a loop of its own. Its form is then decided once, and not again for each click.

use crate::click::fields::{Value, read_field};
use crate::click::malformed::Malformed;
use crate::varint;

/// Packed whole numbers.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct FoundNumbers<'a> {
    packed: &'a [u8],
    /// How many there are.
    pub(super) values: usize,
}

impl<'a> FoundNumbers<'a> {
    /// Counts the numbers: the last byte of each is the one without the high bit.
    pub(super) fn find(field: u64, packed: &'a [u8]) -> Result<FoundNumbers<'a>, Malformed> {
        if packed.last().is_some_and(|last| *last >= 0x80) {
            return Err(Malformed::ColumnValue(field));
        }
        // A sum that fits one byte is taken of many bytes at once.
        let continued = |bytes: &[u8]| usize::from(bytes.iter().map(|byte| byte >> 7).sum::<u8>());
        Ok(FoundNumbers { packed, values: packed.len() - packed.chunks(128).map(continued).sum::<usize>() })
    }

    /// The numbers themselves, if each takes one byte.
    fn as_bytes(self) -> Option<&'a [u8]> {
        (self.packed.len() == self.values).then_some(self.packed)
    }

    fn nth(self, index: usize) -> Option<u64> {
        if let Some(bytes) = self.as_bytes() {
            return bytes.get(index).copied().map(u64::from);
        }
        let mut at = 0;
        std::iter::from_fn(|| self.read(&mut at).ok()).nth(index)
    }

    /// Gives each item its number: the column's only one, or the item's own. An empty column gives nothing.
    ///
    /// # Errors
    /// A number has more than 64 bits.
    #[inline(always)]
    pub(super) fn deal<T>(self, items: &mut [T], mut put: impl FnMut(&mut T, u64)) -> Result<(), Malformed> {
        assert!(self.values <= 1 || self.values == items.len(), "the length of a column is checked before it is read");
        let mut at = 0;
        if self.values == 1 {
            let value = self.read(&mut at)?;
            items.iter_mut().for_each(|item| put(item, value));
        } else if let Some(bytes) = self.as_bytes() {
            items.iter_mut().zip(bytes).for_each(|(item, byte)| put(item, u64::from(*byte)));
        } else {
            for item in items {
                put(item, self.read(&mut at)?);
            }
        }
        Ok(())
    }

    #[inline(always)]
    fn read(self, at: &mut usize) -> Result<u64, Malformed> {
        // `ok_or` would build an error for every number, and drop it.
        let Some(value) = varint::read_of_any_length(self.packed, at) else { return Err(Malformed::Truncated(*at)) };
        Ok(value)
    }

    /// The sum, which saturates, and the largest number. Fails as [`FoundNumbers::deal`] does.
    pub(super) fn sum_and_largest(self) -> Result<(u64, u64), Malformed> {
        if let Some(bytes) = self.as_bytes() {
            let largest = bytes.iter().copied().fold(0, u8::max);
            return Ok((bytes.iter().copied().map(u64::from).sum(), largest.into()));
        }
        let mut at = 0;
        (0..self.values).try_fold((0_u64, 0), |(sum, largest), _| {
            self.read(&mut at).map(|value| (sum.saturating_add(value), value.max(largest)))
        })
    }
}

/// Texts or other bytes. Their lengths add up to `bytes`, and every value that a click refers to exists.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct FoundBytes<'a> {
    /// The values, one after the other.
    pub(super) bytes: &'a [u8],
    /// The length of each value.
    pub(super) lengths: FoundNumbers<'a>,
    /// The number of each click's value. Empty where all clicks share one value, or each has its own.
    pub(super) numbers: FoundNumbers<'a>,
    /// Bytes of the longest value.
    pub(super) longest: usize,
}

impl<'a> FoundBytes<'a> {
    pub(super) fn find(field: u64, column: &'a [u8]) -> Result<FoundBytes<'a>, Malformed> {
        let mut found = FoundBytes::default();
        let mut is_found = 0_u8;
        let mut at = 0;
        while at < column.len() {
            let (part @ 1..=3, Value::Bytes(value)) = read_field(column, &mut at)? else {
                return Err(Malformed::WireType(field));
            };
            if is_found & 1 << part != 0 {
                return Err(Malformed::ColumnTwice(field));
            }
            is_found |= 1 << part;
            match part {
                1 => found.bytes = value,
                2 => found.lengths = FoundNumbers::find(field, value)?,
                _ => found.numbers = FoundNumbers::find(field, value)?,
            }
        }
        let (bytes, longest) = found.lengths.sum_and_largest()?;
        let (_, last_named) = found.numbers.sum_and_largest()?;
        let lacks_a_value = found.numbers.values > 0 && last_named >= found.lengths.values as u64;
        if bytes != found.bytes.len() as u64 || lacks_a_value {
            return Err(Malformed::ColumnValue(field));
        }
        Ok(FoundBytes { longest: longest as usize, ..found })
    }

    /// Whether each value is UTF-8.
    pub(super) fn has_only_texts(&self) -> bool {
        self.bytes.is_ascii() || self.values().all(|value| std::str::from_utf8(value).is_ok())
    }

    /// The value of all clicks, if the column has no second one.
    pub(super) fn shared(&self) -> Option<&'a [u8]> {
        (self.lengths.values <= 1).then_some(self.bytes)
    }

    /// The value of the click at this index, which must be one of the record's. Reads the column up to there.
    pub(super) fn of_click(&self, index: usize) -> Option<&'a [u8]> {
        if let Some(shared) = self.shared() {
            return Some(shared);
        }
        let number = if self.numbers.values > 0 { self.numbers.nth(index)? as usize } else { index };
        let Some(lengths) = self.lengths.as_bytes() else { return self.values().nth(number) };
        let begin: u32 = lengths.get(..number)?.iter().copied().map(u32::from).sum();
        self.bytes.get(begin as usize..)?.get(..usize::from(*lengths.get(number)?))
    }

    /// The values, each once.
    #[inline(always)]
    fn values(&self) -> Values<'a> {
        Values { rest: self.bytes, lengths: self.lengths.packed, at: 0 }
    }

    /// Gives each item what `read` makes of its value. Each value is read once, in the order of the column. A
    /// column without bytes gives nothing.
    #[inline(always)]
    pub(super) fn deal<T, V: Copy>(
        &self,
        items: &mut [T],
        mut read: impl FnMut(&'a [u8]) -> Result<V, Malformed>,
        mut put: impl FnMut(&mut T, V),
    ) -> Result<(), Malformed> {
        if self.bytes.is_empty() {
            return Ok(());
        }
        if let Some(shared) = self.shared() {
            let value = read(shared)?;
            items.iter_mut().for_each(|item| put(item, value));
            return Ok(());
        }
        let mut values = Vec::with_capacity(self.lengths.values);
        for value in self.values() {
            values.push(read(value)?);
        }
        if self.numbers.values > 0 {
            return self.numbers.deal(items, |item, number| put(item, values[number as usize]));
        }
        items.iter_mut().zip(values).for_each(|(item, value)| put(item, value));
        Ok(())
    }
}

struct Values<'a> {
    rest: &'a [u8],
    lengths: &'a [u8],
    /// The byte of `lengths` at which the next one begins.
    at: usize,
}

impl<'a> Iterator for Values<'a> {
    type Item = &'a [u8];

    #[inline(always)]
    fn next(&mut self) -> Option<&'a [u8]> {
        let length = varint::read(self.lengths, &mut self.at)?;
        self.rest.split_off(..length as usize)
    }
}
