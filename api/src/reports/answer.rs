//! What a report answers.

use clicktally_database::reports::{Breakdown, ReportCounts, ReportKey};
use clicktally_proto::counts::window_count::WindowState;
use clicktally_proto::money::{Currency, Money};
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use utoipa::ToSchema;

use crate::queries::finality::{Finality, Source};
use crate::text_forms::money_body::MoneyBody;

#[derive(Debug, Serialize, ToSchema)]
pub struct Report {
    /// Inclusive.
    pub from: String,
    /// Exclusive.
    pub to: String,
    /// `minute`, `hour` or `day`.
    pub granularity: &'static str,
    /// Where hours and days begin and end.
    pub time_zone: &'static str,
    pub dimensions: Vec<&'static str>,
    /// Which clicks the answer covers, such as `country:US,device_type:mobile`. Null: all of the subject.
    pub filter: Option<String>,
    /// In order of their time, then of their dimensions. A time without clicks has no row.
    pub rows: Vec<ReportRow>,
    /// Send it as `cursor`, with the same other parameters, to get the rows that follow. Null: these are the last.
    pub next: Option<String>,
    #[serde(flatten)]
    pub finality: Finality,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct ReportRow {
    /// When the period begins. The first one begins at `from`, even if that is no full hour or day.
    pub start: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub campaign: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ad: Option<String>,
    /// For `device_type`, `country`, `region` and `ad_format`: `none` for clicks that do not name it, `other` for
    /// values that are not counted apart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub country: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ad_format: Option<String>,
    /// Valid clicks, each once.
    pub clicks: u64,
    pub invalid_clicks: u64,
    /// General invalid traffic (GIVT), identified by rules and lists.
    pub general_invalid_clicks: u64,
    /// Sophisticated invalid traffic (SIVT), identified by analysis. Only the batch reports it.
    pub sophisticated_invalid_clicks: u64,
    /// Gross clicks (Media Rating Council): all clicks, deduplicated. Invoices also include the duplicates.
    pub gross_clicks: u64,
    /// Without general invalid traffic.
    pub net_clicks: u64,
    /// Without any invalid traffic: the same as `clicks`.
    pub total_net_clicks: u64,
    /// Distinct `user_id`s of the valid clicks, with a standard error of 1.6 %. Null if a part was counted by a version
    /// that kept no users.
    pub unique_users: Option<u64>,
    /// By the campaigns' terms, as budgets count it. Null if the campaigns have no terms or differ in currency.
    pub spend: Option<MoneyBody>,
    /// Over the clicks whose `cost_per_click` is above zero, as in `aggregated_count`. Null if there are none, or if
    /// the currency is not known.
    pub average_cost_per_click: Option<MoneyBody>,
    /// The state of the least final minute of the period.
    pub state: &'static str,
    /// The highest revision of the row's parts. It grows as the `revision` of the whole answer does.
    pub revision: u64,
    pub source: Source,
}

/// What a row needs to know besides its counts.
pub struct RowContext {
    pub breakdown: Breakdown,
    pub state: WindowState,
    pub source: Source,
    /// What the clicks of the row were paid in.
    pub currency: Option<Currency>,
    /// As their users write them.
    pub campaign: String,
    pub ad: String,
}

impl ReportRow {
    pub fn of(key: ReportKey, counts: &ReportCounts, context: RowContext) -> ReportRow {
        let RowContext { breakdown, state, source, currency, campaign, ad } = context;
        let money = |amount_micros| currency.map(|currency| MoneyBody::from(Money { amount_micros, currency }));
        let [device_type, country, region, ad_format] = key.dimensions;
        let value = |place: usize, text: String| breakdown.by_dimension[place].then(|| shown_value(text));
        ReportRow {
            start: format_time(key.begins.start_ms()),
            campaign: breakdown.by_campaign.then_some(campaign),
            ad: breakdown.by_ad.then_some(ad),
            device_type: value(0, device_type),
            country: value(1, country),
            region: value(2, region),
            ad_format: value(3, ad_format),
            clicks: counts.clicks,
            invalid_clicks: counts.invalid_clicks,
            general_invalid_clicks: counts.invalid_clicks.saturating_sub(counts.sophisticated_clicks),
            sophisticated_invalid_clicks: counts.sophisticated_clicks,
            gross_clicks: counts.clicks.saturating_add(counts.invalid_clicks),
            net_clicks: counts.clicks.saturating_add(counts.sophisticated_clicks),
            total_net_clicks: counts.clicks,
            unique_users: counts.users.estimate(),
            spend: money(counts.spend_micros),
            average_cost_per_click: counts.costs.average_micros().and_then(money),
            state: state.as_str(),
            revision: counts.revision,
            source,
        }
    }
}

/// The value of a dimension as answers show it.
pub(super) fn shown_value(stored: String) -> String {
    if stored.is_empty() { "none".to_owned() } else { stored }
}
