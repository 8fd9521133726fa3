//! Which clicks are accepted: a pure rule that turns the fields as sent, the source and the time into a [`Click`].

mod optional;

use std::borrow::Cow;

use clicktally_proto::click::consent::settle_consent;
use clicktally_proto::click::invalid_traffic::storable_agent;
use clicktally_proto::click::json_click::ALIASES;
use clicktally_proto::click::json_object::{JsonError, JsonObject, OtherFields, Taken};
use clicktally_proto::click::publisher::{drop_unusable_publisher, sent_publisher, shortened};
use clicktally_proto::click::record::Click;
use clicktally_proto::click::unusable::Unusable;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_key::MarkedId;
use clicktally_proto::identity::id_text::{IdTextError, TextId, is_of_text};
use clicktally_proto::identity::ids::{AdId, CampaignId, ClickId};
use clicktally_proto::limits::{EVENT_ID_BYTES_MAX, LABEL_BYTES_MAX};
use clicktally_proto::signed_price::PRICE_STEP_MICROS;
use clicktally_proto::text::time::parse_time;
use thiserror::Error;
use utoipa::ToSchema;

use self::optional::drop_unusable;
use crate::arrival::Arrival;
use crate::json_scalar::Scalar;
use crate::problem_kind::ProblemKind;

/// A click as sent. `ip`, `device`, `format` and `click_timestamp` are other names of `ip_address`, `device_type`,
/// `ad_format` and `timestamp`. A field that this version does not know is archived, and the answer names it. `null` is
/// the same as leaving the field out, except in `consent`. An optional field whose value cannot be used is left out, and
/// the answer names it.
#[derive(Debug, Clone, Default, PartialEq, Eq, ToSchema)]
pub struct IncomingClick<'a> {
    /// The producer's own id. A repeat of it under the same campaign is the same click; under another campaign it is
    /// another click. A whole number means its digits, however many there are. Minted here if it is missing.
    #[schema(value_type = Option<Scalar>)]
    pub event_id: Option<Cow<'a, str>>,
    /// When clicked: RFC 3339 or epoch seconds. By default at most 7 days before its arrival, or 5 minutes for a sender
    /// without a key or token, and at most 5 minutes after it. Required.
    #[schema(value_type = Option<Scalar>)]
    pub timestamp: Option<Cow<'a, str>>,
    /// A string of 1 to 64 bytes. A number is read as its decimal string. If it is missing, it is the campaign that
    /// the ad had at `timestamp`.
    #[schema(value_type = Option<Scalar>)]
    pub campaign_id: Option<Cow<'a, str>>,
    /// A string of 1 to 64 bytes. A number is read as its decimal string. Required.
    #[schema(value_type = Option<Scalar>)]
    pub ad_id: Option<Cow<'a, str>>,
    /// A whole number means its digits.
    #[schema(value_type = Option<Scalar>)]
    pub user_id: Option<Cow<'a, str>>,
    #[schema(value_type = Option<String>)]
    pub ip_address: Option<Cow<'a, str>>,
    #[schema(value_type = Option<String>)]
    pub user_agent: Option<Cow<'a, str>>,
    #[schema(value_type = Option<String>)]
    pub device_type: Option<Cow<'a, str>>,
    #[schema(value_type = Option<String>)]
    pub country: Option<Cow<'a, str>>,
    #[schema(value_type = Option<String>)]
    pub region: Option<Cow<'a, str>>,
    #[schema(value_type = Option<String>)]
    pub ad_format: Option<Cow<'a, str>>,
    /// In the campaign's currency, informative: the campaign's terms and a signed price decide what is owed.
    #[schema(value_type = Option<Scalar>)]
    pub cost_per_click: Option<Cow<'a, str>>,
    /// The id of the lease that pays for the click, a signed price (docs/guides/prices.md), a signed impression
    /// (docs/guides/sending-clicks.md), or a token of your own.
    #[schema(value_type = Option<String>)]
    pub impression_token: Option<Cow<'a, str>>,
    /// The site or app that showed the ad: up to 2,048 bytes without control characters, which are shortened to 64. The
    /// rate of fraud is shown by it. Any other value is archived, and the answer names it under `ignored_fields`.
    #[schema(value_type = Option<Scalar>)]
    pub publisher: Option<Cow<'a, str>>,
    /// With `false` the click is counted and billed, and its user id, address, agent and unknown fields are not stored
    /// (docs/guides/consent.md). So it is with `null`, and with any other value that is no known yes.
    pub consent: Option<bool>,
    /// Also stores the publisher and the consent. At most 16 fields, of 1,024 bytes together.
    #[schema(ignore)]
    pub others: OtherFields<'a>,
    /// The fields that were left out so far.
    #[schema(ignore)]
    pub dropped: Vec<(&'static str, Unusable)>,
}

