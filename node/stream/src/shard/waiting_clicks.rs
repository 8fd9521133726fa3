//! The clicks of the last few records, which are decided and wait to be counted together. No I/O.
//!
//! An ad's hash slot is seldom in the CPU cache. It is prefetched while its click waits and the next clicks are
//! decided.

use std::ops::Range;
use std::sync::Arc;

use clicktally_proto::click::view::ClickView;
use parking_lot::Mutex;

use super::ad_table::AdTable;
use super::aggregator::FreshClick;

const CLICKS_MAX: usize = 64;
/// A longer record is not copied. Its clicks are counted at once.
const RECORD_BYTES_MAX: usize = 1_024;

/// The buffer of waiting clicks, which lives from one cut to the next.
#[derive(Debug)]
pub(super) struct WaitingClicks {
    pub(super) ads: Arc<Mutex<AdTable>>,
    pub(super) clicks: Vec<ClickView>,
    pub(super) fresh: Vec<FreshClick>,
    records: Vec<KeptRecord>,
    bytes: Vec<u8>,
}

#[derive(Debug)]
struct KeptRecord {
    offset: u64,
    /// Index of the record's only click among the waiting clicks.
    click: usize,
    bytes: Range<usize>,
}

/// A record, with the index range of its clicks among the waiting clicks.
#[derive(Debug)]
pub(super) struct Source<'a> {
    pub(super) offset: u64,
    pub(super) value: &'a [u8],
    pub(super) clicks: Range<usize>,
}

impl WaitingClicks {
    pub(super) fn new(ads: Arc<Mutex<AdTable>>) -> WaitingClicks {
        WaitingClicks { ads, clicks: Vec::new(), fresh: Vec::new(), records: Vec::new(), bytes: Vec::new() }
    }

    /// Lets the clicks of the newest record wait, if there is room. Otherwise all must be counted now.
    #[inline(always)]
    pub(super) fn keep(&mut self, source: &Source<'_>) -> bool {
        if self.clicks.len() >= CLICKS_MAX {
            return false;
        }
        if !self.clicks[source.clicks.clone()].iter().any(needs_its_record) {
            return true;
        }
        // Do not keep a packed or long record: a packed record's columns would have to be located again.
        if source.clicks.len() > 1 || source.value.len() > RECORD_BYTES_MAX {
            return false;
        }
        let begin = self.bytes.len();
        self.bytes.extend_from_slice(source.value);
        let (offset, click) = (source.offset, source.clicks.start);
        self.records.push(KeptRecord { offset, click, bytes: begin..self.bytes.len() });
        true
    }

    /// The record of a click that was kept, and [needs it](needs_its_record).
    pub(super) fn source_of(&self, click: usize) -> Source<'_> {
        let place = self.records.binary_search_by_key(&click, |record| record.click);
        let KeptRecord { offset, bytes, .. } = &self.records[place.expect("the record was kept")];
        Source { offset: *offset, value: &self.bytes[bytes.clone()], clicks: click..click + 1 }
    }

    pub(super) fn clear(&mut self) {
        self.clicks.clear();
        self.fresh.clear();
        self.records.clear();
        self.bytes.clear();
    }
}

/// Whether counting the click may need the string ids or the token from its record.
#[inline(always)]
pub(super) fn needs_its_record(click: &ClickView) -> bool {
    click.has_texts() || click.has_token
}
