//! The advertisers and campaigns of `cast.toml`, and the days that have history. Pure.

use anyhow::Context;
use clicktally_billing::{Day, Period};
use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::text::time::format_time;
use serde::Deserialize;
use serde_json::{Value, json};

pub(super) const MINUTE_MS: u64 = 60_000;
/// How long after its end a day can be finalised and recalculated, with the default settings and some slack.
const DAY_RELEASED_MS: u64 = 30 * MINUTE_MS;
/// The page opens with the last 30 days, and compares them with the 30 before, in any time zone.
const HISTORY_DAYS_MIN: u64 = 61;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cast {
    pub(super) advertisers: Vec<Advertiser>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Advertiser {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) address: Value,
    pub(super) currency: String,
    time_zone: String,
    /// Only shifts the daily rhythm, so it ignores summer time.
    pub(super) utc_offset_minutes: i64,
    pub(super) credit_limit: u64,
    pub(super) has_paid: bool,
    pub(super) weekdays: [u64; 7],
    pub(super) places: Vec<(String, u64)>,
    pub(super) campaigns: Vec<Campaign>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Campaign {
    pub id: String,
    name: String,
    #[serde(default)]
    pub(super) life: Life,
    pub price_cents: u64,
    pub budget: u64,
    daily_budget: Option<u64>,
    pub(super) clicks_per_day: u64,
    /// Id, format and weight.
    pub(super) ads: Vec<(String, String, u64)>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Life {
    #[default]
    Running,
    /// Its flight was last month.
    LastMonth,
    /// It was paused some days ago.
    Paused,
    /// It has only live traffic.
    Today,
}

impl Life {
    pub(super) fn start_ms(self, calendar: Calendar) -> UnixMillis {
        match self {
            Life::Running | Life::Paused => calendar.start_ms(),
            Life::LastMonth => calendar.last_month.first().start_ms(),
            Life::Today => calendar.history.last().end_ms(),
        }
    }
}

impl Cast {
    pub fn read() -> anyhow::Result<Cast> {
        Ok(toml::from_str(include_str!("cast.toml"))?)
    }

    pub fn campaigns(&self) -> impl Iterator<Item = (&Advertiser, &Campaign)> {
        self.advertisers.iter().flat_map(|owner| owner.campaigns.iter().map(move |campaign| (owner, campaign)))
    }
}

impl Campaign {
    /// The body of `PUT /v1/campaigns/{campaign_id}`.
    pub(super) fn terms(&self, owner: &Advertiser, calendar: Calendar) -> Value {
        let money = |cents: u64| json!({ "amount_micros": cents * 10_000, "currency": owner.currency });
        let begin = self.life.start_ms(calendar);
        let end = (self.life == Life::LastMonth).then(|| format_time(calendar.last_month.last().end_ms()));
        let pacing = if self.daily_budget.is_some() { "even" } else { "as_soon_as_possible" };
        json!({
            "advertiser_id": owner.id,
            "name": self.name,
            "effective_from": format_time(begin),
            "cost_per_click": money(self.price_cents),
            "budget": money(self.budget * 100),
            "delivery": {
                "time_zone": owner.time_zone,
                "begins_at": format_time(begin),
                "ends_at": end.as_deref().unwrap_or("never"),
                "hours": "always",
                "daily_budget": self.daily_budget.map_or_else(|| json!("none"), |units| money(units * 100)),
                "pacing": pacing,
            },
        })
    }
}

#[derive(Debug, Clone, Copy)]
pub struct Calendar {
    pub last_month: Period,
    /// The days that are over, from before last month on.
    pub history: Period,
}

impl Calendar {
    /// The calendar of a sample that is created at this time.
    pub fn at(now_ms: UnixMillis) -> anyhow::Result<Calendar> {
        let day_of = |time_ms: UnixMillis| Day::of(time_ms).context("the clock shows no valid date");
        let day_before = |day: Day| day_of(day.start_ms().saturating_sub(1));
        let month_of = |day: Day| day.to_string()[.."YYYY-MM".len()].parse::<Period>();
        let today = day_of(now_ms.saturating_sub(DAY_RELEASED_MS))?;
        let last_month = month_of(day_before(month_of(today)?.first())?)?;
        let first =
            day_before(last_month.first())?.min(day_of(today.start_ms().saturating_sub(HISTORY_DAYS_MIN * DAY_MS))?);
        let history = Period::new(first, day_before(today)?).context("last month is not over")?;
        Ok(Calendar { last_month, history })
    }

    /// The days of the history before last month.
    pub(super) fn earlier(self) -> Option<Period> {
        Period::new(self.history.first(), Day::of(self.last_month.first().start_ms() - 1)?)
    }

    pub(super) fn start_ms(self) -> UnixMillis {
        self.history.first().start_ms()
    }
}
