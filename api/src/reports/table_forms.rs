//! A report as a table: CSV or Parquet. Pure.

use std::io;

use axum::http::{HeaderMap, header};
use clicktally_forms::typed_table::Cells::{self, Fraction, Text, Time, Whole};
use clicktally_forms::typed_table::{to_csv, to_parquet};
use clicktally_proto::text::time::parse_time;

use super::answer::{Report, ReportRow};
use super::breakdown::DIMENSIONS;
use crate::problem::Problem;
use crate::text_forms::query_parameters::Parameters;

const PARQUET: &str = "application/vnd.apache.parquet";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableForm {
    Csv,
    Parquet,
}

const COLUMNS: [(&str, Cells<ReportRow>); 30] = [
    ("start", Time(|row| parse_time(&row.start))),
    ("campaign", Text(|row| row.campaign.clone())),
    ("ad", Text(|row| row.ad.clone())),
    ("device_type", Text(|row| row.device_type.clone())),
    ("country", Text(|row| row.country.clone())),
    ("region", Text(|row| row.region.clone())),
    ("ad_format", Text(|row| row.ad_format.clone())),
    ("clicks", Whole(|row| row.clicks.try_into().ok())),
    ("invalid_clicks", Whole(|row| row.invalid_clicks.try_into().ok())),
    ("unique_users", Whole(|row| row.unique_users?.try_into().ok())),
    ("spend_micros", Whole(|row| row.spend?.amount_micros.to_i64())),
    ("average_cost_per_click_micros", Whole(|row| row.average_cost_per_click?.amount_micros.to_i64())),
    ("currency", Text(|row| Some(row.spend?.currency.to_string()))),
    ("state", Text(|row| Some(row.state.to_owned()))),
    ("revision", Whole(|row| row.revision.try_into().ok())),
    ("source", Text(|row| Some(row.source.as_str().to_owned()))),
    ("general_invalid_clicks", Whole(|row| row.general_invalid_clicks.try_into().ok())),
    ("sophisticated_invalid_clicks", Whole(|row| row.sophisticated_invalid_clicks.try_into().ok())),
    ("gross_clicks", Whole(|row| row.gross_clicks.try_into().ok())),
    ("net_clicks", Whole(|row| row.net_clicks.try_into().ok())),
    ("total_net_clicks", Whole(|row| row.total_net_clicks.try_into().ok())),
    // Programs read columns by position, so new ones go to the end.
    ("local_start", Text(|row| Some(row.local_start.clone()))),
    ("billed_micros", Whole(|row| row.billed?.amount_micros.to_i64())),
    ("given_away_micros", Whole(|row| row.given_away?.amount_micros.to_i64())),
    ("billed_in_full", Text(|row| Some(row.billed_in_full.to_string()))),
    ("average_price_micros", Whole(|row| row.average_price?.amount_micros.to_i64())),
    ("campaign_name", Text(|row| row.campaign_name.clone())),
    ("impressions", Whole(|row| row.impressions?.try_into().ok())),
    ("ctr", Fraction(|row| row.ctr)),
    ("ctr_coverage", Fraction(|row| row.ctr_coverage)),
];

impl TableForm {
    /// The form that the parameter `format` names, or else the `Accept` header. `None`: JSON.
    ///
    /// # Errors
    /// The format is not known.
    pub fn asked(parameters: &Parameters, headers: &HeaderMap) -> Result<Option<TableForm>, Problem> {
        let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
        match parameters.get("format").map(String::as_str) {
            Some("csv") => Ok(Some(TableForm::Csv)),
            Some("parquet") => Ok(Some(TableForm::Parquet)),
            Some("json") => Ok(None),
            Some(_) => Err(Problem::invalid("format must be json, csv or parquet")),
            None if accept.contains("text/csv") => Ok(Some(TableForm::Csv)),
            None => Ok(accept.contains(PARQUET).then_some(TableForm::Parquet)),
        }
    }

