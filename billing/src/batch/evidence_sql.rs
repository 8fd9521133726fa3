//! Which clicks only the stream or only the batch counts, as far as it is known why: in SQL.

use std::sync::Arc;

use arrow::array::UInt64Array;
use arrow::datatypes::{DataType, Field, Schema, UInt16Type, UInt64Type};
use arrow::record_batch::RecordBatch;
use clicktally_database::billing::{IMPORTS, LogGap};
use clicktally_database::reports::cold::LateRecord;
use clicktally_proto::event_time::{UnixMillis, WINDOW_MS};

use super::cell_columns::{numbers, texts};
use super::clicks_sql::{CONFLICTS, IDENTITY, LOG_ORDER, ShardQuery, copies_sql, strayed_sql, unsigned_sql};
use crate::error::BillingError;

/// Why a side counts a click, or a copy of one, that the other does not.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Evidence<'a> {
    /// The batch counts it from one of these very records, which the stream declared late. A late *copy* of a click
    /// counted in time explains nothing and is left out.
    Late(&'a [LateRecord]),
    /// The batch counts it from a record in one of these gaps of the shard, and the stream has counted no copy of it.
    Skipped(&'a [LogGap]),
    /// The batch counts it from an import.
    Imported,
    /// The stream still knew another click with its id, and so took it for a copy.
    Collision,
    /// Only a verdict makes it valid.
    MadeValid,
    /// Only a verdict makes it invalid.
    MadeInvalid,
    /// The stream no longer knew the click, or never did, and so counts a copy in another window.
    Strayed,
}

impl Evidence<'_> {
    /// The condition for its records. `None`: it is about no click.
    fn condition(self) -> Option<String> {
        let valid_click = |condition: &str| format!("copy = 1 AND is_valid AND ({condition})");
        Some(match self {
            Evidence::Late([]) | Evidence::Skipped([]) => return None,
            Evidence::Late(_) => valid_click("late_offset IS NOT NULL"),
            Evidence::Skipped(gaps) => valid_click(&format!("({}) AND NOT is_counted", within(gaps))),
            Evidence::Imported => valid_click(&format!("log_generation = {IMPORTS}")),
            Evidence::Collision => valid_click("is_known"),
            Evidence::MadeValid => valid_click("is_overruled"),
            Evidence::MadeInvalid => "copy = 1 AND is_overruled AND NOT is_valid".to_owned(),
            // The stream goes by the rules, whatever a verdict says.
            Evidence::Strayed => format!("{} AND is_valid <> is_overruled AND is_taken", strayed_sql()),
        })
    }
}

/// Evidence, without the clicks that earlier evidence is about. A click differs only once. If it were evidence twice,
/// it would explain another click that was lost.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FurtherEvidence<'a> {
    pub(crate) evidence: Evidence<'a>,
    earlier: &'a [Evidence<'a>],
    /// The stream knows an id until so long after the end of its minute.
    allowed_lateness_ms: u64,
}

impl<'a> FurtherEvidence<'a> {
    pub(crate) fn in_turn(all: &'a [Evidence<'a>], allowed_lateness_ms: u64) -> impl Iterator<Item = Self> {
        let further = move |(place, &evidence)| Self { evidence, earlier: &all[..place], allowed_lateness_ms };
        all.iter().enumerate().map(further)
    }
}

/// A click, and the record that it was taken from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EvidentClick {
    pub(crate) click_id: u64,
    pub(crate) event_time_ms: UnixMillis,
    /// As their users write them.
    pub(crate) campaign: String,
    pub(crate) ad: String,
    pub(crate) partition: u16,
    pub(crate) offset: u64,
}

/// Some records, as what follows `FROM` and what follows `WHERE`.
type Selection = (String, String);

