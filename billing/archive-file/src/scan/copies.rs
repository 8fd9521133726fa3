//! The records of clicks, and which of them is the first.

use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::signed_price::SignedPrice;
use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::buckets::Buckets;

/// What a click counts as, by the rules at capture or by a verdict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Validity {
    Valid,
    /// Rules and lists say so.
    GeneralInvalid,
    /// An analysis said so.
    SophisticatedInvalid,
}

/// What a record is. Each one after `Duplicate` is also what the one before it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Finding {
    Click,
    /// A click with the id of an earlier one.
    Collision,
    Duplicate,
    Conflict,
    StrayedCopy,
}

/// One record of a click.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Copy {
    pub(super) campaign_id: CampaignId,
    pub(super) ad_id: AdId,
    pub(super) event_time_ms: UnixMillis,
    pub(super) dimensions: Dimensions,
    pub(super) terms_revision: i64,
    pub(super) signed_price: Option<SignedPrice>,
    pub(super) validity: Validity,
    /// The validity is that of a verdict.
    pub(super) is_judged: bool,
    /// `Click`, until [`ScanMemory::find_copies`] knows better.
    pub(super) finding: Finding,
}

impl Copy {
    fn is_valid(&self) -> bool {
        self.validity == Validity::Valid
    }

    /// What is found of a later copy.
    fn compared_with(&self, first: &Copy) -> Finding {
        let ad = |copy: &Copy| (copy.campaign_id, copy.ad_id);
        let is_elsewhere = (ad(self), Minute::of(self.event_time_ms)) != (ad(first), Minute::of(first.event_time_ms));
        let content = |copy: &Copy| (copy.event_time_ms, copy.is_valid(), copy.signed_price);
        let is_equal = !is_elsewhere && content(self) == content(first);
        match (is_elsewhere && self.is_valid(), is_equal) {
            (true, _) => Finding::StrayedCopy,
            (false, false) => Finding::Conflict,
            (false, true) => Finding::Duplicate,
        }
    }
}

/// What makes records copies of one click. The click id alone is a hash, which two clicks may share.
#[derive(Debug, Clone, Copy)]
pub(super) struct Identity<'a> {
    pub(super) click_id: u64,
    /// Equal sources have equal numbers.
    pub(super) source: u32,
    pub(super) event_id: &'a [u8],
}

/// The records of a scan, in the order of the log. Hand it from one scan to the next: to get this memory from the
/// system takes a sixth of a scan's time.
#[derive(Debug, Default)]
pub struct ScanMemory {
    pub(super) copies: Vec<Copy>,
    /// The source of each record, and behind it its event id.
    events: Vec<u8>,
    /// Where those of each record end.
    event_ends: Vec<usize>,
    /// The click id of each record, and its place.
    ids: Buckets<(u64, u32)>,
}

/// What a record takes, without its event id.
pub(super) const RECORD_BYTES: usize = size_of::<Copy>() + size_of::<usize>() + size_of::<(u64, u32)>();

impl ScanMemory {
    /// Empties it, and makes room for about so many records.
    pub(super) fn begin(&mut self, records: usize) {
        let ScanMemory { copies, events, event_ends, ids } = self;
        copies.clear();
        copies.reserve(records);
        events.clear();
        event_ends.clear();
        event_ends.reserve(records);
        ids.begin(records);
    }

    /// Returns the place of the record. `hash` is that of its click id.
    #[inline]
    pub(super) fn push(&mut self, hash: u64, identity: Identity<'_>, copy: Copy) -> u32 {
        let place = u32::try_from(self.copies.len()).expect("a part with more records is refused");
        self.ids.push(hash, (identity.click_id, place));
        self.copies.push(copy);
        self.events.extend_from_slice(&identity.source.to_le_bytes());
        self.events.extend_from_slice(identity.event_id);
        self.event_ends.push(self.events.len());
        place
    }

    pub(super) fn event_bytes(&self) -> usize {
        self.events.len()
    }

    /// Gives its finding to each record that is not the first with its click id.
    pub(super) fn find_copies(&mut self) {
        let ScanMemory { copies, events, event_ends, ids } = self;
        assert_eq!(copies.len(), event_ends.len(), "each record has a source and an event id");
        let event = |place: u32| {
            let start = place.checked_sub(1).map_or(0, |before| event_ends[before as usize]);
            &events[start..event_ends[place as usize]]
        };
        let mut first_of_id: HashMap<u64, u32, FixedState> = HashMap::default();
        // The first records of further clicks with such an id. It is nearly always empty.
        let mut colliding: HashMap<(u64, &[u8]), u32, FixedState> = HashMap::default();
        let mut repeats = Vec::new();
        for bucket in ids.buckets() {
            first_of_id.clear();
            colliding.clear();
            repeats.extend(bucket.iter().filter_map(|&(click_id, place)| {
                let first = *first_of_id.entry(click_id).or_insert(place);
                (first != place).then_some((click_id, first, place))
            }));
            for (click_id, first, place) in repeats.drain(..) {
                let first = if event(first) == event(place) {
                    first
                } else {
                    *colliding.entry((click_id, event(place))).or_insert(place)
                };
                let (first, place) = (first as usize, place as usize);
                debug_assert!(first <= place, "a bucket keeps the order of the log, so the earliest copy counts");
                copies[place].finding =
                    if first == place { Finding::Collision } else { copies[place].compared_with(&copies[first]) };
            }
        }
    }
}