    /// The value of `Content-Disposition`.
    pub fn attachment(self) -> &'static str {
        match self {
            TableForm::Csv => "attachment; filename=\"report.csv\"",
            TableForm::Parquet => "attachment; filename=\"report.parquet\"",
        }
    }

    pub fn content_type(self) -> &'static str {
        match self {
            TableForm::Csv => "text/csv; charset=utf-8",
            TableForm::Parquet => PARQUET,
        }
    }

    /// `has_impressions`: the installation has some. Otherwise the table lacks their columns.
    ///
    /// # Errors
    /// Only if memory is short.
    pub fn write(self, report: &Report, has_impressions: bool) -> io::Result<Vec<u8>> {
        let is_wanted = |name: &'static str| match name {
            "impressions" | "ctr" | "ctr_coverage" => has_impressions,
            "campaign_name" => report.dimensions.contains(&"campaign"),
            _ => !DIMENSIONS.contains(&name) || report.dimensions.contains(&name),
        };
        self.of(&Vec::from_iter(COLUMNS.into_iter().filter(|column| is_wanted(column.0))), &report.rows)
    }

    pub(super) fn of<Row>(self, columns: &[(&str, Cells<Row>)], rows: &[Row]) -> io::Result<Vec<u8>> {
        match self {
            TableForm::Csv => to_csv(columns, rows),
            TableForm::Parquet => to_parquet(columns, rows),
        }
    }
}

#[cfg(test)]
mod tests {
    use clicktally_database::reports::{Billed, Breakdown, ReportCounts, ReportKey, Users};
    use clicktally_proto::counts::window_count::WindowState;

    use super::*;
    use crate::queries::finality::{Finality, Source, Statistics};
    use crate::reports::answer::RowContext;
    use crate::reports::matched_clicks::Matched;

    #[test]
    fn a_table_has_local_times_amounts_no_more_users_than_clicks_and_no_formulas() {
        let breakdown = Breakdown { by_ad: true, ..Breakdown::default() };
        let context = RowContext {
            breakdown,
            zone: chrono_tz::Asia::Tokyo,
            campaign_name: None,
            matched_clicks: Some(Matched { clicks: 3, is_by_ad: true }),
            state: WindowState::Final,
            source: Source::Batch,
            currency: "USD".to_owned().try_into().ok(),
            campaign: String::new(),
            ad: "=HYPERLINK(\"http://example.org\")".to_owned(),
        };
        let counts = ReportCounts {
            clicks: 3,
            invalid_clicks: 7,
            sophisticated_clicks: 2,
            spend_micros: 1_500_000,
            billed: Some(Billed { clicks: 2, billed_micros: 400_000, given_away_micros: 600_000 }),
            users: Users::Estimate(4),
            revision: 9,
            impressions: Some(120),
            ..ReportCounts::default()
        };
        let report = Report {
            from: String::new(),
            to: String::new(),
            granularity: "hour",
            time_zone: "UTC",
            dimensions: vec!["ad"],
            filter: None,
            rows: vec![ReportRow::of(ReportKey::default(), &counts, context)],
            next_cursor: None,
            next: None,
            ctr_basis: None,
            late_click_days: Vec::new(),
            finality: Finality {
                state: "final",
                revision: 9,
                watermark: String::new(),
                staleness_ms: None,
                final_at: String::new(),
                regions: Vec::new(),
                group_revisions: Default::default(),
                source: Source::Batch,
                statistics: Statistics::default(),
            },
        };
        let expected = "start,ad,clicks,invalid_clicks,unique_users,spend_micros,average_cost_per_click_micros,currency,state,revision,source,\
            general_invalid_clicks,sophisticated_invalid_clicks,gross_clicks,net_clicks,total_net_clicks,\
            local_start,billed_micros,given_away_micros,billed_in_full,average_price_micros\n\
            1970-01-01T00:00:00Z,\"'=HYPERLINK(\"\"http://example.org\"\")\",3,7,3,1500000,,USD,final,9,batch,5,2,10,5,3,\
            1970-01-01T09:00:00+09:00,400000,600000,false,500000\n";
        assert_eq!(String::from_utf8(TableForm::Csv.write(&report, false).unwrap()).unwrap(), expected);
        let appended = expected
            .replace("micros\n", "micros,impressions,ctr,ctr_coverage\n")
            .replace("500000\n", "500000,120,0.025,1\n");
        assert_eq!(String::from_utf8(TableForm::Csv.write(&report, true).unwrap()).unwrap(), appended);
    }
}
