//! The rows of a day's result, as tuples of binary `COPY`. Files have the same columns, which are a stored format.

use crate::binary_copy::{BinaryCopy, Fields};
use crate::day_files::{Column, ColumnType};

/// The goal name of the rows that sum all conversions. No real goal is empty.
pub const ALL_GOALS: &str = "";
/// The ad id of a row that sums a whole campaign. PostgreSQL stores it as -1.
pub const ALL_ADS: u64 = u64::MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowKind {
    Total,
    Credit,
    Path,
}

impl RowKind {
    pub(super) const ALL: [RowKind; 3] = [RowKind::Total, RowKind::Credit, RowKind::Path];

    pub fn name(self) -> &'static str {
        match self {
            RowKind::Total => "total",
            RowKind::Credit => "credit",
            RowKind::Path => "path",
        }
    }

    /// The kind's own columns: first the numeric columns, then the text columns.
    fn own_columns(self) -> [&'static [&'static str]; 2] {
        match self {
            RowKind::Total => [
                &[
                    "window_days",
                    "conversions",
                    "value_micros",
                    "unattributed_conversions",
                    "unattributed_value_micros",
                ],
                &["currency"],
            ],
            RowKind::Credit => {
                [&["campaign_id", "ad_id", "conversions_micros", "value_micros"], &["model", "currency"]]
            }
            RowKind::Path => [&["rank", "conversions"], &["campaign_ids"]],
        }
    }

    pub fn columns(self) -> Vec<Column> {
        let [numbers, texts] = self.own_columns();
        let numbers = ["advertiser_id", "goal_key"].iter().chain(numbers);
        let texts = texts.iter().chain(&["goal"]).map(|name| Column { name, of_type: ColumnType::Text });
        numbers.map(|name| Column { name, of_type: ColumnType::Bigint }).chain(texts).collect()
    }

    /// Each column with its type in SQL, joined by `between`.
    pub(super) fn typed_columns(self, between: &str) -> String {
        let typed = |Column { name, of_type }| {
            format!("{name}{between}{}", if of_type == ColumnType::Text { "text" } else { "bigint" })
        };
        Vec::from_iter(self.columns().into_iter().map(typed)).join(", ")
    }

    /// The columns that both of its tables have.
    pub(super) fn table_columns(self) -> String {
        format!("advertiser_id, day, {}", self.own_columns().concat().join(", "))
    }

    /// The table of all conversions together, and the table by goal.
    pub(super) fn tables(self) -> [String; 2] {
        ["", "goal_"].map(|infix| format!("billing.attribution_{infix}{}", self.name()))
    }
}

/// The FNV-1a hash of a goal. Readers filter a file's rows only by numeric columns, so this key lets them skip other
/// goals.
pub(super) fn goal_key(goal: &str) -> i64 {
    let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    if goal == ALL_GOALS { 0 } else { goal.bytes().fold(0xcbf2_9ce4_8422_2325, mix).cast_signed() | 1 }
}

/// The bytes of a tuple before and after its goal key, which the tables lack.
pub fn without_goal_key(tuple: &[u8]) -> [&[u8]; 2] {
    const BIGINT_BYTES: usize = size_of::<i32>() + size_of::<i64>();
    let (before, rest) = tuple.split_at(size_of::<i16>() + BIGINT_BYTES);
    [before, &rest[BIGINT_BYTES..]]
}

fn tuple(advertiser_id: u64, goal: &str, numbers: &[i64], texts: &[&str]) -> Vec<u8> {
    let mut tuple = BinaryCopy::without_header((3 + numbers.len() + texts.len()) as i16);
    tuple.begin_row();
    [advertiser_id.cast_signed(), goal_key(goal)].iter().chain(numbers).for_each(|number| tuple.int8(*number));
    texts.iter().chain([&goal]).for_each(|text| tuple.text(text));
    tuple.chunk().to_vec()
}

#[derive(Debug)]
pub struct TotalRow<'a> {
    pub window_days: u32,
    pub conversions: i64,
    pub value_micros: i64,
    pub unattributed_conversions: i64,
    pub unattributed_value_micros: i64,
    /// The currency of the values. Empty in the row that counts the conversions.
    pub currency: &'a str,
    pub goal: &'a str,
}

impl TotalRow<'_> {
    pub fn tuple(&self, advertiser_id: u64) -> Vec<u8> {
        let TotalRow { conversions, value_micros, unattributed_conversions, unattributed_value_micros, .. } = *self;
        let numbers =
            [self.window_days.into(), conversions, value_micros, unattributed_conversions, unattributed_value_micros];
        tuple(advertiser_id, self.goal, &numbers, &[self.currency])
    }
}

#[derive(Debug, Clone, Copy)]
pub struct CreditRow<'a> {
    pub campaign_id: u64,
    pub ad_id: u64,
    pub conversions_micros: i64,
    pub value_micros: i64,
    pub model: &'a str,
    /// The currency of the value. Empty in the row that counts the conversions.
    pub currency: &'a str,
    pub goal: &'a str,
}

impl<'a> CreditRow<'a> {
    pub fn tuple(&self, advertiser_id: u64) -> Vec<u8> {
        let numbers =
            [self.campaign_id.cast_signed(), self.ad_id.cast_signed(), self.conversions_micros, self.value_micros];
        tuple(advertiser_id, self.goal, &numbers, &[self.model, self.currency])
    }

    pub(crate) fn each_in(tuples: &'a [u8]) -> impl Iterator<Item = CreditRow<'a>> {
        own_fields(tuples).map(|mut fields| CreditRow {
            campaign_id: fields.bigint().cast_unsigned(),
            ad_id: fields.bigint().cast_unsigned(),
            conversions_micros: fields.bigint(),
            value_micros: fields.bigint(),
            model: fields.text(),
            currency: fields.text(),
            goal: fields.text(),
        })
    }
}

#[derive(Debug)]
pub struct PathRow<'a> {
    pub rank: i64,
    pub conversions: i64,
    /// The path's campaigns as a PostgreSQL array literal: `{1,2}`.
    pub campaign_ids: &'a str,
    pub goal: &'a str,
}

impl<'a> PathRow<'a> {
    pub fn tuple(&self, advertiser_id: u64) -> Vec<u8> {
        tuple(advertiser_id, self.goal, &[self.rank, self.conversions], &[self.campaign_ids])
    }

    pub(crate) fn each_in(tuples: &'a [u8]) -> impl Iterator<Item = PathRow<'a>> {
        own_fields(tuples).map(|mut fields| PathRow {
            rank: fields.bigint(),
            conversions: fields.bigint(),
            campaign_ids: fields.text(),
            goal: fields.text(),
        })
    }
}

/// Skips the advertiser and the goal key of each tuple.
fn own_fields(tuples: &[u8]) -> impl Iterator<Item = Fields<'_>> {
    Fields::of_tuples(tuples).map(|mut fields| {
        fields.bigint();
        fields.bigint();
        fields
    })
}
