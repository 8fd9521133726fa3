//! A conversion as it is sent, and which ones are accepted. Pure.

use clicktally_attribution::conversion::{Conversion, VALUE_MICROS_MAX};
use clicktally_attribution::goal::{GOAL_RULE, is_valid_goal};
use clicktally_capture::json_scalar::{Scalar, text_id};
use clicktally_proto::click::consent::{consent_word, is_given};
use clicktally_proto::click::shared_id::is_no_value;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::limits::{EVENT_ID_BYTES_MAX, USER_ID_BYTES_MAX};
use clicktally_proto::money::Money;
use clicktally_proto::text::time::parse_time;
use serde::Deserialize;
use serde_json::Value;
use utoipa::ToSchema;

use crate::text_forms::money_body::MoneyBody;

/// 2000-01-01. An earlier time is a mistake, such as a date written as a number.
const EARLIEST_MS: UnixMillis = 946_684_800_000;
const AHEAD_MAX_MS: u64 = 5 * 60_000;

/// A purchase, a sign-up or another goal of an advertiser. `null` is the same as leaving a field out. So
/// is a word for no value, such as `NULL` or `undefined`, except in `consent`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ConversionInput {
    /// Your own id, such as the order number: 1 to 256 bytes. It counts once for its advertiser. It cannot be erased,
    /// so it must not name a person.
    #[schema(value_type = Scalar)]
    event_id: Option<Scalar>,
    /// When the user converted: RFC 3339 or epoch seconds. At most 5 minutes ahead, and of any age.
    #[schema(value_type = Scalar)]
    timestamp: Option<Scalar>,
    #[schema(value_type = Scalar)]
    advertiser_id: Option<Scalar>,
    /// As the user's clicks have it. Send this, `click_id` or both.
    user_id: Option<Scalar>,
    /// As a signed link passed it to the landing page, or as `POST /v1/clicks` returned it. Empty if there is none.
    click_id: Option<Scalar>,
    #[schema(value_type = Option<MoneyBody>)]
    value: Option<Value>,
    /// `false`: neither `user_id` nor `click_id` is stored, and the conversion is unattributed. So it is with any other
    /// value that is no known yes.
    #[schema(value_type = Option<bool>)]
    consent: Option<Value>,
    /// `true` takes back the conversion with this `event_id`. `timestamp` is on its UTC day, or up to 30 days later.
    #[schema(value_type = Option<bool>)]
    retracted: Option<Value>,
    /// The kind of conversion, such as `purchase`: up to 64 bytes without control characters. Reports can filter by it.
    /// It cannot be erased, so it must not name a person.
    goal: Option<Scalar>,
}

