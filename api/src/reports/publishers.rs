//! `GET /v1/reports/publishers`: what each publisher has brought in on billed days.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{AppendHeaders, IntoResponse, Response};
use clicktally_database::Day;
use clicktally_database::billing::peek_days_to_bill;
use clicktally_database::reports::publishers::{OTHER, PublisherReport, publisher_report};
use clicktally_forms::typed_table::Cells::{self, Text, Whole};
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::money::{Currency, Money};
use serde::Serialize;
use sha2::{Digest, Sha256};
use utoipa::ToSchema;

use super::get_report::{DEADLINE, HEADER_DAYS_MAX, campaigns_in, require_own};
use super::question::{ROWS_DEFAULT, ROWS_MAX, subject_of};
use super::table_forms::TableForm;
use crate::access::principal::Tenant;
use crate::problem::{Problem, ProblemKind};
use crate::queries::finality::only_complete;
use crate::queries::history_error::{configured, counts_unavailable, with_files, within};
use crate::request::page::{Limit, read_cursor};
use crate::request::query::QueryParameters;
use crate::request::range::{midnight_of, non_empty};
use crate::state::ApiState;
use crate::text_forms::money_body::MoneyBody;
use crate::text_forms::query_parameters::{Parameters, refuse_unknown};

const SUBJECTS: [&str; 4] = ["campaign_id", "campaign_ids", "advertiser_id", "all_campaigns"];
const OTHERS: [&str; 6] = ["from", "to", "complete", "limit", "cursor", "format"];
const DAYS_MAX: u64 = 366;
/// The rows of one currency that an advertiser sees before the rest.
const ADVERTISER_ROWS_MAX: usize = 100;

#[derive(Debug, Serialize, ToSchema)]
pub struct Publishers {
    /// The highest billed amount first, and `other` last.
    pub items: Vec<PublisherRow>,
    /// The days (UTC) that the figures cover: the billed ones, and past days that have impressions and no clicks.
    pub days: Vec<String>,
    /// The days of the range that have clicks, and are left out: they are not billed yet, or their publishers are still
    /// being counted.
    pub missing_days: Vec<String>,
    /// Those of `days` that have further clicks, verdicts or assignments which are not billed yet. Their figures will change.
    pub outdated_days: Vec<String>,
    /// Send it as `cursor`, with the same other parameters, to get the rows that follow. Null: these are the last.
    pub next_cursor: Option<String>,
    /// The same as `next_cursor`.
    pub next: Option<String>,
}

/// A publisher has one row for each currency of the campaigns that it has shown.
#[derive(Debug, Serialize, ToSchema)]
pub struct PublisherRow {
    /// In lower case. Null unless `kind` is `named`.
    pub publisher: Option<String>,
    /// `named`; `none` for what names no publisher; `other` for the sum of the publishers that are not listed.
    pub kind: &'static str,
    /// Valid clicks, each once.
    pub clicks: u64,
    pub invalid_clicks: u64,
    /// What the invoices charge for its clicks, before tax and after corrections. Clicks that were given away add
    /// nothing. Null for campaigns without terms.
    pub billed: Option<MoneyBody>,
    /// Null if none were reported.
    pub impressions: Option<u64>,
}

const COLUMNS: [(&str, Cells<PublisherRow>); 7] = [
    ("publisher", Text(|row| row.publisher.clone())),
    ("kind", Text(|row| Some(row.kind.to_owned()))),
    ("clicks", Whole(|row| row.clicks.try_into().ok())),
    ("invalid_clicks", Whole(|row| row.invalid_clicks.try_into().ok())),
    ("billed_micros", Whole(|row| row.billed?.amount_micros.to_i64())),
    ("currency", Text(|row| Some(row.billed?.currency.to_string()))),
    ("impressions", Whole(|row| row.impressions?.try_into().ok())),
];