impl<'a> IncomingClick<'a> {
    /// The names of the fields above, to recognise a misspelt one.
    pub const FIELDS: [&'static str; 15] = [
        "event_id",
        "timestamp",
        "campaign_id",
        "ad_id",
        "user_id",
        "ip_address",
        "user_agent",
        "device_type",
        "country",
        "region",
        "ad_format",
        "cost_per_click",
        "impression_token",
        "publisher",
        "consent",
    ];

    /// # Errors
    /// Names the field that cannot be read, has the wrong type or occurs twice.
    pub fn read(json: &'a [u8]) -> Result<IncomingClick<'a>, JsonError> {
        let mut incoming = IncomingClick::of(JsonObject::read(json)?)?;
        // All clicks with this id would be copies of one.
        if let Some(why) = incoming.event_id.as_deref().and_then(Unusable::of_event_id) {
            incoming.event_id = None;
            incoming.dropped.push(("event_id", why));
        }
        Ok(incoming)
    }

    /// Reads the signed click of a link, whose event id stays as it was signed.
    pub fn of(mut fields: JsonObject<'a>) -> Result<IncomingClick<'a>, JsonError> {
        for (other, field) in ALIASES {
            fields.rename(other, field)?;
        }
        let mut dropped = Vec::new();
        dropped.extend(drop_unusable_publisher(&mut fields).map(|why| ("publisher", why)));
        let publisher = fields.peek("publisher").and_then(sent_publisher);
        let is_long = publisher.as_ref().is_some_and(|name| name.len() > LABEL_BYTES_MAX);
        let publisher = publisher.map(shortened);
        let short_json = publisher.as_deref().filter(|_| is_long).map(|name| serde_json::Value::from(name).to_string());
        let settled = settle_consent(&mut fields);
        let consent = settled.map(|settled| settled.is_given);
        dropped.extend(settled.filter(|settled| !settled.is_known).map(|_| ("consent", Unusable::NoAnswer)));
        let is_needed =
            |field: &str| field == "publisher" && publisher.is_some() || field == "consent" && consent.is_some();
        let mut optional = |field: &'static str, read: fn(&mut JsonObject<'a>, &'static str) -> Taken<'a>| {
            read(&mut fields, field).unwrap_or_else(|_| {
                dropped.push((field, Unusable::Invalid));
                None
            })
        };
        let [user_id, cost_per_click] =
            [optional("user_id", JsonObject::name), optional("cost_per_click", JsonObject::measure)];
        let [ip_address, user_agent, device_type, country, region, ad_format, impression_token] =
            ["ip_address", "user_agent", "device_type", "country", "region", "ad_format", "impression_token"]
                .map(|field| optional(field, JsonObject::text));
        let mut incoming = IncomingClick {
            event_id: fields.name("event_id")?,
            timestamp: fields.measure("timestamp")?,
            campaign_id: fields.name("campaign_id")?,
            ad_id: fields.name("ad_id")?,
            user_id,
            ip_address,
            user_agent,
            device_type,
            country,
            region,
            ad_format,
            cost_per_click,
            impression_token,
            others: fields.others_with(is_needed, short_json.as_deref().map(|json| ("publisher", json))),
            publisher,
            consent,
            dropped,
        };
        let (has_publisher, has_consent) = (incoming.publisher.is_some(), incoming.consent.is_some());
        incoming
            .others
            .names
            .retain(|name| !(has_publisher && name == "publisher" || has_consent && name == "consent"));
        Ok(incoming)
    }
}

/// Why a click is refused. Nothing of it is written.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ClickRefusal {
    #[error("not a click: {0}")]
    Malformed(#[from] JsonError),
    #[error("{0} is missing")]
    Missing(&'static str),
    #[error("{field} {error}")]
    Id { field: &'static str, error: IdTextError },
    #[error(
        "campaign_id is missing, and the catalogue has no ad '{0}': send campaign_id, or set the ad's with PUT /v1/ads/{0}"
    )]
    UnknownAd(String),
    #[error("campaign_id belongs to an advertiser that the key does not list")]
    NotListed,
    #[error("timestamp must be RFC 3339 or epoch seconds")]
    Timestamp,
    #[error(
        "timestamp is {off_ms} ms ahead of the time of this node; at most {limit_ms} ms are accepted \
        (epoch seconds, not milliseconds? a local time without its offset?)"
    )]
    Ahead { off_ms: u64, limit_ms: u64 },
    #[error(
        "timestamp is {off_ms} ms behind the time of this node; at most {limit_ms} ms are accepted from this sender \
        (see [capture] anonymous_age_max_s), and `clicktally import` takes older clicks"
    )]
    Behind { off_ms: u64, limit_ms: u64 },
    #[error("{field} is longer than {limit} bytes")]
    TooLong { field: &'static str, limit: usize },
    #[error("event_id must not be empty")]
    EmptyEventId,
    #[error(
        "impression_token must be price1.MICROS.KEY.SIGNATURE, with MICROS a positive multiple of {PRICE_STEP_MICROS}: \
        see docs/guides/prices.md"
    )]
    PriceTokenMalformed,
    #[error(
        "the price in impression_token was not signed for this campaign_id and event_id with a key of this cluster: \
        sign it with a key of [capture] link_keys"
    )]
    PriceTokenForged,
}