/// The field that is wrong, and a message that never repeats a user id.
pub type Refusal = (Option<&'static str>, String);

fn wrong(field: &'static str, detail: &str) -> Refusal {
    (Some(field), format!("{field} {detail}"))
}

/// `may_link` is false if the request as a whole refuses consent.
pub fn read_conversion(json: &[u8], now_ms: UnixMillis, may_link: bool) -> Result<Conversion, Refusal> {
    if !json.trim_ascii_start().starts_with(b"{") {
        return Err((None, "a conversion must be a JSON object".to_owned()));
    }
    let input: ConversionInput = serde_json::from_slice(json).map_err(|error| (None, error.to_string()))?;
    let required = |field, value: Option<Scalar>| text(field, value)?.ok_or_else(|| wrong(field, "is missing"));
    let advertiser = text_id("advertiser_id", &required("advertiser_id", input.advertiser_id)?);
    let advertiser = advertiser.map_err(|detail| (Some("advertiser_id"), detail))?;
    let not_an_id = |_| wrong("click_id", "is not a valid click id: send the digits that the signed link passed");
    let mut conversion = Conversion {
        advertiser_id: advertiser.id,
        advertiser_text: advertiser.text,
        event_id: required("event_id", input.event_id)?,
        event_time_ms: event_time(&required("timestamp", input.timestamp)?, now_ms)?,
        user_id: text("user_id", input.user_id)?.unwrap_or_default(),
        click_id: text("click_id", input.click_id)?.map(|id| id.parse::<u64>()).transpose().map_err(not_an_id)?,
        value: input
            .value
            .filter(|value| !is_absent(value.get("amount_micros").unwrap_or(value)))
            .map(money)
            .transpose()?,
        retracted: flag("retracted", input.retracted.filter(|value| !is_absent(value)))?.unwrap_or(false),
        goal: input.goal.map(Scalar::into_text).filter(|goal| !is_no_value(goal.as_bytes())).unwrap_or_default(),
        consent_refused: !may_link,
    };
    if !is_valid_goal(&conversion.goal) {
        return Err(wrong("goal", GOAL_RULE));
    }
    conversion.consent_refused |= input.consent.is_some_and(|value| !is_given(&value.to_string()));
    if conversion.consent_refused || conversion.retracted {
        (conversion.user_id, conversion.click_id) = (String::new(), None);
    } else if conversion.user_id.is_empty() && conversion.click_id.is_none() {
        return Err(wrong("user_id", "or click_id is missing: send one of them, or \"consent\": false"));
    }
    Ok(conversion)
}

fn is_absent(value: &Value) -> bool {
    value.as_str().map_or(value.is_null(), |text| is_no_value(text.as_bytes()))
}

/// `None` for an empty text too, and for a word for no value.
fn text(field: &'static str, value: Option<Scalar>) -> Result<Option<String>, Refusal> {
    if field != "timestamp" && matches!(&value, Some(Scalar::Number(number)) if number.is_f64()) {
        return Err(wrong(field, "is a number that is not whole or has lost digits: send it as a string"));
    }
    let bytes_max = if field == "user_id" { USER_ID_BYTES_MAX } else { EVENT_ID_BYTES_MAX };
    match value.map(Scalar::into_text) {
        Some(text) if text.len() > bytes_max => Err(wrong(field, &format!("is longer than {bytes_max} bytes"))),
        text => Ok(text.filter(|text| !text.is_empty() && !is_no_value(text.as_bytes()))),
    }
}

fn event_time(text: &str, now_ms: UnixMillis) -> Result<UnixMillis, Refusal> {
    match parse_time(text).filter(|time_ms| *time_ms >= EARLIEST_MS) {
        None => Err(wrong("timestamp", "must be RFC 3339 with a time of day, or epoch seconds, from the year 2000 on")),
        Some(time_ms) if time_ms > now_ms + AHEAD_MAX_MS => {
            Err(wrong("timestamp", "is more than 5 minutes in the future (epoch seconds, not milliseconds?)"))
        }
        Some(time_ms) => Ok(time_ms),
    }
}

fn money(mut value: Value) -> Result<Money, Refusal> {
    if let Some(Value::String(currency)) = value.get_mut("currency") {
        currency.make_ascii_uppercase();
    }
    let form = r#"must be like {"amount_micros": 19990000, "currency": "USD"}, with a currency of ISO 4217"#;
    let MoneyBody { amount_micros, currency } = serde_json::from_value(value).map_err(|_| wrong("value", form))?;
    let amount_micros = amount_micros.to_i64().filter(|micros| (0..=VALUE_MICROS_MAX).contains(micros));
    let range = "must be from 0 to 1,000,000,000 units: after a refund, send the conversion with \"retracted\": true";
    Ok(Money { amount_micros: amount_micros.ok_or_else(|| wrong("value", range))?, currency })
}

/// Tables have no booleans, so words count too.
fn flag(field: &'static str, value: Option<Value>) -> Result<Option<bool>, Refusal> {
    let read = |value: Value| consent_word(value.to_string().trim_matches('"'));
    value.map(|value| read(value).ok_or_else(|| wrong(field, "must be true or false"))).transpose()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NOW_S: u64 = 1_800_000_000;

    fn read_with(field: &str, value: Value) -> Result<Conversion, Refusal> {
        let mut sent = json!({"event_id": 7, "timestamp": NOW_S, "advertiser_id": "shop", "user_id": "ann"});
        sent[field] = value;
        read_conversion(sent.to_string().as_bytes(), NOW_S * 1_000, true)
    }

    #[test]
    fn a_refusal_names_its_field() {
        for (field, value) in [
            ("event_id", json!("")),
            ("event_id", json!("x".repeat(257))),
            ("timestamp", json!(NOW_S + 301)),
            ("timestamp", json!(20_261_201)),
            ("advertiser_id", Value::Null),
            ("user_id", Value::Null),
            ("click_id", json!("{click_id}")),
            ("click_id", json!(1.2e19)),
            ("value", json!(19.99)),
            ("value", json!({"amount_micros": -1, "currency": "USD"})),
            ("value", json!({"amount_micros": 1, "currency": "$"})),
            ("retracted", json!("perhaps")),
            ("goal", json!("é".repeat(33))),
            ("goal", json!("sign\nup")),
        ] {
            assert_eq!(read_with(field, value.clone()).unwrap_err().0, Some(field), "{value}");
        }
        assert!(read_with("retract", json!(true)).unwrap_err().1.contains("`retracted`"));
    }

    #[test]
    fn a_currency_may_be_in_lower_case() {
        let value = |currency| read_with("value", json!({"amount_micros": 1, "currency": currency})).unwrap().value;
        assert_eq!(value("usd"), value("USD"));
    }

    #[test]
    fn a_word_for_no_value_is_no_value_and_no_consent() {
        for word in ["NULL", "\\N", "undefined", "None"] {
            for field in ["event_id", "advertiser_id", "user_id", "click_id", "value", "retracted", "goal"] {
                assert_eq!(read_with(field, json!(word)), read_with(field, Value::Null), "{field} {word}");
            }
            assert!(read_with("consent", json!(word)).unwrap().consent_refused, "{word}");
        }
    }

    #[test]
    fn a_goal_is_optional() {
        let goal = |value: Value| read_with("goal", value).unwrap().goal;
        assert_eq!(goal(json!("é".repeat(32))), "é".repeat(32));
        assert_eq!([goal(json!("")), goal(Value::Null)], ["", ""]);
    }

    #[test]
    fn only_a_conversion_with_consent_keeps_its_user() {
        let user = |field, value| read_with(field, value).unwrap().user_id;
        assert_eq!(user("click_id", json!("")), "ann");
        assert_eq!(user("timestamp", json!("2020-01-01 10:00")), "ann");
        assert_eq!([user("consent", json!("t")), user("consent", Value::Null)], ["ann", "ann"]);
        for refusal in [json!(false), json!("f"), json!("perhaps"), json!("")] {
            assert_eq!(user("consent", refusal), "");
        }
        assert_eq!(user("retracted", json!("yes")), "");
    }
}
