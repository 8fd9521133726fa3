//! Decodes a raw record for counting.
//!
//! Reads: the bytes of one raw record. Promises: never panics, never allocates per click, and takes or refuses a record
//! as a whole.
//!
//! The counting path needs twelve fields of a click. Parsing just those, borrowed, costs a fraction of building the
//! owned message. Unknown fields are skipped, so that newer producers work.

use crate::click::borrowed::{BorrowedClick, clicks_of};
use crate::click::column_values::{FoundBytes, FoundNumbers};
use crate::click::columns::{COLUMNS_FIELD, ROWS_FIELD};
use crate::click::fields::{
    AD_FORMAT, AD_ID, AD_TEXT, CAMPAIGN_ID, CAMPAIGN_TEXT, COST, DEVICE_TYPE, EVIDENCE, IMPRESSION_TOKEN, USER_AGENT,
    USER_ID, Value, read_field,
};
use crate::click::found_columns::FoundColumns;
use crate::click::invalid_traffic;
use crate::click::json_click::read_json_click;
use crate::click::malformed::Malformed;
use crate::click::record::{CLICKS_PER_RECORD_MAX, Click, RECORD_BYTES_MAX};
use crate::click::record_ids::{IdField, key_of_number, key_of_text};
use crate::click::row::Row;
use crate::click::shared_id::unique_user;
use crate::counts::dimensions::{Dimension, Dimensions};
use crate::counts::user_mark::UserMark;
use crate::event_time::UnixMillis;
use crate::identity::id_key::IdKey;
use crate::identity::ids::ClickId;
use crate::limits::PRICE_MICROS_MAX;
use crate::money::Micros;
use crate::region::{HEARTBEAT_FIELD, Heartbeat};
use crate::text::ascii;
use crate::varint::{self, zigzag};

/// The fields that counting needs, in the order of `schema/click.proto`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClickView {
    pub click_id: ClickId,
    /// The ids of texts are looked up only where a click needs them.
    pub campaign: IdKey,
    pub ad: IdKey,
    pub event_time_ms: UnixMillis,
    /// Excluded from billing and from the count, by the rules of [`invalid_traffic`].
    pub is_invalid: bool,
    /// `None` for a click without a `user_id` or with a placeholder, and for an invalid click.
    pub user: Option<UserMark>,
    /// Zero or less for a click without a cost.
    pub cost_per_click_micros: Micros,
    pub dimensions: Dimensions,
    /// Its impression token may name its price, and a lease that pays ([`crate::click::record_texts`]).
    pub has_token: bool,
}

const ROWS: u64 = ROWS_FIELD as u64;
const COLUMNS: u64 = COLUMNS_FIELD as u64;
const HEARTBEAT: u64 = HEARTBEAT_FIELD as u64;

/// Appends the clicks of one raw record (a `Click`, a `ClickBatch` or a JSON click) to `into`. On error `into` is
/// unchanged. The heartbeat of a region is a record without clicks.
pub fn decode_record(record: &[u8], into: &mut Vec<ClickView>) -> Result<(), Malformed> {
    decode_record_with(record, into, |_| ())
}

/// `keep` gets the columns of a record that has nothing else.
pub(super) fn decode_record_with<'a>(
    record: &'a [u8],
    into: &mut Vec<ClickView>,
    keep: impl FnMut(&FoundColumns<'a>),
) -> Result<(), Malformed> {
    let before = into.len();
    let outcome = decode_into(record, into, keep);
    if outcome.is_err() {
        into.truncate(before);
    }
    outcome
}

#[inline(always)]
fn decode_into<'a>(
    record: &'a [u8],
    into: &mut Vec<ClickView>,
    mut keep: impl FnMut(&FoundColumns<'a>),
) -> Result<(), Malformed> {
    if record.len() > RECORD_BYTES_MAX {
        return Err(Malformed::TooLong);
    }
    match record.first() {
        None => return Err(Malformed::Empty),
        Some(b'{') => {
            into.push(view_of(&read_json_click(record)?)?);
            return Ok(());
        }
        Some(_) => {}
    }
    if !is_batch(record) {
        return decode_click(record, into);
    }
    let mut at = 0;
    let mut clicks = 0;
    let mut has_columns = false;
    while at < record.len() {
        match read_field(record, &mut at)? {
            // Generated code would read these in another order, or merge the two columns.
            (ROWS, Value::Bytes(_)) if has_columns => return Err(Malformed::RowBehindColumns),
            (COLUMNS, Value::Bytes(_)) if has_columns => return Err(Malformed::ColumnTwice(COLUMNS)),
            (ROWS, Value::Bytes(click)) => {
                clicks += 1;
                decode_click(click, into)?;
            }
            (COLUMNS, Value::Bytes(columns)) => {
                has_columns = true;
                let columns = FoundColumns::find(columns)?;
                if clicks == 0 {
                    keep(&columns);
                }
                clicks += columns.clicks();
                decode_columns(&columns, into)?;
            }
            (field @ (ROWS | COLUMNS), _) => return Err(Malformed::WireType(field)),
            (HEARTBEAT, _) if Heartbeat::of_record(record).is_some() => {}
            // An unknown field may hold clicks, so it must not be skipped.
            (field, _) => return Err(Malformed::UnknownBatchField(field)),
        }
        if clicks > CLICKS_PER_RECORD_MAX {
            return Err(Malformed::TooMany);
        }
    }
    Ok(())
}

