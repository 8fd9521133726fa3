//! The JSON form of a record of the raw log: one object, spelt as `POST /v1/clicks` takes it, or with the fields of
//! `schema/click.proto`.
//!
//! No node mints ids for records of the log. So a record needs an `event_id`, from which its identity is derived, or a
//! `click_id`.
//! A field that this version does not know is kept as far as there is room.

use std::borrow::Cow;

use crate::click::consent::settle_consent;
use crate::click::json_object::{JsonError, JsonObject, Taken};
use crate::click::malformed::Malformed;
use crate::click::publisher::drop_unusable_publisher;
use crate::click::record::Click;
use crate::click::shared_id::is_no_value;
use crate::click::unusable::Unusable;
use crate::fault::is_broken;
use crate::identity::id_text::TextId;
use crate::identity::ids::ClickId;
use crate::text::decimal::{Finer, parse_scaled};
use crate::text::time::parse_time;

/// Other names of fields, as several ad servers send them. `cost` is none of them: some mean the price of the click by
/// it, others what the campaign has spent.
pub const ALIASES: [(&str, &str); 4] =
    [("ip", "ip_address"), ("device", "device_type"), ("click_timestamp", "timestamp"), ("format", "ad_format")];

const UNSIGNED: &str = "a whole number from 0 to 18446744073709551615";

/// An optional value that cannot be used is left out, as capture leaves it out.
fn optional(field: &str, value: Taken<'_>) -> String {
    let is_usable = |text: &Cow<'_, str>| match field {
        "user_agent" => !is_no_value(text.as_bytes()),
        _ => Unusable::of_text(field, text).is_none(),
    };
    value.ok().flatten().filter(is_usable).unwrap_or_default().into_owned()
}

pub(crate) fn read_json_click(record: &[u8]) -> Result<Click, Malformed> {
    let mut fields = JsonObject::read(record)?;
    if is_broken("aliases-swapped") {
        fields.rename("device", "ad_format")?;
        fields.rename("format", "device_type")?;
    }
    for (other, field) in ALIASES {
        fields.rename(other, field)?;
    }
    settle_consent(&mut fields);
    drop_unusable_publisher(&mut fields);
    let mut number = |field| -> Result<u64, JsonError> { Ok(fields.whole(field, UNSIGNED)?.unwrap_or(0)) };
    let (click_id, ingest_time_ms) = (number("click_id")?, number("ingest_time_ms")?);
    let event_time_ms = match number("event_time_ms")? {
        0 => timestamp(&mut fields)?,
        event_time_ms => event_time_ms,
    };
    let (ad, campaign) = (id(&mut fields, "ad_id")?, id(&mut fields, "campaign_id")?);
    let evidence = "a whole number from 0 to 4294967295";
    let mut click = Click {
        click_id,
        campaign_id: campaign.id,
        ad_id: ad.id,
        event_time_ms,
        ingest_time_ms,
        event_id: fields.name("event_id")?.unwrap_or_default().into_owned(),
        source: fields.text("source")?.unwrap_or_default().into_owned(),
        user_id: optional("user_id", fields.name("user_id")),
        ip_address: optional("ip_address", fields.text("ip_address")),
        user_agent: optional("user_agent", fields.text("user_agent")),
        device_type: optional("device_type", fields.text("device_type")),
        country: optional("country", fields.text("country")),
        region: optional("region", fields.text("region")),
        ad_format: optional("ad_format", fields.text("ad_format")),
        cost_per_click_micros: cost(&mut fields).ok().filter(|cost| Unusable::of_cost(*cost).is_none()).unwrap_or(0),
        impression_token: fields
            .bytes("impression_token")
            .ok()
            .flatten()
            .filter(|token| !is_no_value(token))
            .unwrap_or_default(),
        evidence: fields.whole("evidence", evidence)?.unwrap_or(0),
        ad_text: ad.text,
        campaign_text: campaign.text,
        attributes: fields.others_with(|field| field == "consent", None).json,
    };
    if click.click_id == 0 && !click.event_id.is_empty() {
        // All such records would be one click.
        if Unusable::of_event_id(&click.event_id).is_some() {
            return Err(JsonError::Unexpected {
                field: "event_id",
                expected: "an id, and no unfilled macro or word for no value",
            }
            .into());
        }
        click.click_id = ClickId::foreign(&click.source, click.campaign_id, &click.event_id).0;
    }
    Ok(click)
}

/// A missing id is 0, which no reader accepts.
fn id(fields: &mut JsonObject<'_>, field: &'static str) -> Result<TextId, Malformed> {
    // As this build writes a click: the number beside its text.
    let text_field = if field == "ad_id" { "ad_text" } else { "campaign_text" };
    let (text, written) = (fields.text(text_field)?, fields.name(field)?);
    match text.filter(|text| !text.is_empty()).or(written.filter(|id| !is_no_value(id.as_bytes()))) {
        Some(text) => TextId::of(text).map_err(|error| Malformed::IdText { field, error }),
        None => Ok(TextId::default()),
    }
}

