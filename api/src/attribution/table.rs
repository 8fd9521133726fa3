//! The answer about attribution as CSV or Parquet. Pure.
//!
//! A line has one currency, so a value in a further currency has a line of its own. Unattributed conversions have lines
//! without a campaign. So the lines of a model sum to all conversions and all value.

use std::io;

use clicktally_attribution::CONVERSION_MICROS;
use clicktally_database::reports::read::attribution::AttributionQuestion;
use clicktally_forms::typed_table::Cells::{self, Fraction, Text, Whole};
use clicktally_forms::typed_table::{to_csv, to_parquet};
use clicktally_proto::money::Currency;

use super::answer::{AttributionReport, AttributionRow, ConversionTotal};
use crate::reports::table_forms::TableForm;

const COLUMNS: [(&str, Cells<AttributionRow>); 12] = [
    ("model", Text(|line| Some(line.model.clone()))),
    ("campaign_id", Text(|line| Some(line.campaign_id.clone()).filter(|id| !id.is_empty()))),
    ("campaign_name", Text(|line| line.campaign_name.clone())),
    ("ad_id", Text(|line| line.ad_id.clone())),
    ("conversions", Fraction(|line| Some(line.conversions))),
    ("conversions_micros", Whole(|line| line.conversions_micros.to_i64())),
    ("currency", Text(|line| currency_of(line).map(|currency| currency.to_string()))),
    ("value_micros", Whole(|line| line.value.first().map_or(Some(0), |value| value.amount_micros.to_i64()))),
    ("clicks", Whole(|line| Some(line.clicks))),
    ("cost_micros", Whole(|line| line.cost?.amount_micros.to_i64())),
    ("cost_per_conversion_micros", Whole(|line| line.cost_per_conversion?.amount_micros.to_i64())),
    ("return_on_spend", Fraction(|line| line.return_on_spend)),
];

fn currency_of(row: &AttributionRow) -> Option<Currency> {
    row.cost.or(row.value.first().copied()).map(|money| money.currency)
}

fn unattributed_row(model: &str, total: &ConversionTotal) -> AttributionRow {
    AttributionRow {
        model: model.to_owned(),
        campaign_id: String::new(),
        campaign_name: Some("(unattributed)".to_owned()),
        ad_id: None,
        conversions: total.conversions as f64,
        conversions_micros: total.conversions.saturating_mul(CONVERSION_MICROS).into(),
        value: total.value.clone(),
        clicks: 0,
        cost: None,
        cost_per_conversion: None,
        return_on_spend: None,
    }
}

fn lines_of(row: AttributionRow) -> Vec<AttributionRow> {
    let currency = currency_of(&row);
    let (own, others): (Vec<_>, Vec<_>) = row.value.iter().copied().partition(|value| Some(value.currency) == currency);
    let further = others.into_iter().map(|value| AttributionRow {
        campaign_id: row.campaign_id.clone(),
        campaign_name: row.campaign_name.clone(),
        ad_id: row.ad_id.clone(),
        ..unattributed_row(&row.model, &ConversionTotal { conversions: 0, value: vec![value] })
    });
    std::iter::once(AttributionRow { value: own, ..row.clone() }).chain(further).collect()
}

/// # Errors
/// Only if memory is short.
pub(super) fn write(form: TableForm, question: &AttributionQuestion, report: AttributionReport) -> io::Result<Vec<u8>> {
    let has_unattributed = report.next.is_none() && report.unattributed.conversions > 0;
    let unattributed = question.models.iter().filter(|_| has_unattributed);
    let unattributed = unattributed.map(|model| unattributed_row(model, &report.unattributed));
    let lines: Vec<AttributionRow> = report.rows.into_iter().chain(unattributed).flat_map(lines_of).collect();
    let columns: Vec<_> = COLUMNS.into_iter().filter(|column| question.by_ad || column.0 != "ad_id").collect();
    match form {
        TableForm::Csv => to_csv(&columns, &lines),
        TableForm::Parquet => to_parquet(&columns, &lines),
    }
}

#[cfg(test)]
mod tests {
    use clicktally_database::reports::read::attribution::{AttributionPage, ConversionSums, CreditSums};

    use super::*;

    #[test]
    fn a_table_sums_to_all_conversions_and_never_mixes_currencies() {
        let row = |campaign: &str, conversions_micros: i64, values: &[(&str, i64)]| CreditSums {
            model: "linear".to_owned(),
            campaign: campaign.to_owned(),
            currency: Some("EUR".to_owned()),
            conversions_micros,
            value_currencies: values.iter().map(|value| value.0.to_owned()).collect(),
            values_micros: values.iter().map(|value| value.1).collect(),
            clicks: 4,
            cost_micros: 10,
            is_cost_known: true,
            ..CreditSums::default()
        };
        let rows =
            vec![row("=a", 1_500_000, &[("CHF", 7), ("EUR", 25)]), row("b", 500_000, &[("CHF", 3)]), row("c", 0, &[])];
        let totals = vec![ConversionSums {
            currency: "CHF".to_owned(),
            conversions: 3,
            value_micros: 19,
            unattributed_conversions: 1,
            unattributed_value_micros: 9,
            window_days: 30,
        }];
        let days = "2026-12-01".parse().unwrap().."2026-12-02".parse().unwrap();
        let models = vec!["linear"];
        let question = AttributionQuestion {
            advertiser_id: 7,
            days,
            goal: String::new(),
            models,
            by_ad: false,
            after: vec![],
            rows_max: 9,
        };
        let page = AttributionPage { rows, totals, ..AttributionPage::default() };
        let report = AttributionReport::of("7".to_owned(), &question, page, None, 0);
        assert_eq!((report.matched_share, report.state), (Some(0.666_667), "open"));
        let table = String::from_utf8(write(TableForm::Csv, &question, report).unwrap()).unwrap();
        let expected = [
            "linear,'=a,,1.5,1500000,EUR,25,4,10,7,2.5",
            "linear,'=a,,0,0,CHF,7,0,,,",
            "linear,b,,0.5,500000,EUR,0,4,10,20,",
            "linear,b,,0,0,CHF,3,0,,,",
            "linear,c,,0,0,EUR,0,4,10,,0",
            "linear,,(unattributed),1,1000000,CHF,9,0,,,",
        ];
        assert_eq!(table.lines().skip(1).collect::<Vec<_>>(), expected);
    }
}
