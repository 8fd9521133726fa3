//! Which clicks only the stream or only the batch counts, as far as it is known why: in SQL.

use std::sync::Arc;

use arrow::array::UInt64Array;
use arrow::datatypes::{DataType, Field, Schema, UInt16Type, UInt64Type};
use arrow::record_batch::RecordBatch;
use clicktally_billing::BillingError;
use clicktally_billing::engines::{Evidence, EvidentClick, FurtherEvidence};
use clicktally_database::billing::{IMPORTS, LogGap};
use clicktally_database::reports::tiering::LateRecord;
use clicktally_proto::event_time::WINDOW_MS;

use crate::clicks_sql::{IDENTITY, LOG_ORDER, ShardSession, copies_sql, strayed_sql, unsigned_sql};
use crate::result_rows::{numbers, texts};

/// The condition for the records of the evidence. `None`: it is about no click.
fn condition_of(evidence: Evidence<'_>) -> Option<String> {
    let valid_click = |condition: &str| format!("copy = 1 AND is_valid AND ({condition})");
    Some(match evidence {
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

/// Some records, as what follows `FROM` and what follows `WHERE`.
pub(crate) type Selection = (String, String);

impl ShardSession {
    pub(crate) async fn named_clicks(
        &self,
        selection: Selection,
        limit: usize,
    ) -> Result<Vec<EvidentClick>, BillingError> {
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
    pub(crate) fn selection(&self, further: FurtherEvidence<'_>) -> Result<Option<Selection>, BillingError> {
        let FurtherEvidence { evidence, earlier, allowed_lateness_ms } = further;
        let Some(own) = condition_of(evidence) else { return Ok(None) };
        // No earlier evidence is about an invalid click.
        let earlier = if matches!(evidence, Evidence::MadeInvalid) { &[] } else { earlier };
        let clicks = self.with_columns(earlier.iter().chain([&evidence]), allowed_lateness_ms)?;
        let taken = earlier.iter().filter_map(|earlier| condition_of(*earlier));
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
        self.collect(&sql).await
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