/// A missing time is 0, which no reader accepts.
fn timestamp(fields: &mut JsonObject<'_>) -> Result<u64, JsonError> {
    let Some(text) = fields.measure("timestamp")? else { return Ok(0) };
    parse_time(&text).ok_or(JsonError::Unexpected { field: "timestamp", expected: "RFC 3339 or epoch seconds" })
}

fn cost(fields: &mut JsonObject<'_>) -> Result<i64, JsonError> {
    let whole = "a whole number from -9223372036854775808 to 9223372036854775807";
    if let Some(micros) = fields.whole("cost_per_click_micros", whole)? {
        return Ok(micros);
    }
    let Some(text) = fields.measure("cost_per_click")? else { return Ok(0) };
    let expected = "a decimal number with at most 6 digits after the point";
    parse_scaled(&text, 6, Finer::Refuse).map_err(|_| JsonError::Unexpected { field: "cost_per_click", expected })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::id_text::id_of;

    #[test]
    fn a_record_follows_the_rules_of_every_json_click() {
        let whole = br#"{"click_id": "9223372036854775809", "ad_id": 7, "campaign_id": "3", "event_time_ms": 5,
            "user_id": 18446744073709551617, "country": null, "newer": {"a": 1}, "impression_token": [1, 2]}"#;
        let click = read_json_click(whole).unwrap();
        assert_eq!((click.click_id, click.ad_id, click.campaign_id), (9_223_372_036_854_775_809, 7, 3));
        assert_eq!((click.user_id.as_str(), click.country.as_str()), ("18446744073709551617", ""));
        assert_eq!((click.attributes.as_str(), &click.impression_token[..]), (r#"{"newer":{"a": 1}}"#, &[1, 2][..]));
        for (record, field) in [
            (r#"{"click_id": 18446744073709551616}"#, "click_id"),
            (r#"{"ad_id": 1, "ad_id": 1}"#, "ad_id"),
            (r#"{"newer": 1, "newer": 1}"#, "newer"),
            (r#"{"evidence": 4294967296}"#, "evidence"),
            (r#"{"timestamp": "yesterday"}"#, "timestamp"),
        ] {
            let Err(Malformed::Json(error)) = read_json_click(record.as_bytes()) else { panic!("{record} is read") };
            assert_eq!(error.field(), Some(field), "{error}");
        }
        let nameless = read_json_click(br#"{"ad_id": ""}"#).unwrap_err();
        assert_eq!(nameless.to_string(), "ad_id must not be empty");
    }

    #[test]
    fn a_click_spelt_as_the_interface_takes_it_gets_its_identity() {
        let sent = br#"{"event_id": "9f1c", "click_timestamp": "2026-11-28T10:00:59Z", "campaign_id": "campaign_123", "ad_id": "ad_456",
            "ip": "203.0.113.4", "device": "mobile", "cost_per_click": 0.50, "cost": 7}"#;
        let click = read_json_click(sent).unwrap();
        let campaign_id = id_of("campaign_123").unwrap();
        assert_eq!((click.ad_id, click.campaign_id), (id_of("ad_456").unwrap(), campaign_id));
        assert_eq!((click.ad_text.as_str(), click.campaign_text.as_str()), ("ad_456", "campaign_123"));
        assert_eq!(click.click_id, ClickId::foreign("", campaign_id, "9f1c").0);
        assert_eq!((click.event_time_ms, click.cost_per_click_micros), (1_795_860_059_000, 500_000));
        assert_eq!((click.ip_address.as_str(), click.device_type.as_str()), ("203.0.113.4", "mobile"));
        assert_eq!(click.attributes, r#"{"cost":7}"#);
    }

    #[test]
    fn a_refusal_of_consent_stays_in_the_attributes_whatever_else_the_record_has() {
        let crowd: String = (0..20).map(|number| format!(r#""a{number}": 1, "#)).collect();
        for value in ["false", "null", &format!(r#""{}""#, "C".repeat(2_000))] {
            let click = read_json_click(format!(r#"{{{crowd}"consent": {value}}}"#).as_bytes()).unwrap();
            assert!(click.attributes.ends_with(r#""consent":false}"#), "{}", click.attributes);
        }
    }

    #[test]
    fn a_record_drops_what_capture_drops() {
        let sent =
            br#"{"user_id": "u-${ID}-7", "country": "{country}", "region": "eu", "ip": "host", "cost_per_click": -1}"#;
        let usable = Click { region: "eu".to_owned(), ..Click::default() };
        assert_eq!(read_json_click(sent), Ok(usable));
    }

    #[test]
    fn what_this_build_writes_it_reads() {
        let click = Click {
            click_id: u64::MAX,
            ad_id: 1,
            campaign_id: 2,
            cost_per_click_micros: 4,
            evidence: 2,
            ..Click::default()
        };
        let click = Click { user_id: "Évora \u{0}".to_owned(), impression_token: vec![0, 255], ..click };
        let named = Click { ad_text: "ad_456".to_owned(), ..click.clone() };
        for click in [click, named.identified().unwrap()] {
            assert_eq!(read_json_click(&serde_json::to_vec(&click).unwrap()), Ok(click));
        }
    }
}