/// Get a report by publisher
///
/// Returns clicks, invalid clicks, billed amounts and impressions by publisher, summed over the billed days of a range.
/// The amounts add up to the invoices' lines. An advertiser gets its 100 largest publishers, and the rest as one row.
/// With `all_campaigns` every publisher is exact, up to 100,000 a day and 500,000 in all; of a single campaign, its 1,000 largest of each
/// day. A table has all rows at once.
#[utoipa::path(
    get, path = "/v1/reports/publishers", tag = "publishers",
    params(
        ("campaign_id" = Option<String>, Query, description = "give this, campaign_ids, advertiser_id or all_campaigns"),
        ("campaign_ids" = Option<String>, Query, description = "up to 1,000 campaigns, joined by commas"),
        ("advertiser_id" = Option<String>, Query, description = "all its current campaigns"),
        ("all_campaigns" = Option<bool>, Query, description = "true: those of every advertiser; not for the role advertiser"),
        ("from" = String, Query, description = "a day in UTC, such as 2026-12-01; inclusive"),
        ("to" = String, Query, description = "exclusive, and at most 366 days later"),
        ("complete" = Option<String>, Query, description = "only: refuse instead of answering with missing_days"),
        ("limit" = Option<u32>, Query, description = "1 to 10,000 rows of JSON, default 1,000"),
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page"),
        ("format" = Option<String>, Query, description = "json, csv or parquet; overrides Accept"),
    ),
    responses(
        (status = 200, description = "A table names the first 100 of its missing_days, if it has any, in the header Missing-Days, and those of its outdated_days in Outdated-Days", content((Publishers = "application/json"), (String = "text/csv"), (String = "application/vnd.apache.parquet"))),
        (status = 404, description = "The campaign is not one of the advertiser's", body = Problem),
        (status = 409, description = "Days are missing, and only a complete answer was asked for; or the figures have changed since the previous page", body = Problem),
        (status = 410, description = "The range is older than the sums that are kept", body = Problem),
        (status = 503, description = "Too many reads are in flight, or PostgreSQL or the archive did not answer", body = Problem),
    )
)]
pub async fn list_publishers(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    headers: HeaderMap,
    QueryParameters(parameters): QueryParameters,
) -> Result<Response, Problem> {
    refuse_unknown(&parameters, &[&SUBJECTS[..], &OTHERS].concat())?;
    let form = TableForm::asked(&parameters, &headers)?;
    let days = days_of(&parameters)?;
    let limit = Limit { default: ROWS_DEFAULT, max: ROWS_MAX }.of(&parameters)? as usize;
    let cursor = read_cursor(&parameters, |cursor| {
        let (skipped, order) = cursor.split_once('-')?;
        Some((skipped.parse::<u32>().ok()? as usize, order.to_owned()))
    })?;
    let is_complete_only = only_complete(&parameters).map_err(Problem::invalid)?;
    if !SUBJECTS.iter().any(|name| parameters.contains_key(*name)) {
        return Err(Problem::invalid(format!("give one of {}", SUBJECTS.join(", "))));
    }
    let subject = subject_of(&parameters).map_err(Problem::invalid)?;
    require_own(&state, tenant, &subject)?;
    let campaigns = campaigns_in(&state, &subject)?;

    let database = configured(state.postgres.as_ref()).map_err(counts_unavailable)?;
    let (campaigns, days) = (campaigns.as_deref(), &days);
    let read = |reports| async move { within(DEADLINE, publisher_report(&reports, campaigns, days.clone())).await };
    let report = with_files(&state.heavy_reads, database, true, read).await?.map_err(counts_unavailable)?;
    let mut outdated = within(DEADLINE, peek_days_to_bill(database, days.end)).await.map_err(counts_unavailable)?;
    outdated.retain(|day| report.days.contains(day));
    let [days, missing_days, outdated_days] =
        [&report.days, &report.missing_days, &outdated].map(|days| Vec::from_iter(days.iter().map(Day::to_string)));
    let [missing, outdated] =
        [&missing_days, &outdated_days].map(|days| days[..days.len().min(HEADER_DAYS_MAX)].join(", "));
    if is_complete_only && !missing.is_empty() {
        let detail = format!("these days are not billed yet, or their publishers are still being counted: {missing}");
        return Err(Problem::new(ProblemKind::NotFinal, detail));
    }
    let rows = state.heavy_reads.run(move || rows_of(report, tenant)).await?;
    let Some(form) = form else {
        let order = order_of(&rows);
        let skipped = cursor.as_ref().map_or(0, |(skipped, _)| *skipped);
        if cursor.is_some_and(|(_, earlier)| earlier != order) {
            let detail = "the figures have changed since the previous page: begin again, or ask for CSV";
            return Err(Problem::new(ProblemKind::NotFinal, detail));
        }
        let next = (skipped + limit < rows.len()).then(|| format!("{}-{order}", skipped + limit));
        let items = rows.into_iter().skip(skipped).take(limit).collect();
        return Ok(Json(Publishers { items, days, missing_days, outdated_days, next_cursor: next.clone(), next })
            .into_response());
    };
    let table = state.heavy_reads.run(move || form.of(&COLUMNS, &rows)).await?;
    let table = table.map_err(|error| Problem::new(ProblemKind::NotReady, error.to_string()))?;
    let headers = [(header::CONTENT_TYPE, form.content_type()), (header::CONTENT_DISPOSITION, form.attachment())];
    let named_days =
        [("missing-days", missing), ("outdated-days", outdated)].into_iter().filter(|(_, days)| !days.is_empty());
    Ok((headers, AppendHeaders(named_days), table).into_response())
}