#[inline(never)]
fn decode_columns(columns: &FoundColumns<'_>, into: &mut Vec<ClickView>) -> Result<(), Malformed> {
    let labels = (DEVICE_TYPE..=AD_FORMAT).map(|field| columns.bytes(field)).zip(Dimension::ALL);
    let shared = labels.clone().filter_map(|(labels, dimension)| Some(Dimensions::part(dimension, labels.shared()?)));
    let shared = shared.fold(Dimensions::NONE, Dimensions::with);
    let first = into.len();
    into.extend((0..columns.clicks()).map(|index| ClickView::begun(ClickId(columns.click_id(index)), shared)));
    let views = &mut into[first..];
    deal_keys(columns.bytes(AD_TEXT), columns.numbers(AD_ID), IdField::Ad, views, |view| &mut view.ad)?;
    let (texts, numbers) = (columns.bytes(CAMPAIGN_TEXT), columns.numbers(CAMPAIGN_ID));
    deal_keys(texts, numbers, IdField::Campaign, views, |view| &mut view.campaign)?;
    columns.deal_event_times(views, |view, time_ms| view.event_time_ms = time_ms)?;
    columns.numbers(COST).deal(views, |view, cost| view.cost_per_click_micros = zigzag(cost))?;
    columns.numbers(EVIDENCE).deal(views, |view, evidence| view.is_invalid = evidence != 0)?;
    let is_robot = |agent| Ok(invalid_traffic::is_invalid(0, agent));
    columns.bytes(USER_AGENT).deal(views, is_robot, |view, is_robot| view.is_invalid |= is_robot)?;
    let user = |id| Ok(unique_user(id));
    columns.bytes(USER_ID).deal(views, user, |view, user| view.user = user.filter(|_| !view.is_invalid))?;
    columns.bytes(IMPRESSION_TOKEN).deal(views, Ok, |view, token| view.has_token = !token.is_empty())?;
    for (labels, dimension) in labels.filter(|(labels, _)| labels.shared().is_none()) {
        let part = |label| Ok(Dimensions::part(dimension, label));
        labels.deal(views, part, |view, part| view.dimensions = view.dimensions.with(part))?;
    }
    views.iter().try_for_each(ClickView::check)
}

/// Gives each click the key of its text, or of its number if it has no text.
#[inline(always)]
fn deal_keys(
    texts: &FoundBytes<'_>,
    numbers: FoundNumbers<'_>,
    field: IdField,
    views: &mut [ClickView],
    key_of: impl Fn(&mut ClickView) -> &mut IdKey,
) -> Result<(), Malformed> {
    let is_printable = ascii::is_all_printable(texts.bytes);
    // The values are read in their order, so this begins with the next one.
    let mut rest = texts.bytes;
    texts.deal(
        views,
        #[inline(always)]
        |text| {
            let key = IdKey::of_printable(rest, text.len()).filter(|_| is_printable);
            rest = &rest[text.len()..];
            match key {
                Some(key) => Ok(field.own(key)),
                None if text.is_empty() => Ok(IdKey::NONE),
                None => key_of_text(field, text),
            }
        },
        |view, key| *key_of(view) = key,
    )?;
    let mut refusal = Ok(());
    numbers.deal(views, |view, number| {
        if *key_of(view) == IdKey::NONE {
            match key_of_number(field, number) {
                Ok(key) => *key_of(view) = key,
                Err(error) => refusal = Err(error),
            }
        }
    })?;
    refusal
}

