//! Records in memory, and as pieces of an object.

use std::collections::BTreeMap;

use prefetch_index::prefetch_index;
use serde::{Deserialize, Serialize};

use super::fields::{Put, Take};
use super::keys::checksum;
use super::sort::{Entry, sort};

// A record is a tag, its key and its fields. A tag below `NEAR` is the length of the fields.
/// A tag of `NEAR` plus the fields' length means that only the key's two low bytes follow. Its other bytes equal the
/// previous key's.
const NEAR: u8 = SAME - SHORT;
/// A tag of `SAME` plus the fields' length means that the key equals the previous record's key.
const SAME: u8 = LONG - SHORT;
/// This tag means that the fields' length follows the key.
const LONG: u8 = u8::MAX;
/// Only a record whose fields are shorter than this has its key compressed. The first record of a piece always has its
/// whole key.
const SHORT: u8 = 64;

/// How many pieces the records of a buffer make if their keys are spread evenly. A power of two.
const PIECES: usize = 128;

/// Sorted records lie all over their buffer, so a reader fetches the record this far ahead into the processor's cache.
const PREFETCH_DISTANCE: usize = 12;
const CACHE_LINE_BYTES: usize = 64;

/// Where the records of a buffer are cut into pieces.
#[derive(Debug, Clone)]
pub struct Borders {
    /// Sorted keys at which a piece must begin.
    pub starts: Vec<u64>,
    /// A piece with at most this many records is not split further, because each piece may cost its reader a request.
    pub records_min: usize,
}

impl Default for Borders {
    fn default() -> Borders {
        Borders { starts: Vec::new(), records_min: 256 }
    }
}

/// A piece of an object: sorted records. All records of a buffer with one key are in the same piece.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    pub offset: u64,
    pub bytes: u64,
    pub records: u64,
    pub first_key: u64,
    pub last_key: u64,
    pub checksum: u64,
}

impl Extent {
    /// An upper bound on the size of the piece's records with uncompressed keys. Task memory is planned by it.
    pub fn planned_bytes(&self) -> u64 {
        self.bytes + 8 * self.records
    }
}

#[derive(Debug, Default)]
pub struct Records {
    bytes: Vec<u8>,
    index: Vec<Entry>,
}

#[inline]
fn put_record(previous_key: u64, key: u64, fields: &[u8], piece: &mut Vec<u8>) {
    match (u8::try_from(fields.len()), previous_key ^ key) {
        (Ok(length @ ..SHORT), 0) => piece.push(SAME + length),
        (Ok(length @ ..SHORT), ..=0xffff) => piece.extend([NEAR + length, key as u8, (key >> 8) as u8]),
        (Ok(length @ ..NEAR), _) => {
            piece.push(length);
            piece.hash(key);
        }
        _ => {
            piece.push(LONG);
            piece.hash(key);
            piece.number(fields.len() as u64);
        }
    }
    piece.extend_from_slice(fields);
}

/// Takes the first record off, and returns its fields. `key` changes from the previous record's key to its own.
#[inline(always)]
fn take_record<'a>(records: &mut &'a [u8], key: &mut u64) -> &'a [u8] {
    let mut rest = Take(&records[1..]);
    let length = match records[0] {
        tag @ SAME.. if tag != LONG => usize::from(tag - SAME),
        tag @ NEAR..SAME => {
            *key = *key & !0xffff | u64::from(u16::from_le_bytes([records[1], records[2]]));
            rest.0 = &records[3..];
            usize::from(tag - NEAR)
        }
        tag => {
            *key = rest.hash();
            if tag == LONG { rest.narrow() } else { usize::from(tag) }
        }
    };
    *records = &rest.0[length..];
    &rest.0[..length]
}

