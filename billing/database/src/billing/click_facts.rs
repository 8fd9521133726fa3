//! What reports and billing hold about one click.

use crate::binary_copy::Fields;
use crate::reports::ReportStore;
use crate::reports::files::{CountsRow, Kind, Selection, cold_days};
use clicktally_proto::click::record::Click;
use clicktally_proto::event_time::Minute;
use futures::TryStreamExt;
use sqlx::Row;

use crate::column::{from_bigint, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClickFacts {
    /// The offset of the first copy that the stream found late.
    pub late_offset: Option<u64>,
    /// The least final state of the ad's rows in the click's minute. `None`: there is no row.
    pub window_state: Option<String>,
    /// Reports no longer keep that minute.
    pub is_expired: bool,
    /// The final runs of the click's day, in order.
    pub final_revisions: Vec<i32>,
    pub has_draft: bool,
    /// The newest run gave away clicks of the campaign, or of the campaign that it is assigned to.
    pub is_capped: bool,
}

/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn click_facts(reports: &ReportStore, click: &Click, day: Day) -> Result<ClickFacts, DatabaseError> {
    let mut t = reports.pool().begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await?;
    let row = sqlx::query(
        "SELECT (SELECT log_offset FROM reports.late_click WHERE click_id = $1 AND campaign_id = $2),
            (SELECT state FROM reports.ad_minute WHERE minute = $4 AND ad_id = $3 AND campaign_id = $2
             ORDER BY state = 'final', state LIMIT 1),
            EXISTS (SELECT 1 FROM reports.kept WHERE since > $4),
            ARRAY (SELECT revision FROM billing.batch_run WHERE day = $5 AND state = 'final' ORDER BY revision),
            EXISTS (SELECT 1 FROM billing.batch_run WHERE day = $5 AND state = 'draft'),
            EXISTS (SELECT 1 FROM billing.batch_campaign_day
                    WHERE day = $5 AND unbilled_cause IN ('budget_cap', 'stopped') AND campaign_id = ANY ($2 || ARRAY (
                        SELECT assigned_to FROM billing.decided_day WHERE campaign_id = $2 AND day = $5)))",
    )
    .bind(click.click_id.cast_signed())
    .bind(click.campaign_id.cast_signed())
    .bind(click.ad_id.cast_signed())
    .bind(to_timestamp(Minute::of(click.event_time_ms).start_ms())?)
    .bind(day.date())
    .fetch_one(&mut *t)
    .await?;
    let late_offset: Option<i64> = row.try_get(0)?;
    let mut facts = ClickFacts {
        late_offset: late_offset.map(|offset| from_bigint(offset, "log offset")).transpose()?,
        window_state: row.try_get(1)?,
        is_expired: row.try_get(2)?,
        final_revisions: row.try_get(3)?,
        has_draft: row.try_get(4)?,
        is_capped: row.try_get(5)?,
    };
    let minute = Minute::of(click.event_time_ms);
    let minutes = [minute..Minute(minute.0 + 1)];
    let cold = if facts.is_expired { Vec::new() } else { cold_days(&mut t, &minutes[0]).await? };
    let window =
        Selection::of(&mut t, reports, &cold, &minutes, (Some(&[click.campaign_id]), Some(click.ad_id))).await?;
    let rows: Vec<u8> = window.read(&mut t, reports, Kind::Minute).await?.try_concat().await?;
    let states = Fields::of_tuples(&rows).map(|fields| Ok(CountsRow::of(fields, Kind::Minute)?.state));
    let states = states.collect::<Result<Vec<&str>, DatabaseError>>()?;
    if let Some(least) = states.into_iter().min_by_key(|state| (*state == "final", *state)) {
        facts.window_state = Some(least.to_owned());
    }
    let late: Vec<u8> = window.read(&mut t, reports, Kind::LateClick).await?.try_concat().await?;
    let mut late = Fields::of_tuples(&late).map(|mut fields| [(); 5].map(|()| fields.bigint().cast_unsigned()));
    facts.late_offset =
        late.find_map(|[.., id, offset]| (id == click.click_id).then_some(offset)).or(facts.late_offset);
    Ok(facts)
}

/// The number of the invoice that covers a daily document. `None` if the document is on no invoice, or only on a void
/// one.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn number_of_document(database: &Database, invoice_id: &str) -> Result<Option<String>, DatabaseError> {
    let sql = "SELECT number FROM billing.billed_document WHERE invoice_id = $1";
    Ok(sqlx::query_scalar(sql).bind(invoice_id).fetch_optional(database.pool()).await?)
}
