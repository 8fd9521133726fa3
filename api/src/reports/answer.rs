//! What a report answers.

use chrono::SecondsFormat;
use chrono_tz::Tz;
use clicktally_database::reports::{Breakdown, ReportCounts, ReportKey};
use clicktally_proto::counts::window_count::WindowState;
use clicktally_proto::money::{Currency, Money};
use clicktally_proto::text::time::{format_time, to_utc};
use serde::Serialize;
use utoipa::ToSchema;

use super::matched_clicks::{CtrBasis, Matched};
use crate::queries::finality::{Finality, Source};
use crate::text_forms::money_body::MoneyBody;

#[derive(Debug, Serialize, ToSchema)]
pub struct Report {
    /// Inclusive.
    pub from: String,
    /// Exclusive.
    pub to: String,
    /// `minute`, `hour`, `day`, `week`, `month` or `total`.
    pub granularity: &'static str,
    /// Where periods begin and end.
    pub time_zone: &'static str,
    pub dimensions: Vec<&'static str>,
    /// Which clicks the answer covers, such as `country:US,device_type:mobile`. Null: all of the subject.
    pub filter: Option<String>,
    /// In order of their time, then of their dimensions, or as `sort` asks. A time without clicks and
    /// impressions has no row.
    pub rows: Vec<ReportRow>,
    /// What must have impressions for its clicks to count in `ctr`: `ad_hour`, or in a report with more than 50,000 of those
    /// `ad_day`, `campaign_day`, `day` or `row`. Absent if no row has a rate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ctr_basis: Option<CtrBasis>,
    /// Send it as `cursor`, with the same other parameters, to get the rows that follow. Null: these are the last.
    pub next_cursor: Option<String>,
    /// The same as `next_cursor`.
    pub next: Option<String>,
    /// The billed days (UTC) of the range on which late clicks are waiting to be billed, so that their figures may
    /// still grow. It covers the subject's campaigns, whatever the ad or the filter.
    pub late_click_days: Vec<String>,
    #[serde(flatten)]
    pub finality: Finality,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct ReportRow {
    /// When the period begins. The first one begins at `from`, even if that is no full period.
    pub start: String,
    /// The same moment in `time_zone`, such as `2026-10-24T00:00:00+02:00`.
    pub local_start: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub campaign: Option<String>,
    /// The current name of `campaign`, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub campaign_name: Option<String>,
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
    /// Invalid clicks as a share of gross clicks, from 0 to 1.
    pub invalid_share: f64,
    /// General invalid traffic (GIVT), identified by rules and lists.
    pub general_invalid_clicks: u64,
    /// Sophisticated invalid traffic (SIVT), identified by analysis. Until the batch has counted a day, it is the
    /// clicks that live verdicts have made invalid, whatever their class.
    pub sophisticated_invalid_clicks: u64,
    /// Gross clicks (Media Rating Council): all clicks, deduplicated. Invoices also include the duplicates.
    pub gross_clicks: u64,
    /// Without general invalid traffic.
    pub net_clicks: u64,
    /// Without any invalid traffic: the same as `clicks`.
    pub total_net_clicks: u64,
    /// Distinct `user_id`s of the valid clicks, with a standard error of 1.6 %, and never more than `clicks`. Null
    /// if a part was counted by a version that kept no users.
    pub unique_users: Option<u64>,
    /// By the campaigns' terms, as budgets count it, and not capped by them. Null if the campaigns have no terms or
    /// differ in currency, and so is every other amount.
    pub spend: Option<MoneyBody>,
    /// What the row's billed days charge, before tax and after corrections. Over whole UTC days it sums to the invoices
    /// less credits. Null until one of its days is billed.
    pub billed: Option<MoneyBody>,
    /// The price of valid clicks beyond a budget, which are not charged. It covers the same days as `billed`.
    pub given_away: Option<MoneyBody>,
    /// Whether all valid clicks of the row lie on billed days.
    pub billed_in_full: bool,
    /// `spend` divided by `clicks`, rounded down. Null without valid clicks.
    pub average_price: Option<MoneyBody>,
    /// The average of the `cost_per_click` that senders wrote into their clicks, where it is above zero. It is never
    /// billed: see `average_price`. Null if no click has one.
    pub average_cost_per_click: Option<MoneyBody>,
    /// As ad servers have reported them; `state` does not cover them. Null if none were reported, for a period that is
    /// shorter than a day and no whole hours of UTC, and with a filter or a dimension other than campaign and ad.
    pub impressions: Option<u64>,
    /// The clicks of the ads and hours that have impressions, divided by `impressions`: from 0 to 1. Null without impressions,
    /// if it would exceed 1, and if the row has a daily count but only a part of that day.
    pub ctr: Option<f64>,
    /// The share of `clicks` that `ctr` counts, from 0 to 1. It is 1 without clicks, and null if `ctr` is, or if
    /// `ctr_basis` does not tell ads apart.
    pub ctr_coverage: Option<f64>,
    /// The state of the least final minute of the period.
    pub state: &'static str,
    /// The highest revision of the row's parts. It grows as the `revision` of the whole answer does.
    pub revision: u64,
    pub source: Source,
}

/// What a row needs to know besides its counts.
pub struct RowContext {
    pub breakdown: Breakdown,
    pub zone: Tz,
    pub state: WindowState,
    pub source: Source,
    /// What the clicks of the row were paid in.
    pub currency: Option<Currency>,
    /// As their users write them.
    pub campaign: String,
    pub ad: String,
    pub campaign_name: Option<String>,
    /// The clicks of the ads and hours that have impressions. `None`: the row has no rate.
    pub matched_clicks: Option<Matched>,
}

impl ReportRow {
    pub fn of(key: ReportKey, counts: &ReportCounts, context: RowContext) -> ReportRow {
        let RowContext { breakdown, zone, state, source, currency, campaign, ad, campaign_name, matched_clicks } =
            context;
        let local_start = to_utc(key.begins.start_ms()).unwrap_or_default().with_timezone(&zone);
        let gross_clicks = counts.clicks.saturating_add(counts.invalid_clicks);
        let price_micros = i64::try_from(counts.clicks).ok().and_then(|clicks| counts.spend_micros.checked_div(clicks));
        let money = |amount_micros| currency.map(|currency| MoneyBody::from(Money { amount_micros, currency }));
        let rate =
            matched_clicks.zip(counts.impressions).filter(|(matched, impressions)| matched.clicks <= *impressions);
        let [device_type, country, region, ad_format] = key.dimensions;
        let value = |place: usize, text: String| breakdown.by_dimension[place].then(|| shown_value(text));
        ReportRow {
            start: format_time(key.begins.start_ms()),
            local_start: local_start.to_rfc3339_opts(SecondsFormat::Secs, true),
            campaign: breakdown.by_campaign.then_some(campaign),
            campaign_name,
            ad: breakdown.by_ad.then_some(ad),
            device_type: value(0, device_type),
            country: value(1, country),
            region: value(2, region),
            ad_format: value(3, ad_format),
            clicks: counts.clicks,
            invalid_clicks: counts.invalid_clicks,
            invalid_share: counts.invalid_clicks as f64 / gross_clicks.max(1) as f64,
            general_invalid_clicks: counts.invalid_clicks.saturating_sub(counts.sophisticated_clicks),
            sophisticated_invalid_clicks: counts.sophisticated_clicks,
            gross_clicks,
            net_clicks: counts.clicks.saturating_add(counts.sophisticated_clicks),
            total_net_clicks: counts.clicks,
            unique_users: counts.shown_users(),
            spend: money(counts.spend_micros),
            billed: counts.billed.and_then(|billed| money(billed.billed_micros)),
            given_away: counts.billed.and_then(|billed| money(billed.given_away_micros)),
            billed_in_full: counts.billed.map_or(!counts.has_clicks(), |billed| billed.clicks == counts.clicks),
            average_price: price_micros.and_then(money),
            average_cost_per_click: counts.costs.average_micros().and_then(money),
            impressions: counts.impressions,
            ctr: rate.map(|(matched, impressions)| matched.clicks as f64 / impressions as f64),
            ctr_coverage: rate.filter(|(matched, _)| matched.is_by_ad).map(|(matched, _)| match counts.clicks {
                0 => 1.0,
                all => matched.clicks as f64 / all as f64,
            }),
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