/// Hands over the clicks of one raw record in their order.
///
/// # Errors
/// The record is one that counting refuses. No click of it is handed over.
pub fn each_click(record: &[u8], mut take: impl FnMut(&BorrowedClick<'_>)) -> Result<(), Malformed> {
    let mut in_columns = None;
    decode_record_with(record, &mut Vec::new(), |columns| in_columns = Some(clicks_of(columns)))?;
    match in_columns {
        Some(clicks) => clicks?.iter().for_each(take),
        None => clicks_of_accepted(record)?.iter().for_each(|click| take(&BorrowedClick::of(click))),
    }
    Ok(())
}

/// The owned clicks of a record. [`each_click`] is cheaper.
pub fn decode_record_owned(record: &[u8]) -> Result<Vec<Click>, Malformed> {
    // Decode by the counting path's rules first, so that both paths refuse the same records.
    decode_record(record, &mut Vec::new())?;
    clicks_of_accepted(record)
}

/// The owned clicks of a record that [`decode_record`] accepts.
fn clicks_of_accepted(record: &[u8]) -> Result<Vec<Click>, Malformed> {
    let owned = |bytes: &[u8]| {
        <Click as prost::Message>::decode(bytes).map_err(|_| Malformed::Truncated(0)).and_then(Click::identified)
    };
    if record.first() == Some(&b'{') {
        return Ok(vec![read_json_click(record)?]);
    }
    if !is_batch(record) {
        return Ok(vec![owned(record)?]);
    }
    let mut clicks = Vec::new();
    let mut at = 0;
    while at < record.len() {
        match read_field(record, &mut at)? {
            (ROWS, Value::Bytes(click)) => clicks.push(owned(click)?),
            (COLUMNS, Value::Bytes(columns)) => {
                clicks.extend(clicks_of(&FoundColumns::find(columns)?)?.iter().map(BorrowedClick::to_click))
            }
            (HEARTBEAT, _) => {}
            (field, _) => return Err(Malformed::UnknownBatchField(field)),
        }
    }
    Ok(clicks)
}

/// A `Click` never has field 100, and a `ClickBatch` has no field below it, so the first tag decides.
pub(super) fn is_batch(record: &[u8]) -> bool {
    let mut at = 0;
    matches!(varint::read(record, &mut at), Some(tag) if tag >> 3 >= 100)
}

fn view_of(click: &Click) -> Result<ClickView, Malformed> {
    ClickView::of(&Row::of(click))
}

fn decode_click(message: &[u8], into: &mut Vec<ClickView>) -> Result<(), Malformed> {
    let mut row = Row::default();
    row.read(message)?;
    into.push(ClickView::of(&row)?);
    Ok(())
}

impl ClickView {
    /// Whether its ad or its campaign is named by a text.
    #[inline]
    pub fn has_texts(&self) -> bool {
        self.ad.is_of_text() || self.campaign.is_of_text()
    }

    /// A click whose other fields are still to be read.
    #[inline]
    fn begun(click_id: ClickId, dimensions: Dimensions) -> ClickView {
        ClickView {
            click_id,
            campaign: IdKey::NONE,
            ad: IdKey::NONE,
            event_time_ms: 0,
            is_invalid: false,
            user: None,
            cost_per_click_micros: 0,
            dimensions,
            has_token: false,
        }
    }

    #[inline(always)]
    fn of(row: &Row<'_>) -> Result<ClickView, Malformed> {
        let (ad, campaign) = row.ids.keys()?;
        let is_invalid = invalid_traffic::is_invalid(row.evidence, row.user_agent);
        let view = ClickView {
            click_id: ClickId(row.click_id),
            campaign,
            ad,
            event_time_ms: row.event_time_ms,
            is_invalid,
            user: if is_invalid { None } else { unique_user(row.user_id) },
            cost_per_click_micros: row.cost_per_click_micros,
            dimensions: Dimensions::of(row.labels),
            has_token: !row.token.is_empty(),
        };
        view.check().map(|()| view)
    }

    /// Checks the fields that every click must have, and the bound of its cost.
    #[inline]
    fn check(&self) -> Result<(), Malformed> {
        if self.ad == IdKey::NONE {
            return Err(Malformed::Missing("ad_id"));
        }
        if self.campaign == IdKey::NONE {
            return Err(Malformed::Missing("campaign_id"));
        }
        if self.click_id.0 == 0 {
            return Err(Malformed::Missing("click_id"));
        }
        if self.event_time_ms == 0 {
            return Err(Malformed::Missing("event_time_ms"));
        }
        // The costs of a window have a sum, and so has the history of an ad.
        if self.cost_per_click_micros > PRICE_MICROS_MAX {
            return Err(Malformed::CostTooHigh);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
