//! A row of reports as a record between two stages.

use std::borrow::Cow;

use clicktally_archive_file::records::{Put, Records, Take, spread_key};
use clicktally_database::reports::files::{AdRow, Labels};
use clicktally_proto::counts::dimensions::{Dimension, Dimensions};
use clicktally_proto::counts::user_sketch::UserSketch;
use clicktally_proto::counts::window_count::WindowState;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::CampaignId;
use foldhash::HashMap;

/// The kind of row that a record holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Tag {
    /// The stream's original version of a row that a nightly run has changed.
    Overruled,
    Shown,
    AdQuarter,
    AdHour,
    CampaignHour,
    CubeHour,
    AdDay,
}

const TAGS: [Tag; 7] =
    [Tag::Overruled, Tag::Shown, Tag::AdQuarter, Tag::AdHour, Tag::CampaignHour, Tag::CubeHour, Tag::AdDay];

impl Tag {
    pub(crate) fn of(mut record: Take<'_>) -> Tag {
        TAGS[(record.number() & 0b111) as usize]
    }

    /// The campaign that owns a sum. It is 0 for a cube row, whose campaign id only represents many campaigns.
    pub(crate) fn owner_of(self, sum: &AdRow) -> CampaignId {
        if self == Tag::CubeHour { 0 } else { sum.campaign_id }
    }
}

// The first field has the tag in three bits, and the state in two.
const STATE_SHIFT: u32 = 3;
const IS_CHANGED: u64 = 1 << 5;
const HAS_TEXTS: u64 = 1 << 6;
const LACKS_USERS: u64 = 1 << 7;

#[derive(Debug)]
pub(crate) struct RowRecord<'a> {
    pub(crate) tag: Tag,
    pub(crate) row: AdRow,
    pub(crate) campaign_text: &'a str,
    pub(crate) ad_text: &'a str,
}

impl<'a> RowRecord<'a> {
    /// Encodes a row. Most of its numbers are 0, so a bitmap marks the non-zero numbers and only those are written.
    pub(crate) fn put(records: &mut Records, key: u64, tag: Tag, row: &AdRow, texts: [&str; 2]) {
        let has_texts = texts.iter().any(|text| !text.is_empty());
        let flag = |bit: u64, is_set: bool| if is_set { bit } else { 0 };
        let flags =
            flag(IS_CHANGED, row.is_changed) | flag(HAS_TEXTS, has_texts) | flag(LACKS_USERS, row.users.is_none());
        let numbers = [
            row.clicks,
            row.spend_micros,
            row.revision,
            row.unique_users.map_or(0, |users| users.saturating_add(1)),
            row.invalid_clicks,
            row.cost_sum_micros,
            row.cost_count,
            row.sophisticated_clicks,
            row.unbilled_micros,
            row.given_away_micros,
        ];
        records.push(key, |fields| {
            fields.number(tag as u64 | (row.state as u64) << STATE_SHIFT | flags);
            for number in [row.campaign_id, row.ad_id, row.begins.0.into(), row.dimensions.number().into()] {
                fields.number(number);
            }
            fields.number(numbers.iter().rev().fold(0, |bits, number| bits << 1 | u64::from(*number != 0)));
            numbers.into_iter().filter(|number| *number != 0).for_each(|number| fields.number(number.cast_unsigned()));
            if has_texts {
                texts.into_iter().for_each(|text| fields.bytes(text.as_bytes()));
            }
            row.users.iter().for_each(|users| users.write_to(fields));
        });
    }

    /// Encodes a sum or a partial sum. All hours of a day share one key. A campaign's keys are adjacent, so its sums
    /// end up in few files.
    pub(crate) fn put_sum(records: &mut Records, tag: Tag, sum: &AdRow, texts: [&str; 2]) {
        let within = spread_key(spread_key(sum.ad_id) ^ u64::from(sum.dimensions.number())) >> 32;
        RowRecord::put(records, spread_key(tag.owner_of(sum)) ^ within, tag, sum, texts);
    }

    pub(crate) fn take(mut fields: Take<'a>) -> RowRecord<'a> {
        let tag = Tag::of(fields);
        let flags = fields.number();
        let mut row = AdRow {
            campaign_id: fields.number(),
            ad_id: fields.number(),
            begins: Minute(fields.narrow()),
            dimensions: Dimensions::from_number(fields.narrow()).expect("the number was that of dimensions"),
            state: WindowState::try_from((flags >> STATE_SHIFT & 0b11) as i32).unwrap_or_default(),
            is_changed: flags & IS_CHANGED != 0,
            ..AdRow::default()
        };
        let present = fields.number();
        let users_and_one;
        [
            row.clicks,
            row.spend_micros,
            row.revision,
            users_and_one,
            row.invalid_clicks,
            row.cost_sum_micros,
            row.cost_count,
            row.sophisticated_clicks,
            row.unbilled_micros,
            row.given_away_micros,
        ] = std::array::from_fn(|bit| if present >> bit & 1 == 1 { fields.number().cast_signed() } else { 0 });
        row.unique_users = (users_and_one > 0).then(|| users_and_one - 1);
        let [campaign_text, ad_text] = if flags & HAS_TEXTS == 0 { [""; 2] } else { [fields.text(), fields.text()] };
        row.users = UserSketch::from_bytes(fields.0).ok().filter(|_| flags & LACKS_USERS == 0);
        RowRecord { tag, row, campaign_text, ad_text }
    }
}

/// The texts of a task's rows, each once.
#[derive(Debug, Default)]
pub(crate) struct Texts {
    names: HashMap<u64, String>,
    dimensions: HashMap<Dimensions, [Cow<'static, str>; 4]>,
}

impl Texts {
    /// Records an id's string. The first non-empty string for an id is kept.
    pub(crate) fn name(&mut self, id: u64, text: &str) {
        if !text.is_empty() {
            self.names.entry(id).or_insert_with(|| text.to_owned());
        }
    }

    /// Reads a record, and keeps its texts.
    pub(crate) fn take(&mut self, fields: Take<'_>) -> (Tag, AdRow) {
        let RowRecord { tag, row, campaign_text, ad_text } = RowRecord::take(fields);
        self.name(row.campaign_id, campaign_text);
        self.name(row.ad_id, ad_text);
        (tag, row)
    }

    /// Empty for a numeric id.
    pub(crate) fn name_of(&self, id: u64) -> &str {
        self.names.get(&id).map_or("", String::as_str)
    }

    pub(crate) fn labels(&mut self, row: &AdRow) -> Labels<'_> {
        let Texts { names, dimensions } = self;
        let written = || Dimension::ALL.map(|dimension| row.dimensions.text(dimension));
        let dimensions = dimensions.entry(row.dimensions).or_insert_with(written).each_ref().map(|text| &**text);
        let [campaign_text, ad_text] = [row.campaign_id, row.ad_id].map(|id| names.get(&id).map_or("", String::as_str));
        Labels { dimensions, campaign_text, ad_text }
    }
}