impl ClickRefusal {
    /// The field that is wrong. `None`: the item is not a JSON object.
    pub fn field(&self) -> Option<&str> {
        match self {
            ClickRefusal::Malformed(error) => error.field(),
            ClickRefusal::Missing(field) | ClickRefusal::Id { field, .. } | ClickRefusal::TooLong { field, .. } => {
                Some(field)
            }
            ClickRefusal::UnknownAd(_) | ClickRefusal::NotListed => Some("campaign_id"),
            ClickRefusal::Timestamp | ClickRefusal::Ahead { .. } | ClickRefusal::Behind { .. } => Some("timestamp"),
            ClickRefusal::EmptyEventId => Some("event_id"),
            ClickRefusal::PriceTokenMalformed | ClickRefusal::PriceTokenForged => Some("impression_token"),
        }
    }

    pub fn problem_kind(&self) -> ProblemKind {
        match self {
            ClickRefusal::Malformed(JsonError::Unexpected { .. }) => ProblemKind::ClickFieldInvalid,
            ClickRefusal::Malformed(_) => ProblemKind::ClickMalformed,
            ClickRefusal::NotListed => ProblemKind::Forbidden,
            ClickRefusal::Missing(_) | ClickRefusal::UnknownAd(_) => ProblemKind::ClickFieldMissing,
            ClickRefusal::Ahead { .. } | ClickRefusal::Behind { .. } => ProblemKind::ClickTimestampOutOfRange,
            ClickRefusal::TooLong { .. } => ProblemKind::ClickFieldTooLong,
            ClickRefusal::Id { .. }
            | ClickRefusal::Timestamp
            | ClickRefusal::EmptyEventId
            | ClickRefusal::PriceTokenMalformed
            | ClickRefusal::PriceTokenForged => ProblemKind::ClickFieldInvalid,
        }
    }
}

/// The campaign that an ad had at the time of a click.
pub type CampaignOf<'a> = dyn Fn(AdId, UnixMillis) -> Option<TextId> + 'a;

