//! What a billed day and a click look like when they are hashed: one line of text each, so that any language can write
//! the same bytes.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, NaiveDate};

use crate::merkle::{Hash, leaf_hash};

const DAY: &str = "clicktally-day/1";
const CLICK: &str = "clicktally-click/1";
/// The tag of a click record with an additional event hash. It is used only for a click whose id collides.
const COLLIDING_CLICK: &str = "clicktally-click/2";

/// What a day's final documents bill a campaign at one price. An invoice line is the sum of such records. Strings have
/// no control characters, so tabs separate the fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DayRecord {
    /// The billed day, in UTC.
    pub day: NaiveDate,
    /// The day's revision, from 1. A later revision corrects the earlier ones.
    pub revision: u32,
    /// Tells lines of one day and revision apart.
    pub line: u32,
    /// The campaign's id as its advertiser writes it.
    pub campaign: String,
    pub currency: String,
    pub price_micros: i64,
    /// All billed clicks of the day, as of this revision.
    pub clicks: u64,
    /// Number of clicks that earlier revisions billed.
    pub billed_before: u64,
    /// The root of the tree over `clicks`, in the order of their arrival.
    pub clicks_root: Hash,
}

/// A click that was billed, without anything about its user.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClickRecord {
    /// The click's ingest time.
    pub arrival_ms: u64,
    /// Where it is in the raw log: partition, offset, and its place in the record.
    pub partition: u16,
    pub offset: u64,
    pub place: u32,
    pub click_id: u64,
    pub campaign: String,
    pub ad: String,
    pub event_time_ms: u64,
    /// SHA-256 over the click's source, a line feed, and its event id. Set only if an earlier click has the same
    /// `click_id`.
    pub event_hash: Option<Hash>,
}

impl fmt::Display for DayRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DayRecord { day, revision, line, campaign, currency, price_micros, clicks, billed_before, clicks_root } =
            self;
        let root = STANDARD.encode(clicks_root);
        write!(f, "{DAY}\t{day}\t{revision}\t{line}\t{campaign}\t{currency}\t{price_micros}")?;
        write!(f, "\t{clicks}\t{billed_before}\t{root}")
    }
}

impl fmt::Display for ClickRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ClickRecord { arrival_ms, partition, offset, place, click_id, campaign, ad, event_time_ms, event_hash } =
            self;
        let kind = if event_hash.is_some() { COLLIDING_CLICK } else { CLICK };
        write!(
            f,
            "{kind}\t{arrival_ms}\t{partition}\t{offset}\t{place}\t{click_id}\t{campaign}\t{ad}\t{event_time_ms}"
        )?;
        event_hash.map_or(Ok(()), |hash| write!(f, "\t{}", STANDARD.encode(hash)))
    }
}

impl DayRecord {
    /// `None` if the text is not as this version writes it.
    pub fn read(text: &str) -> Option<DayRecord> {
        let [DAY, day, revision, line, campaign, currency, price, clicks, before, root] = parts(text)? else {
            return None;
        };
        let record = DayRecord {
            day: day.parse().ok()?,
            revision: revision.parse().ok()?,
            line: line.parse().ok()?,
            campaign: campaign.to_owned(),
            currency: currency.to_owned(),
            price_micros: price.parse().ok()?,
            clicks: clicks.parse().ok()?,
            billed_before: before.parse().ok()?,
            clicks_root: read_hash(root)?,
        };
        (record.to_string() == text).then_some(record)
    }

    /// Clicks that this revision adds to the bill; below zero if it takes some back.
    pub fn added_clicks(&self) -> i128 {
        i128::from(self.clicks) - i128::from(self.billed_before)
    }

    pub fn leaf(&self) -> Hash {
        leaf_hash(self.to_string().as_bytes())
    }
}

impl ClickRecord {
    /// As [`DayRecord::read`].
    pub fn read(text: &str) -> Option<ClickRecord> {
        let (usual, event_hash) = match text.rsplit_once('\t') {
            Some((usual, hash)) if text.starts_with(COLLIDING_CLICK) => (usual, Some(read_hash(hash)?)),
            _ => (text, None),
        };
        let [_, arrival, partition, offset, place, click_id, campaign, ad, event_time] = parts(usual)?;
        let record = ClickRecord {
            arrival_ms: arrival.parse().ok()?,
            partition: partition.parse().ok()?,
            offset: offset.parse().ok()?,
            place: place.parse().ok()?,
            click_id: click_id.parse().ok()?,
            campaign: campaign.to_owned(),
            ad: ad.to_owned(),
            event_time_ms: event_time.parse().ok()?,
            event_hash,
        };
        (record.to_string() == text).then_some(record)
    }

    /// A proof lists its clicks in this order.
    pub fn position(&self) -> (u64, u16, u64, u32) {
        (self.arrival_ms, self.partition, self.offset, self.place)
    }

    pub fn is_of(&self, day: &DayRecord) -> bool {
        let time = i64::try_from(self.event_time_ms).ok().and_then(DateTime::from_timestamp_millis);
        self.campaign == day.campaign && time.is_some_and(|time| time.date_naive() == day.day)
    }

    pub fn leaf(&self) -> Hash {
        leaf_hash(self.to_string().as_bytes())
    }
}

pub(crate) fn read_hash(text: &str) -> Option<Hash> {
    STANDARD.decode(text).ok()?.try_into().ok()
}

/// The parts between tabs, if there are as many as wanted.
fn parts<const N: usize>(text: &str) -> Option<[&str; N]> {
    text.split('\t').collect::<Vec<_>>().try_into().ok()
}
