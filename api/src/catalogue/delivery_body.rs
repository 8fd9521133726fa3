//! When a campaign is shown, in requests and answers. Pure.
//!
//! Every field must be there, and "no bound" has a word of its own. So a field that a client forgets, or sends as null,
//! never removes a bound.

use clicktally_proto::delivery::{Delivery, Pacing, WeekHours};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::limits::BUDGET_MICROS_MAX;
use clicktally_proto::money::{Currency, Money};
use clicktally_proto::text::time::{format_time, time_in};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::fields::{bounded_amount, invalid};
use super::time_zone::{local_time_of, zone_of};
use crate::problem::Problem;
use crate::request::json_fields::without_types;
use crate::text_forms::money_body::MoneyBody;

const AT_ONCE: &str = "at_once";
const NEVER: &str = "never";
const ALWAYS: &str = "always";
const NONE: &str = "none";
const SOON: &str = "as_soon_as_possible";
const EVEN: &str = "even";
const WEEKDAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

/// When and how fast a campaign is shown.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DeliveryBody {
    /// A name of the IANA database, such as `America/New_York`. Days and hours go by it.
    pub time_zone: String,
    /// A local time such as `2027-01-01T00:00`, a time with an offset, or `at_once`.
    pub begins_at: String,
    /// The same formats as `begins_at`, or `never`.
    pub ends_at: String,
    /// `always`, or parts of the week: `[{"days": ["mon", "tue"], "from": 9, "to": 17}]`.
    #[schema(value_type = Object)]
    pub hours: Value,
    /// The most that the clicks of one local day may cost: an amount, or `none`.
    #[schema(value_type = Object)]
    pub daily_budget: Value,
    /// `as_soon_as_possible`, `even`, or `{"curve": [24 numbers]}`: how much of a day's money each local hour gets.
    #[schema(value_type = Object)]
    pub pacing: Value,
}

/// Hours of local time on some weekdays.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct DayPart {
    days: Vec<String>,
    /// 0 to 23.
    from: u8,
    /// Exclusive, 1 to 24.
    to: u8,
}

impl DayPart {
    fn hours(&self) -> Result<u32, String> {
        if self.from >= self.to || self.to > 24 {
            return Err(format!("hours from {} to {} are not a valid range: 'to' is exclusive", self.from, self.to));
        }
        Ok((self.from..self.to).map(|hour| 1 << hour).sum())
    }
}

impl DeliveryBody {
    pub(super) fn of(delivery: &Delivery, currency: Currency) -> DeliveryBody {
        let bound = |at_ms: UnixMillis, without: UnixMillis, word: &str| {
            if at_ms == without { word.to_owned() } else { format_time(at_ms) }
        };
        let daily_budget = delivery
            .daily_budget_micros
            .map_or_else(|| json!(NONE), |amount_micros| json!(MoneyBody::from(Money { amount_micros, currency })));
        DeliveryBody {
            time_zone: delivery.local_time.zone().to_owned(),
            begins_at: bound(delivery.begins_ms, 0, AT_ONCE),
            ends_at: bound(delivery.ends_ms, UnixMillis::MAX, NEVER),
            hours: written_hours(delivery.hours),
            daily_budget,
            pacing: match delivery.pacing {
                Pacing::AsSoonAsPossible => json!(SOON),
                Pacing::Even => json!(EVEN),
                Pacing::Curve(weights) => json!({ "curve": weights }),
            },
        }
    }