impl ShardQuery {
    /// The clicks that the evidence is about, in the order of their times.
    pub(crate) async fn evident_clicks(
        &self,
        evidence: FurtherEvidence<'_>,
        limit: usize,
    ) -> Result<Vec<EvidentClick>, BillingError> {
        let Some(selection) = self.selection(evidence)? else { return Ok(Vec::new()) };
        self.named_clicks(selection, limit).await
    }

    /// The copies that say something else than the first one, in the order of their times.
    pub(crate) async fn conflicts(&self, limit: usize) -> Result<Vec<EvidentClick>, BillingError> {
        self.named_clicks(("copies".to_owned(), CONFLICTS.to_owned()), limit).await
    }

    async fn named_clicks(&self, selection: Selection, limit: usize) -> Result<Vec<EvidentClick>, BillingError> {
        let written = |of: &str| {
            let text = format!("coalesce({of}_text, '')");
            format!("CASE WHEN {text} = '' THEN arrow_cast({of}_id, 'Utf8') ELSE {text} END AS {of}")
        };
        let (campaign, ad) = (written("campaign"), written("ad"));
        let columns = format!("click_id, event_time_ms, {campaign}, {ad}, shard, log_offset");
        let order = format!("ORDER BY event_time_ms, click_id LIMIT {limit}");
        let mut found = Vec::new();
        for batch in self.select(&columns, selection, &order).await? {
            let unsigned = |name| numbers::<UInt64Type>(&batch, name);
            let (ids, times, offsets) = (unsigned("click_id")?, unsigned("event_time_ms")?, unsigned("log_offset")?);
            let partitions = numbers::<UInt16Type>(&batch, "shard")?;
            let (campaigns, ads) = (texts(&batch, "campaign")?, texts(&batch, "ad")?);
            let click = |row: usize| EvidentClick {
                click_id: ids.value(row),
                event_time_ms: times.value(row),
                campaign: campaigns.value(row).to_owned(),
                ad: ads.value(row).to_owned(),
                partition: partitions.value(row),
                offset: offsets.value(row),
            };
            found.extend((0..batch.num_rows()).map(click));
        }
        Ok(found)
    }

    /// `None`: the evidence is about no click.
    fn selection(&self, further: FurtherEvidence<'_>) -> Result<Option<Selection>, BillingError> {
        let FurtherEvidence { evidence, earlier, allowed_lateness_ms } = further;
        let Some(own) = evidence.condition() else { return Ok(None) };
        // No earlier evidence is about an invalid click.
        let earlier = if matches!(evidence, Evidence::MadeInvalid) { &[] } else { earlier };
        let clicks = self.with_columns(earlier.iter().chain([&evidence]), allowed_lateness_ms)?;
        let taken = earlier.iter().filter_map(|earlier| earlier.condition());
        let conditions: Vec<String> = std::iter::once(own).chain(taken.map(|taken| format!("NOT ({taken})"))).collect();
        Ok(Some((clicks, conditions.join(" AND "))))
    }