/// The fields of the first record of the index.
#[inline]
fn first_fields<'a>(bytes: &'a [u8], index: &[Entry]) -> &'a [u8] {
    if let Some(&(_, ahead)) = index.get(PREFETCH_DISTANCE) {
        prefetch_index(bytes, ahead);
        prefetch_index(bytes, ahead + CACHE_LINE_BYTES);
    }
    take_record(&mut &bytes[index[0].1..], &mut 0)
}

/// The key and the fields of each record.
pub fn each_in_piece(mut piece: &[u8]) -> impl Iterator<Item = (u64, Take<'_>)> {
    let mut key = 0;
    std::iter::from_fn(move || {
        let fields = (!piece.is_empty()).then(|| take_record(&mut piece, &mut key))?;
        Some((key, Take(fields)))
    })
}

impl Records {
    pub fn with_room(bytes: usize, records: usize) -> Records {
        Records { bytes: Vec::with_capacity(bytes), index: Vec::with_capacity(records) }
    }

    /// Adds a record. The closure `fields` appends its fields.
    #[inline]
    pub fn push(&mut self, key: u64, fields: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        self.index.push((key, start));
        self.bytes.push(LONG);
        self.bytes.hash(key);
        fields(&mut self.bytes);
        let length = self.bytes.len() - start - 9;
        match u8::try_from(length) {
            Ok(length) if length < NEAR => self.bytes[start] = length,
            _ => {
                self.bytes.number(length as u64);
                self.bytes[start + 9..].rotate_left(length);
            }
        }
    }

    pub fn add_piece(&mut self, piece: &[u8]) {
        let (end, mut rest) = (self.bytes.len() + piece.len(), piece);
        let mut key = 0;
        while !rest.is_empty() {
            let start = end - rest.len();
            take_record(&mut rest, &mut key);
            self.index.push((key, start));
        }
        self.bytes.extend_from_slice(piece);
    }

    pub fn memory_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(self.index.as_slice())
    }

    /// Sorts the records by key, and returns a cursor over them. Records with the same key keep their order.
    pub fn sorted(&mut self) -> Cursor<'_> {
        sort(&mut self.index);
        Cursor { bytes: &self.bytes, index: &self.index, count: self.index.len() }
    }

    /// Appends the records as pieces. A piece begins at each of the starts, and at round binary keys. So
    /// the pieces of different buffers have the same borders.
    pub fn write_pieces(mut self, borders: &Borders, object: &mut Vec<u8>) -> Vec<Extent> {
        let Borders { starts, records_min } = borders;
        sort(&mut self.index);
        object.reserve(self.bytes.len());
        let records_max = (self.index.len() / (PIECES / 4 * 3)).max(*records_min);
        let (mut extents, mut unwritten) = (Vec::new(), vec![self.index.as_slice()]);
        while let Some(entries) = unwritten.pop() {
            let (Some(&(first_key, _)), Some(&(last_key, _))) = (entries.first(), entries.last()) else { continue };
            let start = starts.get(starts.partition_point(|start| *start <= first_key));
            let round = || (first_key ^ last_key).checked_ilog2().map(|bit| last_key >> bit << bit);
            let border = start.copied().filter(|start| *start <= last_key);
            if let Some(border) = border.or_else(|| round().filter(|_| entries.len() > records_max)) {
                let (below, above) = entries.split_at(entries.partition_point(|(key, _)| *key < border));
                unwritten.extend([above, below]);
                continue;
            }
            let offset = object.len();
            let mut previous_key = !first_key;
            for (place, &(key, _)) in entries.iter().enumerate() {
                let fields = first_fields(&self.bytes, &entries[place..]);
                put_record(std::mem::replace(&mut previous_key, key), key, fields, object);
            }
            let piece = &object[offset..];
            extents.push(Extent {
                offset: offset as u64,
                bytes: piece.len() as u64,
                records: entries.len() as u64,
                first_key,
                last_key,
                checksum: checksum(piece),
            });
        }
        extents
    }
}