    /// # Errors
    /// Names the field that is wrong.
    pub(super) fn into_delivery(
        self,
        currency: Currency,
        from_ms: UnixMillis,
        now_ms: UnixMillis,
    ) -> Result<Delivery, Problem> {
        let zone = zone_of(&self.time_zone).map_err(invalid("delivery.time_zone"))?;
        let local_time =
            local_time_of(zone, from_ms, now_ms).ok_or_else(|| format!("{zone} changes its clocks too often"));
        let local_time = local_time.map_err(invalid("delivery.time_zone"))?;
        let bound = |text: &str, word: &str, without: UnixMillis| {
            let moment = if text == word { Some(without) } else { time_in(&zone, text).filter(|_| text.contains(':')) };
            moment.ok_or_else(|| {
                if text.starts_with(|first: char| first.is_ascii_digit()) {
                    return format!(
                        "'{text}' is not a time in {zone}: give one such as 2027-01-01T00:00, from 1970 on, and outside \
                         an hour that the clocks skip"
                    );
                }
                format!("'{text}' is not a time: write 2027-01-01T00:00, or {word}")
            })
        };
        let delivery = Delivery {
            begins_ms: bound(&self.begins_at, AT_ONCE, 0).map_err(invalid("delivery.begins_at"))?,
            ends_ms: bound(&self.ends_at, NEVER, UnixMillis::MAX).map_err(invalid("delivery.ends_at"))?,
            hours: read_hours(self.hours).map_err(invalid("delivery.hours"))?,
            daily_budget_micros: read_daily_budget(self.daily_budget, currency)?,
            pacing: read_pacing(self.pacing).map_err(invalid("delivery.pacing"))?,
            local_time,
        };
        if delivery.begins_ms >= delivery.ends_ms {
            return Err(Problem::invalid("the end must be after the beginning").at("delivery.ends_at"));
        }
        if delivery.pacing != Pacing::AsSoonAsPossible && !delivery.is_paced() {
            let detail = "this pacing needs an end or a daily budget: set one, or spend as soon as possible";
            return Err(Problem::invalid(detail).at("delivery.pacing"));
        }
        assert!(delivery.is_sound(), "everything that the state refuses is refused here, with its field");
        Ok(delivery)
    }
}

