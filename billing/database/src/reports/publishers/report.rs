//! The figures by publisher of some days, from one state of the database.

use std::collections::BTreeMap;
use std::ops::Range;

use chrono::NaiveDate;
use clicktally_proto::identity::ids::CampaignId;
use futures::TryStreamExt;
use sqlx::PgConnection;

use super::ranking::{ALL_CAMPAIGNS, Figures, Ranking};
use crate::binary_copy::Fields;
use crate::day::Day;
use crate::day_files::Wanted;
use crate::error::DatabaseError;
use crate::reports::ReportStore;
use crate::reports::files::{Kind, Selection};
use crate::reports::kept::kept_in;

/// Maximum number of publishers for each currency. A ranking may briefly hold twice as many, which takes about 150 MB.
const NAMES_MAX: usize = 500_000;

/// Each day that has clicks or a bill, and whether its files show its newest final run. A past day that has only impressions
/// waits for no run, unless the stream has counted clicks that the archive still lacks.
const DAYS: &str = "WITH clicked AS (
        SELECT day, filed.revision >= max(run.revision) IS TRUE
        FROM (SELECT day, revision FROM billing.finalisation UNION ALL SELECT day, NULL FROM billing.archived_day) run
        LEFT JOIN reports.publisher_day filed USING (day)
        WHERE day >= $1::date AND day < $2::date GROUP BY day, filed.revision)
    TABLE clicked UNION
    SELECT day, NOT EXISTS (SELECT FROM reports.campaign_hour counted WHERE counted.begins >= day::timestamp AT TIME ZONE 'UTC'
        AND counted.begins < (day + 1)::timestamp AT TIME ZONE 'UTC' AND clicks + invalid_clicks > 0)
    FROM reports.impression_sum, LATERAL (SELECT (begins AT TIME ZONE 'UTC')::date AS day) utc
    WHERE level = 'all_hour' AND begins >= $1::timestamp AT TIME ZONE 'UTC' AND impressions > 0
        AND begins < least($2::timestamp AT TIME ZONE 'UTC', date_trunc('day', now(), 'UTC'))
        AND day NOT IN (SELECT day FROM clicked)
    ORDER BY day";

const IMPORTED: &str =
    "SELECT publisher, coalesce(currency::text, ''), least(sum(impressions), 9223372036854775807)::bigint
    FROM (SELECT publisher, campaign_id, sum(impressions) AS impressions
        FROM unnest($1::date[]) day JOIN reports.imported_impression
            ON begins >= day::timestamp AT TIME ZONE 'UTC' AND begins < (day + 1)::timestamp AT TIME ZONE 'UTC'
        WHERE $2::bigint[] IS NULL OR campaign_id = ANY ($2) GROUP BY 1, 2) sums
    LEFT JOIN LATERAL (SELECT currency FROM catalog.campaign_terms terms WHERE terms.campaign_id = sums.campaign_id
        ORDER BY revision DESC LIMIT 1) newest ON true
    GROUP BY 1, 2";

#[derive(Debug, Default)]
pub struct PublisherReport {
    /// The days that the figures cover.
    pub days: Vec<Day>,
    /// The other days with clicks. They are not billed yet, or their publishers are not filed yet.
    pub missing_days: Vec<Day>,
    /// The publishers of each currency. Campaigns without terms are under the empty currency.
    pub by_currency: BTreeMap<String, Ranking>,
    /// False if a file with impressions is lost, or if late impressions are not in files yet.
    pub has_all_impressions: bool,
}

impl PublisherReport {
    fn add(&mut self, currency: &str, publisher: &str, figures: Figures) {
        if let Some(ranking) = self.by_currency.get_mut(currency) {
            return ranking.add(publisher, figures, NAMES_MAX);
        }
        self.by_currency.entry(currency.to_owned()).or_default().add(publisher, figures, NAMES_MAX);
    }

    async fn add_files(
        &mut self,
        t: &mut PgConnection,
        reports: &ReportStore,
        selection: &Selection,
        kind: Kind,
    ) -> Result<(), DatabaseError> {
        let mut files = selection.read(t, reports, kind).await?;
        while let Some(tuples) = files.try_next().await? {
            for mut fields in Fields::of_tuples(&tuples) {
                let [_, _, _, publisher, currency] = [(); 5].map(|()| fields.bytes());
                let [clicks, invalid_clicks, billed_micros, impressions] = [(); 4].map(|()| fields.bigint());
                let [publisher, currency] = [publisher, currency].map(String::from_utf8_lossy);
                self.add(&currency, &publisher, Figures { billed_micros, clicks, impressions, invalid_clicks });
            }
        }
        Ok(())
    }
}

/// The figures by publisher for a range of days. `campaigns` must be sorted; `None` selects all campaigns.
///
/// # Errors
/// `Expired`; `Sql`; `NeedsArchive`; `Archive`; `DayFileLost`.
#[clicktally_proto::boxed]
pub async fn publisher_report(
    reports: &ReportStore,
    campaigns: Option<&[CampaignId]>,
    days: Range<Day>,
) -> Result<PublisherReport, DatabaseError> {
    let mut t =
        reports.pool().begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL jit = off").await?;
    kept_in(&mut t).await?.require_sums(days.start.minutes().start)?;
    let found: Vec<(NaiveDate, bool)> =
        sqlx::query_as(DAYS).bind(days.start.date()).bind(days.end.date()).fetch_all(&mut *t).await?;
    let mut report = PublisherReport::default();
    for (day, is_filed) in found {
        if is_filed { &mut report.days } else { &mut report.missing_days }.push(day.into());
    }
    let all_filed = sqlx::query_scalar("SELECT NOT EXISTS (SELECT FROM reports.unfiled_batch WHERE day = ANY ($1))");
    let dates = Vec::from_iter(report.days.iter().map(|day| day.date()));
    report.has_all_impressions = all_filed.bind(&dates).fetch_one(&mut *t).await?;
    let ids = Vec::from_iter(campaigns.unwrap_or(&[ALL_CAMPAIGNS]).iter().map(|id| id.cast_signed()));
    let wanted = Wanted { first_ids: Some(ids.as_slice().into()), ..Wanted::default() };
    let selection = Selection { days: report.days.clone(), wanted };
    report.add_files(&mut t, reports, &selection, Kind::PublisherClicks).await?;
    match report.add_files(&mut t, reports, &selection, Kind::PublisherImpressions).await {
        Err(error @ DatabaseError::DayFileLost { .. }) => {
            tracing::warn!(%error, "this report by publisher has no impressions");
            report.has_all_impressions = false;
        }
        added => added?,
    }
    let imported = sqlx::query_as::<_, (String, String, i64)>(IMPORTED).persistent(false);
    let imported = imported.bind(&dates).bind(campaigns.map(|_| &ids));
    let mut imported = imported.fetch(&mut *t);
    while let Some((publisher, currency, impressions)) = imported.try_next().await? {
        report.add(&currency, &publisher, Figures { impressions, ..Figures::default() });
    }
    drop(imported);
    t.commit().await?;
    Ok(report)
}