    /// The copies, with the columns that the conditions of this evidence need:
    ///
    /// * `late_offset`: not null if the stream declared the record late.
    /// * `is_known`: the stream has read the record while it knew its id, and has dropped it.
    /// * `is_taken`: the stream has counted this very record.
    /// * `is_counted`: the stream has counted some copy of this click in this window.
    fn with_columns<'a>(
        &self,
        needed: impl Iterator<Item = &'a Evidence<'a>>,
        allowed_lateness_ms: u64,
    ) -> Result<String, BillingError> {
        let (mut late, mut gaps, mut asks_for_ids): (&[LateRecord], &[LogGap], bool) = (&[], &[], false);
        for evidence in needed {
            match evidence {
                Evidence::Late(records) => late = records,
                Evidence::Skipped(skipped) => gaps = skipped,
                Evidence::Collision | Evidence::Strayed => asks_for_ids = true,
                Evidence::Imported | Evidence::MadeValid | Evidence::MadeInvalid => {}
            }
        }
        let (mut clicks, mut is_in_time) = ("copies".to_owned(), "true");
        if !late.is_empty() {
            self.register("late", late_batch(late)?)?;
            clicks += " LEFT JOIN late ON click_id = late_click_id AND log_offset = late_offset";
            is_in_time = "late_offset IS NULL";
        }
        if asks_for_ids || !gaps.is_empty() {
            let is_read = format!("log_generation <> {IMPORTS} AND NOT ({})", within(gaps));
            let known = with_known_ids(&clicks, &is_read, allowed_lateness_ms);
            clicks = format!("(SELECT *, is_read AND NOT is_known AND {is_in_time} AS is_taken FROM {known}) taken");
        }
        if !gaps.is_empty() {
            clicks = format!(
                "(SELECT *, bool_or(is_taken) OVER (PARTITION BY {IDENTITY}, campaign_id, ad_id, minute) AS is_counted
                  FROM {clicks}) counted"
            );
        }
        Ok(clicks)
    }

    async fn select(
        &self,
        columns: &str,
        (clicks, condition): Selection,
        order: &str,
    ) -> Result<Vec<RecordBatch>, BillingError> {
        let (from, to) = (unsigned_sql(self.span.start), unsigned_sql(self.span.end));
        let copies = copies_sql(&self.usable, &self.judging);
        let sql = format!(
            "WITH {copies} SELECT {columns} FROM {clicks}
             WHERE event_time_ms >= {from} AND event_time_ms < {to} AND {condition} {order}"
        );
        Ok(self.session.sql(&sql).await?.collect().await?)
    }
}

/// Adds `is_read` and `is_known`. The stream knows an id, under every minute, until the minute of the first record is
/// final. The archive has no watermarks, so `is_known` holds only where that is certain:
///
/// * Minutes become final in order. A record that is not late finds the id of its own minute, and of a later one.
/// * A watermark never passes the time of the log. So no minute is final before its lateness has passed there.
fn with_known_ids(clicks: &str, is_read: &str, allowed_lateness_ms: u64) -> String {
    let (minute_ms, final_after_ms) = (unsigned_sql(WINDOW_MS), unsigned_sql(WINDOW_MS + allowed_lateness_ms));
    format!(
        "(SELECT *, is_read AND (of_minute > 1 OR of_id > 1
                AND (minute <= minute_of_id OR arrival_ms < minute_of_id * {minute_ms} + {final_after_ms})) AS is_known
          FROM (SELECT *, row_number() OVER read_id AS of_id, first_value(minute) OVER read_id AS minute_of_id,
                    row_number() OVER (PARTITION BY shard, click_id, is_read, minute ORDER BY {LOG_ORDER}) AS of_minute
                FROM (SELECT *, {is_read} AS is_read FROM {clicks}) marked
                WINDOW read_id AS (PARTITION BY shard, click_id, is_read ORDER BY {LOG_ORDER})) numbered) known"
    )
}

fn late_batch(late: &[LateRecord]) -> Result<RecordBatch, BillingError> {
    Ok(RecordBatch::try_new(
        Arc::new(Schema::new(vec![
            Field::new("late_click_id", DataType::UInt64, false),
            Field::new("late_offset", DataType::UInt64, false),
        ])),
        vec![
            Arc::new(UInt64Array::from_iter_values(late.iter().map(|click| click.click_id))),
            Arc::new(UInt64Array::from_iter_values(late.iter().map(|click| click.log_offset))),
        ],
    )?)
}

/// The condition for the records in any of these gaps.
fn within(gaps: &[LogGap]) -> String {
    let each = gaps.iter().map(|gap| {
        let (from, to) = (unsigned_sql(gap.offset_from), unsigned_sql(gap.offset_to));
        format!("log_generation = {} AND log_offset >= {from} AND log_offset < {to}", gap.log_generation)
    });
    each.reduce(|all, one| format!("{all} OR {one}")).unwrap_or_else(|| "false".to_owned())
}