/// A click with an `event_id` gets its id here. Any other gets no source and the id 0, and the caller mints its id.
/// The texts are copied into the buffers of `spare`, of which nothing else remains. `incoming.dropped` then names the
/// fields that were left out.
pub(crate) fn check_into(
    spare: Click,
    incoming: &mut IncomingClick<'_>,
    source: &str,
    evidence: u32,
    arrival: &Arrival<'_>,
    campaign_of: &CampaignOf<'_>,
) -> Result<Click, ClickRefusal> {
    let cost_per_click_micros = drop_unusable(incoming);
    let event_id = match incoming.event_id.as_deref() {
        Some("") => return Err(ClickRefusal::EmptyEventId),
        Some(long) if long.len() > EVENT_ID_BYTES_MAX => {
            return Err(ClickRefusal::TooLong { field: "event_id", limit: EVENT_ID_BYTES_MAX });
        }
        event_id => event_id,
    };
    let ad = id(spare.ad_text, "ad_id", incoming.ad_id.as_deref())?;
    let named =
        incoming.campaign_id.as_deref().map(|named| id(spare.campaign_text, "campaign_id", Some(named))).transpose()?;
    let timestamp = incoming.timestamp.as_deref().ok_or(ClickRefusal::Missing("timestamp"))?;
    let event_time_ms = parse_time(timestamp).ok_or(ClickRefusal::Timestamp)?;
    let campaign =
        named.or_else(|| campaign_of(ad.id, event_time_ms)).ok_or_else(|| ClickRefusal::UnknownAd(ad.written()))?;
    require_timely(event_time_ms, campaign.id, arrival)?;
    let text = |buffer, value: &Option<Cow<'_, str>>| refilled(buffer, value.as_deref().unwrap_or_default());
    let token = String::from_utf8(spare.impression_token).unwrap_or_default();
    Ok(Click {
        click_id: event_id.map_or(0, |event_id| ClickId::foreign(source, campaign.id, event_id).0),
        campaign_id: campaign.id,
        ad_id: ad.id,
        event_time_ms,
        ingest_time_ms: arrival.now_ms,
        event_id: text(spare.event_id, &incoming.event_id),
        source: refilled(spare.source, event_id.map_or("", |_| source)),
        user_id: text(spare.user_id, &incoming.user_id),
        ip_address: text(spare.ip_address, &incoming.ip_address),
        user_agent: refilled(spare.user_agent, storable_agent(incoming.user_agent.as_deref().unwrap_or_default())),
        device_type: text(spare.device_type, &incoming.device_type),
        country: text(spare.country, &incoming.country),
        region: text(spare.region, &incoming.region),
        ad_format: text(spare.ad_format, &incoming.ad_format),
        cost_per_click_micros,
        impression_token: text(token, &incoming.impression_token).into_bytes(),
        evidence,
        ad_text: ad.text,
        campaign_text: campaign.text,
        attributes: std::mem::take(&mut incoming.others.json),
    })
}

fn refilled(mut buffer: String, text: &str) -> String {
    text.clone_into(&mut buffer);
    buffer
}

fn id(buffer: String, field: &'static str, value: Option<&str>) -> Result<TextId, ClickRefusal> {
    let text = value.ok_or(ClickRefusal::Missing(field))?;
    let MarkedId { id, .. } = MarkedId::of(text.as_bytes()).map_err(|error| ClickRefusal::Id { field, error })?;
    Ok(TextId { id, text: refilled(buffer, if is_of_text(id) { text } else { "" }) })
}

