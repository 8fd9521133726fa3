//! `billing.batch_cut`: which clicks a run gives away because a budget is spent. Proofs, `trace` and reports go by these
//! rows, so they all name the same clicks.

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::AdId;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use super::day_results::DayReplacement;
use crate::binary_copy::{CopyTarget, copy_rows};
use crate::column::{from_bigint, to_minute};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

const CUT: CopyTarget = CopyTarget {
    table: "billing.batch_cut (day, revision, campaign_id, terms_revision, price_micros, minute, last_minute, ad_id,
        billed_clicks, billed_micros)",
    columns: 10,
};

/// The valid clicks of one campaign, revision and price are given away from `minute` and `ad_id` on, to the end of
/// `last_minute`. A daily budget can make one cut for each local day.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    pub campaign_id: i64,
    pub terms_revision: i64,
    pub price_micros: Micros,
    pub minute: Minute,
    pub ad_id: AdId,
    /// So many clicks of that very minute and ad are still billed: the first to arrive.
    pub billed_clicks: u64,
    pub last_minute: Minute,
    /// What the day bills the campaign before its next terms or its next daily budget.
    pub billed_micros: Micros,
}

impl Cut {
    pub fn line(&self) -> (i64, i64, Micros) {
        (self.campaign_id, self.terms_revision, self.price_micros)
    }
}

impl DayReplacement {
    /// Records the cuts of the run, after the run itself.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn add_cuts(&mut self, cuts: &[Cut]) -> Result<(), DatabaseError> {
        let (day, revision) = (self.day, self.revision());
        copy_rows(&mut self.t, CUT, cuts, |fields, cut| {
            fields.date(day);
            fields.int4(revision);
            fields.bigints([cut.campaign_id, cut.terms_revision, cut.price_micros]);
            fields.timestamptz(cut.minute.start_ms())?;
            fields.timestamptz(cut.last_minute.start_ms())?;
            fields.counts([cut.ad_id, cut.billed_clicks])?;
            fields.int8(cut.billed_micros);
            Ok(())
        })
        .await
    }
}

type CutRow = (i64, i64, Micros, DateTime<Utc>, i64, i64, DateTime<Utc>, Micros);

/// The cuts of a run, by [`Cut::line`] and minute. `only` limits them to one campaign. A run by
/// [`super::ClickOrder::ByPrice`] has none: it bills the clicks of each price that arrived first.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn cuts_of_run(
    database: &Database,
    day: Day,
    revision: i32,
    only: Option<i64>,
) -> Result<Vec<Cut>, DatabaseError> {
    let rows = sqlx::query_as(
        "SELECT campaign_id, terms_revision, price_micros, minute, ad_id, billed_clicks, last_minute, billed_micros
         FROM billing.batch_cut WHERE day = $1 AND revision = $2 AND ($3::bigint IS NULL OR campaign_id = $3)
         ORDER BY 1, 2, 3, 4",
    );
    let rows: Vec<CutRow> = rows.bind(day.date()).bind(revision).bind(only).fetch_all(database.pool()).await?;
    let cut = |row: CutRow| {
        let (campaign_id, terms_revision, price_micros, minute, ad_id, billed_clicks, last_minute, billed_micros) = row;
        Ok(Cut {
            campaign_id,
            terms_revision,
            price_micros,
            minute: to_minute(minute)?,
            ad_id: from_bigint(ad_id, "ad id")?,
            billed_clicks: from_bigint(billed_clicks, "clicks")?,
            last_minute: to_minute(last_minute)?,
            billed_micros,
        })
    };
    rows.into_iter().map(cut).collect()
}