/// Sorted records. As an iterator it yields their fields.
#[derive(Debug, Clone, Default)]
pub struct Cursor<'a> {
    bytes: &'a [u8],
    /// The index entries. The cursor covers the first `count`, and uses the rest only for prefetching.
    index: &'a [Entry],
    count: usize,
}

impl<'a> Cursor<'a> {
    /// The key of the next record.
    #[inline]
    pub fn key(&self) -> Option<u64> {
        self.index[..self.count].first().map(|(key, _)| *key)
    }

    #[inline]
    fn skip_records(&mut self, count: usize) {
        self.index = &self.index[count..];
        self.count -= count;
    }

    /// Skips the records of lower keys, and returns those of this key without taking them off.
    #[inline]
    pub fn seek(&mut self, key: u64) -> Cursor<'a> {
        self.skip_records(self.index[..self.count].iter().take_while(|(own, _)| *own < key).count());
        Cursor { count: self.index[..self.count].iter().take_while(|(own, _)| *own == key).count(), ..*self }
    }

    /// Takes the records of a key off, and skips those of lower keys.
    #[inline]
    pub fn take_key(&mut self, key: u64) -> Cursor<'a> {
        let of_key = self.seek(key);
        self.skip_records(of_key.count);
        of_key
    }
}

impl<'a> Iterator for Cursor<'a> {
    type Item = Take<'a>;

    #[inline]
    fn next(&mut self) -> Option<Take<'a>> {
        let fields = (self.count > 0).then(|| first_fields(self.bytes, self.index))?;
        self.skip_records(1);
        Some(Take(fields))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

impl ExactSizeIterator for Cursor<'_> {}

/// Tells the outputs of a task apart: a kind of record, and a number such as that of a day.
pub type Label = (u8, u64);

/// What a task has not written yet.
#[derive(Debug, Default)]
pub struct Outputs(pub BTreeMap<Label, Records>);

impl Outputs {
    #[inline]
    pub fn of(&mut self, label: Label) -> &mut Records {
        self.0.entry(label).or_default()
    }

    pub fn memory_bytes(&self) -> usize {
        self.0.values().map(Records::memory_bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{click_id_of, click_key};

    #[test]
    fn equal_and_near_keys_take_less_room_and_are_read_back() {
        let keys = [1 << 40, 1 << 40, (1 << 40) + 0xffff, (1 << 40) + 0x1_0000];
        for (length, key_bytes) in [(0, 18), (63, 18), (64, 32), (126, 32)] {
            let (mut records, mut object) = (Records::default(), Vec::new());
            keys.iter().for_each(|key| records.push(*key, |fields| fields.extend(vec![7; length])));
            records.write_pieces(&Borders::default(), &mut object);
            assert_eq!(object.len(), key_bytes + keys.len() * (1 + length));
            assert!(
                each_in_piece(&object).map(|(key, fields)| (key, fields.0.len())).eq(keys.map(|key| (key, length)))
            );
        }
    }

    #[test]
    fn pieces_hold_every_record_in_order_and_begin_at_each_start() {
        let (mut records, mut object) = (Records::default(), Vec::new());
        for id in 0..50_000 {
            records.push(click_key(id), |fields| fields.bytes(&vec![7; id as usize % 300]));
        }
        let start = u64::MAX / 5;
        let extents = records.write_pieces(&Borders { starts: vec![start], ..Borders::default() }, &mut object);
        assert_eq!(extents.len(), 129);
        assert!(extents.iter().all(|piece| (piece.first_key < start) == (piece.last_key < start)));
        let mut read = Records::default();
        read.add_piece(&object);
        let mut sorted = read.sorted();
        for (key, mut fields) in each_in_piece(&object) {
            assert_eq!(fields.bytes().len() as u64, click_id_of(key) % 300);
            assert_eq!((sorted.key(), sorted.take_key(key).len()), (Some(key), 1));
        }
        assert_eq!(extents.iter().map(|piece| piece.records).sum::<u64>(), 50_000);
    }
}