/// Pages with the same value repeat no publisher, leave none out, and add up to one bill.
fn order_of(rows: &[PublisherRow]) -> String {
    let mut hash = Sha256::new();
    for row in rows {
        hash.update(format!("{:?} {:?}\n", row.publisher, row.billed));
    }
    hash.finalize()[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}

fn days_of(parameters: &Parameters) -> Result<Range<Day>, Problem> {
    let span = non_empty(midnight_of(parameters, "from")?..midnight_of(parameters, "to")?)?;
    let days = Day::of(span.start).zip(Day::of(span.end)).filter(|_| span.end - span.start <= DAYS_MAX * DAY_MS);
    let too_long = || Problem::invalid(format!("to may be at most {DAYS_MAX} days after from"));
    days.map(|(from, to)| from..to).ok_or_else(too_long)
}

fn rows_of(report: PublisherReport, tenant: Tenant) -> Vec<PublisherRow> {
    let mut rows = Vec::new();
    for (currency, mut ranking) in report.by_currency {
        if tenant.0.is_some() {
            ranking.cut(ADVERTISER_ROWS_MAX);
        }
        let currency = Currency::try_from(currency).ok();
        rows.extend(ranking.rows().map(|(publisher, figures)| {
            let kind = match publisher {
                "" => "none",
                OTHER => "other",
                _ => "named",
            };
            let row = PublisherRow {
                publisher: (kind == "named").then(|| publisher.to_owned()),
                kind,
                clicks: figures.clicks.unsigned_abs(),
                invalid_clicks: figures.invalid_clicks.unsigned_abs(),
                billed: currency.map(|currency| Money { amount_micros: figures.billed_micros, currency }.into()),
                impressions: Some(figures.impressions.unsigned_abs())
                    .filter(|sum| *sum > 0 && report.has_all_impressions),
            };
            ((publisher == OTHER, Reverse(figures)), row)
        }));
    }
    rows.sort_by_key(|(rank, _)| *rank);
    rows.into_iter().map(|(_, row)| row).collect()
}

#[cfg(test)]
mod tests {
    use clicktally_database::reports::publishers::{Figures, Ranking};

    use super::*;

    #[test]
    fn an_advertiser_sees_the_largest_and_the_rest_and_finance_sees_all_as_text() {
        let rows = |tenant| {
            let mut ranking = Ranking::default();
            for number in 1..=150 {
                ranking.add(
                    &format!("=site{number}"),
                    Figures { billed_micros: number, clicks: 1, ..Figures::default() },
                    1_000,
                );
            }
            rows_of(PublisherReport { by_currency: [("EUR".to_owned(), ranking)].into(), ..Default::default() }, tenant)
        };
        let lines = |rows: &[PublisherRow]| String::from_utf8(TableForm::Csv.of(&COLUMNS, rows).unwrap()).unwrap();
        let (own, all) = (rows(Tenant(Some(7))), rows(Tenant(None)));
        assert_eq!((own.len(), all.len()), (101, 150));
        let end = "publisher,kind,clicks,invalid_clicks,billed_micros,currency,impressions\n\
            '=site51,named,1,0,51,EUR,\n,other,50,0,1275,EUR,\n";
        assert_eq!(lines(&own[99..]), end);
    }
}
