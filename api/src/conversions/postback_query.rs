//! The conversion in the query of a postback or a pixel. Pure.
//!
//! A bad optional value costs only that value. The URL may be public, so it can neither retract a conversion, nor
//! replace one by an earlier time.

use std::collections::BTreeMap;

use clicktally_attribution::conversion::{Conversion, VALUE_MICROS_MAX};
use clicktally_attribution::goal::is_valid_goal;
use clicktally_proto::click::consent::{consent_word, is_given};
use clicktally_proto::click::shared_id::is_no_value;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::limits::{EVENT_ID_BYTES_MAX, USER_ID_BYTES_MAX};
use clicktally_proto::money::{Currency, Micros, Money};
use clicktally_proto::text::cell;
use clicktally_proto::text::decimal::Finer;

use crate::quality::doubt::{Cause, Doubt};
use crate::request::pasted_query::{decoded, decoded_id, filled, is_consent, is_unfilled, pairs};

const KNOWN: [&str; 8] = ["t", "event_id", "click_id", "user_id", "value", "currency", "goal", "consent"];
/// A URL may have any number of parameters.
const UNKNOWN_MAX: usize = 16;

pub(crate) struct PostbackQuery {
    /// `None` without a usable `event_id`.
    pub(crate) conversion: Option<Conversion>,
    pub(crate) doubts: Vec<Doubt>,
}

struct Values<'a> {
    sent: BTreeMap<&'a str, &'a str>,
    doubts: Vec<Doubt>,
}

impl Values<'_> {
    /// `None` if the parameter is absent or unusable. The second is a doubt.
    fn take<T>(&mut self, name: &str, read: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        let value = *self.sent.get(name)?;
        let read = if is_unfilled(value) { None } else { read(value) };
        self.doubts.extend(read.is_none().then(|| Doubt::unusable(name, value)));
        read
    }

    fn id(&mut self, name: &str, bytes_max: usize) -> Option<String> {
        self.take(name, |value| filled(value, decoded_id).filter(|id| id.len() <= bytes_max).map(String::from))
    }

    fn money(&mut self) -> Option<Money> {
        let amount_micros = self.take("value", |value| amount(decoded(value).trim()));
        let currency = self.take("currency", |value| Currency::try_from(decoded(value).trim().to_uppercase()).ok());
        if amount_micros.is_some() && !self.sent.contains_key("currency") {
            self.doubts.push(Doubt::new(Cause::NoCurrency, "value", ""));
        }
        Some(Money { amount_micros: amount_micros?, currency: currency? })
    }
}

fn amount(text: &str) -> Option<Micros> {
    cell::micros_or_float(text, Finer::Truncate).filter(|micros| (0..=VALUE_MICROS_MAX).contains(micros))
}

impl PostbackQuery {
    /// `may_link` is false if the request as a whole refuses consent.
    pub(crate) fn read(query: &str, advertiser: TextId, now_ms: UnixMillis, may_link: bool) -> PostbackQuery {
        let unknown = pairs(query).filter(|(name, _)| !KNOWN.contains(name) && !is_consent(name)).take(UNKNOWN_MAX);
        let doubts = unknown.map(|(name, value)| Doubt::unknown(name, value)).collect();
        // The last value of a repeated parameter counts, unless it is an unfilled macro.
        let sent =
            |of_macros| pairs(query).filter(move |(_, value)| !value.is_empty() && is_unfilled(value) == of_macros);
        let mut values = Values { sent: sent(true).chain(sent(false)).collect(), doubts };
        let event_id = values.id("event_id", EVENT_ID_BYTES_MAX);
        // This notes the doubt about an unknown word. Consent is given only if every value gives it.
        values.take("consent", |value| consent_word(&decoded(value)));
        let is_linked = may_link && pairs(query).all(|(name, value)| !is_consent(name) || is_given(&decoded(value)));
        let click_id = values.take("click_id", |value| filled(value, decoded)?.trim().parse().ok());
        let user_id = values.id("user_id", USER_ID_BYTES_MAX);
        let is_goal = |goal: &String| is_valid_goal(goal) && !is_no_value(goal.as_bytes());
        let goal = values.take("goal", |value| Some(decoded(value).into_owned()).filter(is_goal));
        let value = values.money();
        let mut doubts = values.doubts;
        if event_id.is_none() {
            doubts.retain(|doubt| doubt.parameter != "event_id");
            doubts.push(Doubt::new(Cause::Refused, "event_id", values.sent.get("event_id").unwrap_or(&"")));
        }
        let conversion = event_id.map(|event_id| Conversion {
            advertiser_id: advertiser.id,
            advertiser_text: advertiser.text,
            event_id,
            event_time_ms: now_ms - now_ms % 1_000,
            user_id: user_id.filter(|_| is_linked).unwrap_or_default(),
            click_id: click_id.filter(|_| is_linked),
            value,
            retracted: false,
            consent_refused: !is_linked,
            goal: goal.unwrap_or_default(),
        });
        PostbackQuery { conversion, doubts }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(query: &str) -> (Option<Conversion>, String) {
        let read = PostbackQuery::read(query, TextId::of("acme").unwrap(), 1_800_000_000_000, true);
        let doubts = read.doubts.iter().map(|doubt| format!("{} {}", doubt.cause.as_str(), doubt.parameter));
        (read.conversion, Vec::from_iter(doubts).join(", "))
    }

    #[test]
    fn a_bad_optional_value_costs_only_that_value() {
        for (rest, click_id, amount_micros, doubts) in [
            ("value=19.99&amp;currency=eur&retracted=true", Some(7), Some(19_990_000), "unknown retracted"),
            ("value=1,299.00&currency=USD", Some(7), Some(1_299_000_000), ""),
            ("value=19%2C99&currency=EUR", Some(7), Some(19_990_000), ""),
            ("value=1,299&currency=USD", Some(7), None, "invalid value"),
            ("value=5.000&currency=EUR", Some(7), None, "invalid value"),
            ("value=1.2990&currency=KWD", Some(7), Some(1_299_000), ""),
            ("value=19.990000000000002&currency=EUR", Some(7), Some(19_990_000), ""),
            ("value=-5&currency=USD&goal=a%0Ab", Some(7), None, "invalid goal, invalid value"),
            ("value=undefined&currency={currency}", Some(7), None, "unfilled value, unfilled currency"),
            ("value=1", Some(7), None, "no_currency value"),
            ("consent=0&consent={consent}&event_id={order}", None, None, ""),
            ("consent=CPxAbcDEFgh.YAAA", None, None, "invalid consent"),
            ("consent=", None, None, ""),
            ("consent=t", Some(7), None, ""),
            ("consent=0", None, None, ""),
            ("consent=1&Consent+=0", None, None, ""),
            ("click_id=null", None, None, "unfilled click_id"),
            ("click_id=7abc", None, None, "invalid click_id"),
        ] {
            let (order, told) = read(&format!("t=a.b.c&event_id=%23o+1&click_id=7&{rest}"));
            let order = order.unwrap();
            assert_eq!(
                (order.click_id, order.value.map(|value| value.amount_micros)),
                (click_id, amount_micros),
                "{rest}"
            );
            assert_eq!((order.event_id.as_str(), order.retracted, told.as_str()), ("#o 1", false, doubts), "{rest}");
        }
    }

    #[test]
    fn an_order_needs_its_id() {
        for query in ["click_id=7", "event_id={order}", &format!("event_id={}", "x".repeat(257))] {
            assert_eq!(read(query), (None, "refused event_id".to_owned()));
        }
    }
}
