//! The answer about attribution, from the sums that PostgreSQL gives. Pure.

use clicktally_attribution::CONVERSION_MICROS;
use clicktally_database::Day;
use clicktally_database::reports::read::attribution::{
    AttributionPage, AttributionQuestion, ConversionSums, CreditSums,
};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::money::Currency;
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use utoipa::ToSchema;

use crate::queries::finality::Source;
use crate::text_forms::exact_number::ExactNumber;
use crate::text_forms::money_body::MoneyBody;

#[derive(Debug, Serialize, ToSchema)]
pub struct AttributionReport {
    pub advertiser_id: String,
    pub from: String,
    pub to: String,
    /// The name of the model, or `all`.
    pub model: &'static str,
    /// The values for the filter `goal` in this range, whatever the filter: at most 100, the most conversions first.
    pub goals: Vec<String>,
    /// In a stable order. Those of one model sum to `attributed`.
    pub rows: Vec<AttributionRow>,
    /// The `cursor` of the next page; null on the last one.
    pub next_cursor: Option<String>,
    /// The same as `next_cursor`.
    pub next: Option<String>,
    pub total: ConversionTotal,
    pub attributed: ConversionTotal,
    /// The conversions that have no valid click in the window.
    pub unattributed: ConversionTotal,
    /// The share of the conversions that have one, from 0 to 1. Null without conversions.
    pub matched_share: Option<f64>,
    /// The window that these figures were computed with. Null without conversions.
    pub window_days: Option<i32>,
    /// `open`: the range is not over, or goes beyond `watermark`. `corrected`: a day was restated. Otherwise `fired`. Never `final`,
    /// because conversions may come late.
    pub state: &'static str,
    /// Grows whenever a day of the range is computed or restated.
    pub revision: i64,
    /// Conversions, clicks and cost are included up to this time. Null before the first run.
    pub watermark: Option<String>,
    pub source: Source,
}

#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct ConversionTotal {
    pub conversions: i64,
    /// One amount for each currency.
    pub value: Vec<MoneyBody>,
}

#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct AttributionRow {
    pub model: String,
    pub campaign_id: String,
    pub campaign_name: Option<String>,
    /// Null unless `dimensions` has `ad`.
    pub ad_id: Option<String>,
    /// A model may give a fraction of a conversion.
    pub conversions: f64,
    /// The same in millionths, which sum exactly.
    pub conversions_micros: ExactNumber,
    /// One amount for each currency.
    pub value: Vec<MoneyBody>,
    /// The valid clicks of these days.
    pub clicks: i64,
    /// What they are billed; on a day that is not billed yet, their price. Null if the campaign has changed its owner,
    /// and while a day that is not final has late or imported clicks, which the reports lack until then.
    pub cost: Option<MoneyBody>,
    /// Null without conversions.
    pub cost_per_conversion: Option<MoneyBody>,
    /// The value in the currency of the cost, divided by the cost. Null without cost, and if all value is in other
    /// currencies.
    pub return_on_spend: Option<f64>,
}

/// `None` for an empty currency.
fn money(micros: i64, currency: &str) -> Option<MoneyBody> {
    Some(MoneyBody { amount_micros: micros.into(), currency: Currency::try_from(currency.to_owned()).ok()? })
}

/// To six decimals.
fn ratio(part: i64, whole: i64) -> Option<f64> {
    (whole > 0).then(|| (part as f64 / whole as f64 * 1e6).round() / 1e6)
}

/// Rounds half up. `None` without conversions, or if it does not fit.
fn per_conversion(cost_micros: i64, conversions_micros: i64) -> Option<i64> {
    let (cost, conversions) = (i128::from(cost_micros) * i128::from(CONVERSION_MICROS), i128::from(conversions_micros));
    (cost + conversions / 2).checked_div(conversions)?.try_into().ok()
}

impl From<CreditSums> for AttributionRow {
    fn from(sums: CreditSums) -> AttributionRow {
        let currency = sums.currency.unwrap_or_default();
        let values = || sums.value_currencies.iter().zip(sums.values_micros.iter().copied());
        let own_value = values().find(|(other, _)| **other == currency).map(|(_, micros)| micros);
        let own_value = own_value.or(sums.values_micros.is_empty().then_some(0));
        AttributionRow {
            conversions: sums.conversions_micros as f64 / CONVERSION_MICROS as f64,
            conversions_micros: sums.conversions_micros.into(),
            value: values().filter_map(|(currency, micros)| money(micros, currency)).collect(),
            clicks: sums.clicks,
            cost: money(sums.cost_micros, &currency).filter(|_| sums.is_cost_known),
            cost_per_conversion: per_conversion(sums.cost_micros, sums.conversions_micros)
                .filter(|_| sums.is_cost_known)
                .and_then(|micros| money(micros, &currency)),
            return_on_spend: own_value
                .filter(|_| sums.is_cost_known)
                .and_then(|micros| ratio(micros, sums.cost_micros)),
            model: sums.model,
            campaign_id: sums.campaign,
            campaign_name: sums.campaign_name,
            ad_id: sums.ad,
        }
    }
}

impl ConversionTotal {
    /// `part`: the conversions and the value to take from the sums of a currency.
    fn of(totals: &[ConversionSums], part: fn(&ConversionSums) -> (i64, i64)) -> ConversionTotal {
        let with_value = totals.iter().filter(|sums| part(sums).1 > 0);
        ConversionTotal {
            conversions: totals.iter().map(|sums| part(sums).0).sum(),
            value: with_value.filter_map(|sums| money(part(sums).1, &sums.currency)).collect(),
        }
    }
}

impl AttributionReport {
    pub(super) fn of(
        advertiser_id: String,
        question: &AttributionQuestion,
        AttributionPage { rows, totals, goals, progress }: AttributionPage,
        next: Option<String>,
        now_ms: UnixMillis,
    ) -> AttributionReport {
        let total = ConversionTotal::of(&totals, |sums| (sums.conversions, sums.value_micros));
        let attributed = ConversionTotal::of(&totals, |sums| {
            (sums.conversions - sums.unattributed_conversions, sums.value_micros - sums.unattributed_value_micros)
        });
        let before = progress.attributed_before.map(Day::from);
        // A run by hand may have attributed today so far.
        let is_reached = before >= Some(question.days.end) && question.days.end.start_ms() <= now_ms;
        AttributionReport {
            advertiser_id,
            from: format_time(question.days.start.start_ms()),
            to: format_time(question.days.end.start_ms()),
            model: if let [model] = question.models[..] { model } else { "all" },
            goals,
            rows: rows.into_iter().map(AttributionRow::from).collect(),
            next_cursor: next.clone(),
            next,
            matched_share: ratio(attributed.conversions, total.conversions),
            total,
            attributed,
            unattributed: ConversionTotal::of(&totals, |sums| {
                (sums.unattributed_conversions, sums.unattributed_value_micros)
            }),
            window_days: totals.iter().map(|sums| sums.window_days).max(),
            state: match (is_reached, progress.is_restated) {
                (false, _) => "open",
                (true, false) => "fired",
                (true, true) => "corrected",
            },
            revision: progress.revision,
            watermark: before.map(|day| format_time(day.start_ms())),
            source: Source::Batch,
        }
    }
}