fn read_hours(hours: Value) -> Result<WeekHours, String> {
    if hours == ALWAYS {
        return Ok(WeekHours::ALL);
    }
    let parts: Vec<DayPart> = serde_json::from_value(hours).map_err(|error| {
        let error = without_types(&error);
        format!(r#"the hours must be "{ALWAYS}" or [{{"days": ["mon"], "from": 9, "to": 17}}]: {error}"#)
    })?;
    let mut week = [0; 7];
    for part in &parts {
        let hours = part.hours()?;
        for name in &part.days {
            let day = WEEKDAYS.into_iter().position(|known| known == name);
            let day = day.ok_or_else(|| format!("'{name}' is none of {WEEKDAYS:?}"))?;
            week[day] |= hours;
        }
    }
    let week = WeekHours::of_days(week);
    if week.is_sound() { Ok(week) } else { Err("the hours name no hour".to_owned()) }
}

/// Days with the same hours are written together.
fn written_hours(hours: WeekHours) -> Value {
    if hours == WeekHours::ALL {
        return json!(ALWAYS);
    }
    let mut parts: Vec<DayPart> = Vec::new();
    for (day, hours) in WEEKDAYS.into_iter().zip(hours.days()) {
        let is_shown = |hour: &u8| (hours >> hour) & 1 == 1;
        let begins = (0..24_u8).filter(|hour| is_shown(hour) && (*hour == 0 || !is_shown(&(hour - 1))));
        for from in begins {
            let to = (from..24).find(|hour| !is_shown(hour)).unwrap_or(24);
            match parts.iter_mut().find(|part| (part.from, part.to) == (from, to)) {
                Some(part) => part.days.push(day.to_owned()),
                None => parts.push(DayPart { days: vec![day.to_owned()], from, to }),
            }
        }
    }
    json!(parts)
}

fn read_daily_budget(budget: Value, currency: Currency) -> Result<Option<i64>, Problem> {
    const FIELD: &str = "delivery.daily_budget";
    if budget == NONE {
        return Ok(None);
    }
    let money: MoneyBody = serde_json::from_value(budget)
        .map_err(|error| format!(r#"the daily budget must be an amount or "{NONE}": {}"#, without_types(&error)))
        .map_err(invalid(FIELD))?;
    if money.currency != currency {
        return Err(invalid(FIELD)(format!("the daily budget is in {}, the budget in {currency}", money.currency)));
    }
    bounded_amount(FIELD, money, BUDGET_MICROS_MAX).map(Some)
}

fn read_pacing(pacing: Value) -> Result<Pacing, String> {
    let wrong = || format!(r#"the pacing must be "{SOON}", "{EVEN}" or {{"curve": [24 numbers from 0 to 255]}}"#);
    match pacing.as_str() {
        Some(SOON) => return Ok(Pacing::AsSoonAsPossible),
        Some(EVEN) => return Ok(Pacing::Even),
        Some(_) => return Err(wrong()),
        None => {}
    }
    let has_other_fields = pacing.as_object().is_none_or(|fields| fields.len() != 1);
    let weights: Option<[u8; 24]> = serde_json::from_value(pacing["curve"].clone()).ok();
    let weights = weights.filter(|weights| !has_other_fields && weights.iter().any(|weight| *weight > 0));
    weights.map(Pacing::Curve).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(change: impl FnOnce(&mut Value)) -> Result<Delivery, String> {
        let mut body = json!({
            "time_zone": "Europe/Zurich", "begins_at": "2027-07-01T00:00", "ends_at": "never",
            "hours": [{"days": ["mon", "fri"], "from": 9, "to": 12}, {"days": ["mon"], "from": 14, "to": 24}],
            "daily_budget": {"amount_micros": 5, "currency": "USD"}, "pacing": "even",
        });
        change(&mut body);
        let body: DeliveryBody = serde_json::from_value(body).map_err(|error| error.to_string())?;
        body.into_delivery(Currency::USD, 0, 1_800_000_000_000).map_err(|problem| problem.detail)
    }

    #[test]
    fn what_is_answered_can_be_sent_again() {
        let curve = json!({"curve": vec![1; 24]});
        for change in [
            json!(null),
            json!({"hours": "always", "daily_budget": "none", "ends_at": "2027-08-01T00:00", "pacing": curve}),
        ] {
            let delivery = read(|body| {
                for (field, value) in change.as_object().into_iter().flatten() {
                    body[field] = value.clone();
                }
            })
            .unwrap();
            let written = DeliveryBody::of(&delivery, Currency::USD);
            assert_eq!(written.clone().into_delivery(Currency::USD, 0, 1_800_000_000_000), Ok(delivery), "{written:?}");
        }
        let written = DeliveryBody::of(&read(|_| {}).unwrap(), Currency::USD);
        assert_eq!(written.hours[0], json!({"days": ["mon", "fri"], "from": 9, "to": 12}));
        assert_eq!((written.begins_at.as_str(), written.ends_at.as_str()), ("2027-06-30T22:00:00Z", "never"));
    }

    #[test]
    fn a_missing_or_null_field_removes_no_bound() {
        for field in ["time_zone", "begins_at", "ends_at", "hours", "daily_budget", "pacing"] {
            let missing = read(|body| drop(body.as_object_mut().unwrap().remove(field)));
            assert!(missing.unwrap_err().contains(field), "{field}");
            assert!(read(|body| body[field] = Value::Null).is_err(), "{field}");
        }
        assert!(read(|body| body["daily_buget"] = json!(1)).unwrap_err().contains("daily_buget"));
    }

    #[test]
    fn what_is_wrong_is_named() {
        let wrong = |field: &str, value: Value| read(|body| body[field] = value).unwrap_err();
        assert!(wrong("daily_budget", json!({"amount_micros": 5, "currency": "EUR"})).contains("EUR"));
        assert!(wrong("daily_budget", json!({"amount_micros": -5, "currency": "USD"})).contains("negative"));
        assert!(wrong("ends_at", json!("2027-06-01T00:00")).contains("after the beginning"));
        assert!(wrong("hours", json!([])).contains("no hour"));
        assert!(wrong("hours", json!([{"days": ["monday"], "from": 1, "to": 2}])).contains("monday"));
        assert!(wrong("hours", json!([{"days": ["mon"], "from": 12, "to": 9}])).contains("exclusive"));
        assert!(wrong("pacing", json!({"curve": vec![0; 24]})).contains("curve"));
        assert!(wrong("daily_budget", json!("none")).contains("needs an end"));
    }
}