fn require_timely(event_time_ms: UnixMillis, campaign: CampaignId, arrival: &Arrival<'_>) -> Result<(), ClickRefusal> {
    let (now_ms, newest_ms, oldest_ms) = (arrival.now_ms, arrival.newest_ms(campaign), arrival.oldest_ms());
    if event_time_ms > newest_ms {
        return Err(ClickRefusal::Ahead { off_ms: event_time_ms - now_ms, limit_ms: newest_ms - now_ms });
    }
    if event_time_ms < oldest_ms {
        return Err(ClickRefusal::Behind { off_ms: now_ms - event_time_ms, limit_ms: now_ms - oldest_ms });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clicktally_proto::click::publisher::publisher_of;
    use clicktally_proto::event_time::EventTimeRules;
    use clicktally_proto::identity::shard_key::Partitioner;
    use clicktally_proto::limits::{IMPRESSION_TOKEN_BYTES_MAX, PUBLISHER_BYTES_MAX, USER_AGENT_BYTES_MAX};
    use proptest::prelude::*;

    use super::*;
    use crate::arrival::BEHIND_MAX_MS;

    const NOW_MS: u64 = 1_700_000_000_000;

    fn checked(json: &str) -> Result<Click, ClickRefusal> {
        checked_by(json, &[])
    }

    fn checked_by(json: &str, rules: &[EventTimeRules]) -> Result<Click, ClickRefusal> {
        let arrival = Arrival { now_ms: NOW_MS, partitioner: Partitioner::new(1), rules, behind_max_ms: BEHIND_MAX_MS };
        let campaign_of = |ad: AdId, _| (ad == 77).then(|| TextId::of("spring").unwrap());
        check_into(Click::default(), &mut IncomingClick::read(json.as_bytes())?, "shop", 0, &arrival, &campaign_of)
    }

    #[test]
    fn nothing_of_a_spare_click_remains() {
        let spare = checked(
            r#"{"event_id": "e", "timestamp": 1700000000, "campaign_id": "c", "ad_id": "a", "user_id": "u", "ip": "::1", "user_agent": "x",
                "device": "d", "country": "US", "region": "r", "format": "f", "cost_per_click": 1, "impression_token": "t", "other": 1}"#,
        );
        let bare = r#"{"timestamp": 1700000001, "campaign_id": 1, "ad_id": 2}"#;
        let arrival =
            Arrival { now_ms: NOW_MS, partitioner: Partitioner::new(1), rules: &[], behind_max_ms: BEHIND_MAX_MS };
        let mut incoming = IncomingClick::read(bare.as_bytes()).unwrap();
        assert_eq!(check_into(spare.unwrap(), &mut incoming, "shop", 0, &arrival, &|_, _| None), checked(bare));
    }

    #[test]
    fn a_full_click_is_accepted_unchanged() {
        let click = checked(
            r#"{"event_id": "e1", "timestamp": "2023-11-14T22:13:20.5Z", "campaign_id": "7", "ad_id": 9, "user_id": 12,
                "ip_address": "2001:db8::1", "user_agent": "Mozilla/5.0 (X11; Linux x86_64)", "country": "US", "cost_per_click": "0.25"}"#,
        )
        .unwrap();
        assert_eq!((click.campaign_id, click.ad_id, click.event_time_ms), (7, 9, NOW_MS + 500));
        assert_eq!((click.event_id.as_str(), click.source.as_str(), click.user_id.as_str()), ("e1", "shop", "12"));
        assert_eq!((click.cost_per_click_micros, click.ingest_time_ms), (250_000, NOW_MS));
    }

    /// As descriptions of this problem show it.
    #[test]
    fn ids_are_texts_fields_have_other_names_and_unknown_ones_are_kept() {
        let click = checked(
            r#"{"event_id": "9f1c", "click_timestamp": "2023-11-14 22:13:20", "campaign_id": "campaign_123", "ad_id": "ad_456",
                "ip": "203.0.113.4", "device": "mobile", "format": "banner", "contry": "US", "cost": 0.5}"#,
        )
        .unwrap();
        assert_eq!((click.ad_text.as_str(), click.campaign_text.as_str()), ("ad_456", "campaign_123"));
        assert_eq!((click.ad_id, click.event_time_ms), (TextId::of("ad_456").unwrap().id, NOW_MS));
        assert_eq!((click.device_type.as_str(), click.ad_format.as_str()), ("mobile", "banner"));
        assert_eq!((click.cost_per_click_micros, click.attributes.as_str()), (0, r#"{"contry":"US","cost":0.5}"#));
    }

    #[test]
    fn an_unusable_optional_value_is_left_out_and_named_and_the_click_stays() {
        let long = |bytes: usize| format!("\"{}\"", "x".repeat(bytes));
        let arrival =
            Arrival { now_ms: NOW_MS, partitioner: Partitioner::new(1), rules: &[], behind_max_ms: BEHIND_MAX_MS };
        let sent = |more: &str| {
            let json = format!(r#"{{"timestamp": 1700000000, "campaign_id": 1, "ad_id": 1, "consent": false{more}}}"#);
            let mut incoming = IncomingClick::read(json.as_bytes()).unwrap();
            (check_into(Click::default(), &mut incoming, "shop", 0, &arrival, &|_, _| None).unwrap(), incoming.dropped)
        };
        let plain = sent("").0;
        for (field, value, why) in [
            ("ip_address", r#""unknown, 10.0.0.1""#, Unusable::Invalid),
            ("country", &long(LABEL_BYTES_MAX + 1), Unusable::TooLong),
            ("region", r#""eu-{region}""#, Unusable::Macro),
            ("device_type", "{}", Unusable::Invalid),
            ("user_agent", r#""\ud800""#, Unusable::Invalid),
            ("user_id", &long(300), Unusable::TooLong),
            ("user_id", r#""shop-${USER}-x""#, Unusable::Macro),
            ("event_id", r#""${AUCTION_ID}-1""#, Unusable::Macro),
            ("publisher", r#""{site}.example""#, Unusable::Macro),
            ("impression_token", &long(IMPRESSION_TOKEN_BYTES_MAX + 1), Unusable::TooLong),
            ("cost_per_click", "-1", Unusable::Invalid),
            ("cost_per_click", r#""1000000.000001""#, Unusable::Invalid),
        ] {
            assert_eq!(sent(&format!(r#", "{field}": {value}"#)), (plain.clone(), vec![(field, why)]));
        }
        assert_eq!(sent(r#", "ip_address": """#), (plain.clone(), vec![]));
        let (forwarded, dropped) = sent(r#", "ip_address": "1.2.3.4, 5.6.7.8, 10.0.0.1""#);
        assert_eq!((forwarded.ip_address.as_str(), dropped), ("5.6.7.8", vec![("ip_address", Unusable::List)]));
        let (cut, dropped) = sent(&format!(r#", "user_agent": {}"#, long(5_000)));
        assert_eq!((cut.user_agent.len(), dropped), (USER_AGENT_BYTES_MAX, vec![("user_agent", Unusable::Cut)]));
        for bytes in 1_000..1_030 {
            let (click, dropped) = sent(&format!(r#", "a": {}"#, long(bytes)));
            assert!(click.attributes.ends_with(r#""consent":false}"#) && click.attributes.len() <= 1_025, "{bytes}");
            assert_eq!(dropped.is_empty(), click.attributes != plain.attributes, "{bytes}");
        }
    }

    #[test]
    fn a_consent_that_is_no_known_word_is_a_refusal_and_the_sender_is_told() {
        for value in ["null", r#""""#, r#""refused""#, &format!(r#""{}""#, "C".repeat(2_000))] {
            let json = format!(r#"{{"consent": {value}}}"#);
            let IncomingClick { others, dropped, .. } = IncomingClick::read(json.as_bytes()).unwrap();
            assert_eq!(
                (others.json.as_str(), dropped),
                (r#"{"consent":false}"#, vec![("consent", Unusable::NoAnswer)])
            );
        }
    }

    #[test]
    fn a_click_is_as_far_from_its_arrival_as_its_group_counts_and_no_millisecond_more() {
        let default_ms = EventTimeRules::default().max_ahead_ms;
        for max_ahead_ms in [default_ms, 30_000, 0] {
            let rules = [EventTimeRules { max_ahead_ms, ..EventTimeRules::default() }];
            let at = |time_ms: u64| {
                let (seconds, millis) = (time_ms / 1_000, time_ms % 1_000);
                let click = format!(r#"{{"timestamp": {seconds}.{millis:03}, "campaign_id": 1, "ad_id": 1}}"#);
                checked_by(&click, &rules)
            };
            for edge in [NOW_MS - BEHIND_MAX_MS, NOW_MS + max_ahead_ms] {
                assert_eq!(at(edge).unwrap().event_time_ms, edge);
            }
            let behind = at(NOW_MS - BEHIND_MAX_MS - 1).unwrap_err();
            assert_eq!(behind, ClickRefusal::Behind { off_ms: BEHIND_MAX_MS + 1, limit_ms: BEHIND_MAX_MS });
            let ahead = at(NOW_MS + max_ahead_ms + 1).unwrap_err();
            assert_eq!(ahead, ClickRefusal::Ahead { off_ms: max_ahead_ms + 1, limit_ms: max_ahead_ms });
            assert_eq!((behind.field(), ahead.field()), (Some("timestamp"), Some("timestamp")));
        }
        let milliseconds = checked(r#"{"timestamp": 1700000000000, "campaign_id": 1, "ad_id": 1}"#).unwrap_err();
        assert!(milliseconds.to_string().contains("not milliseconds"));
    }

    #[test]
    fn each_campaign_is_checked_by_the_rules_of_its_own_group() {
        let partitioner = Partitioner::new(2);
        let strict = EventTimeRules { max_ahead_ms: 0, ..EventTimeRules::default() };
        let arrival = Arrival {
            now_ms: NOW_MS,
            partitioner,
            rules: &[strict, EventTimeRules::default()],
            behind_max_ms: BEHIND_MAX_MS,
        };
        let campaigns = (1..).filter(|campaign| partitioner.group(*campaign).0 == 0).take(3);
        for campaign in campaigns {
            assert_eq!(arrival.newest_ms(campaign), NOW_MS);
        }
        let other = (1..).find(|campaign| partitioner.group(*campaign).0 == 1).unwrap();
        assert_eq!(arrival.newest_ms(other), NOW_MS + EventTimeRules::default().max_ahead_ms);
    }

    #[test]
    fn what_is_missing_or_wrong_is_named() {
        let unknown = checked(r#"{"timestamp": 1700000000, "ad_id": "ad_9"}"#);
        assert_eq!(unknown, Err(ClickRefusal::UnknownAd("ad_9".to_owned())));
        let known = checked(r#"{"timestamp": 1700000000, "ad_id": 77}"#).unwrap();
        assert_eq!((known.campaign_id, known.campaign_text.as_str()), (TextId::of("spring").unwrap().id, "spring"));
        assert_eq!(
            checked(r#"{"timestamp": 1700000000, "campaign_id": 1, "ad_id": ""}"#),
            Err(ClickRefusal::Id { field: "ad_id", error: IdTextError::Empty })
        );
        assert_eq!(checked(r#"{"campaign_id": 1, "ad_id": 1}"#), Err(ClickRefusal::Missing("timestamp")));
    }

    #[test]
    fn two_ids_that_a_float_makes_equal_stay_two() {
        let of = |id: &str| {
            let click = format!(
                r#"{{"event_id": {id}, "user_id": {id}, "timestamp": 1700000000, "campaign_id": 1, "ad_id": 1}}"#
            );
            checked(&click).map(|click| (click.event_id, click.user_id))
        };
        for id in ["18446744073709551616", "18446744073709551617", "\"18446744073709551617\""] {
            let digits = id.trim_matches('"').to_owned();
            assert_eq!(of(id), Ok((digits.clone(), digits)));
        }
        let refusal = of("1.8446744073709552e19").unwrap_err();
        assert_eq!((refusal.field(), refusal.problem_kind()), (Some("event_id"), ProblemKind::ClickFieldInvalid));
    }

    #[test]
    fn a_publisher_is_stored_in_the_attributes_and_a_wrong_one_is_reported_as_ignored() {
        let [url, long] =
            [PUBLISHER_BYTES_MAX, PUBLISHER_BYTES_MAX + 1].map(|bytes| format!("\"{}\"", "x".repeat(bytes)));
        let short = shortened(url.trim_matches('"').into());
        let right = [(r#""news.example""#, "news.example"), ("42", "42"), (r#""a\/b""#, "a/b"), (&url, &short)];
        for (sent, name) in right.into_iter().chain([long.as_str(), r#""a\nb""#, "1.5", "{}"].map(|sent| (sent, ""))) {
            let json = format!(r#"{{"timestamp": 1700000000, "campaign_id": 1, "ad_id": 1, "publisher": {sent}}}"#);
            assert_eq!(publisher_of(&checked(&json).unwrap().attributes), name, "{sent}");
            let others = IncomingClick::read(json.as_bytes()).unwrap().others;
            assert_eq!(others.names.is_empty() && others.too_many.is_none(), !name.is_empty());
        }
    }

    #[test]
    fn a_click_to_be_minted_has_no_source() {
        assert_eq!(checked(r#"{"timestamp": 1700000000, "campaign_id": 1, "ad_id": 1}"#).unwrap().source, "");
    }

    proptest! {
        #[test]
        fn garbage_never_panics(timestamp in ".{0,30}", ad_id in ".{0,30}", price in ".{0,30}", ip in ".{0,30}", now_ms in any::<u64>()) {
            let incoming = IncomingClick {
                timestamp: Some(timestamp.into()),
                ad_id: Some(ad_id.into()),
                campaign_id: Some("7".into()),
                cost_per_click: Some(price.into()),
                ip_address: Some(ip.into()),
                ..IncomingClick::default()
            };
            let arrival = Arrival { now_ms, partitioner: Partitioner::new(1), rules: &[], behind_max_ms: BEHIND_MAX_MS };
            let _ = check_into(Click::default(), &mut incoming.clone(), "shop", 0, &arrival, &|_, _| None);
        }
    }
}
