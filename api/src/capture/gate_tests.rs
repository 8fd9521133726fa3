//! The gate, with the real link keys.

use std::net::IpAddr;

use clicktally_capture::arrival::Arrival;
use clicktally_capture::batch::Batch;
use clicktally_capture::click_fields::{ClickRefusal, IncomingClick};
use clicktally_capture::gate::Gate;
use clicktally_capture::inline_rules::InlineRules;
use clicktally_capture::origin::Origin;
use clicktally_capture::signatures::{PricedEvent, check_price};
use clicktally_fraud_marks::evidence::{InlineMark, of_click};
use clicktally_fraud_marks::lists::{ActorKey, Lists, Range, SharedLists};
use clicktally_fraud_marks::mode::Mode;
use clicktally_fraud_marks::reason::Reason;
use clicktally_proto::click::agent_rules::{AgentPattern, AgentRules};
use clicktally_proto::click::record::Click;
use clicktally_proto::click::view::decode_record_owned;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::signed_price::SignedPrice;
use serde_json::{Value, json};

use crate::access::signed_link::{LinkKeys, secret_text};

const NOW_MS: u64 = 1_700_000_000_000;

fn arrival() -> Arrival<'static> {
    Arrival { now_ms: NOW_MS, partitioner: Partitioner::new(1), rules: &[], behind_max_ms: 300_000 }
}

/// The program in docs/guides/prices.md makes it, with 32 bytes of 7 as the secret.
const PRICE: &str = "price1.420000.k.en7M5xBHS3h2ysqu1i5qg0bg6-f5I5NlTRBw1CPJkl0";

fn keys(secret: u8) -> LinkKeys {
    LinkKeys::new(&[("k".to_owned(), secret_text([secret; 32]))].into()).unwrap()
}

fn checked(campaign_id: u64, event_id: &str, token: &str, keys: &LinkKeys) -> Result<(), ClickRefusal> {
    let (event_id, impression_token) = (event_id.to_owned(), token.into());
    check_price(&Click { campaign_id, event_id, impression_token, ..Click::default() }, keys)
}

#[test]
fn a_price_holds_only_for_the_click_that_it_was_signed_for() {
    let (own, price) = (keys(7), SignedPrice::of_micros(420_000).unwrap());
    assert_eq!(own.sign_price(PricedEvent { campaign: "7", event_id: "e1" }, price, "").unwrap(), PRICE);
    for token in [PRICE, &format!("{PRICE}.7-5-2a-9"), "7-5-2a-9", ""] {
        assert_eq!(checked(7, "e1", token, &own), Ok(()), "{token}");
    }
    for forged in [
        checked(8, "e1", PRICE, &own),
        checked(7, "e2", PRICE, &own),
        checked(7, "e1", &PRICE.replace("420000", "10000"), &own),
        checked(7, "e1", "price1.420000.k.", &own),
        checked(7, "e1", PRICE, &keys(8)),
        checked(7, "e1", PRICE, &LinkKeys::default()),
    ] {
        assert_eq!(forged, Err(ClickRefusal::PriceTokenForged));
    }
    assert_eq!(checked(7, "", PRICE, &own), Err(ClickRefusal::Missing("event_id")));
    assert_eq!(checked(7, "e1", &PRICE.replace("420000", "420001"), &own), Err(ClickRefusal::PriceTokenMalformed));
}

/// The program in docs/guides/sending-clicks.md makes it, with 32 bytes of 7 as the secret.
const TOKEN: &str = "shown1.2000.k.DKicCjbdqCYoXpAW40CCedezmVmlbUOcROk20g3WdiY";

/// The source `shop` needs tokens. The user `mallory` and 192.0.2.0/24 are denied. A kiosk is a person, and Acme
/// a robot.
pub(crate) fn gate(mode: Mode) -> Gate {
    let lists = Lists {
        denied_actors: [ActorKey::of_user("mallory")].into_iter().collect(),
        denied_ranges: Range::parse("192.0.2.0/24").into_iter().collect(),
        ..Lists::default()
    };
    let patterns = |text| AgentPattern::parse(text).into_iter().collect();
    let agents = AgentRules { allowed: patterns("^kiosk"), robots: patterns("acme") };
    let rules = InlineRules {
        mode,
        token_sources: vec!["shop".to_owned()],
        lists: SharedLists::new(lists),
        agents,
        ..InlineRules::default()
    };
    Gate { rules, ..Gate::default() }
}

#[test]
fn the_operators_agents_apply_also_in_the_mode_off() {
    let mut clicks = ["Kiosk/1", "Mozilla/5.0 (X11; Linux) Acme/1"]
        .map(|agent| Click { user_agent: agent.to_owned(), ..Click::default() });
    gate(Mode::Off).complete(&mut clicks, &Batch::new(Origin::Posted, "news", arrival(), &keys(7)));
    assert_eq!(clicks.map(|click| of_click(click.evidence, click.user_agent, "").is_some()), [false, true]);
}

#[test]
fn a_token_holds_for_one_click_and_a_denied_click_is_marked_whatever_its_token() {
    let good = Click { campaign_id: 7, event_id: "e1".to_owned(), impression_token: TOKEN.into(), ..Click::default() };
    let with_token = |token: &str| Click { impression_token: token.into(), ..good.clone() };
    for (click, source, client, reason) in [
        (good.clone(), "shop", None, None),
        (with_token(&format!("{TOKEN}.7-5-2a-9")), "shop", None, None),
        (with_token(""), "news", None, None),
        (with_token(""), "shop", None, Some(Reason::MissingToken)),
        (with_token("7-5-2a-9"), "shop", None, Some(Reason::ForgedToken)),
        (with_token(&TOKEN.replace(".2000.", ".3000.")), "shop", None, Some(Reason::ForgedToken)),
        (Click { campaign_id: 8, ..good.clone() }, "shop", None, Some(Reason::ForgedToken)),
        (Click { event_id: "e2".to_owned(), ..good.clone() }, "shop", None, Some(Reason::ForgedToken)),
        (Click { event_time_ms: 2_000_000, ..good.clone() }, "shop", None, Some(Reason::ForgedToken)),
        (Click { user_id: "mallory".to_owned(), ..good.clone() }, "shop", None, Some(Reason::DeniedUser)),
        (Click { ip_address: "192.0.2.1".to_owned(), ..good.clone() }, "news", None, Some(Reason::DeniedAddress)),
        (good.clone(), "anonymous", Some(IpAddr::from([192, 0, 2, 1])), Some(Reason::DeniedAddress)),
    ] {
        for (mode, is_enforced) in [(Mode::Observe, false), (Mode::Enforce, true)] {
            let mut clicks = [click.clone()];
            gate(mode)
                .complete(&mut clicks, &Batch { client, ..Batch::new(Origin::Posted, source, arrival(), &keys(7)) });
            let expected = reason.map(|reason| InlineMark { reason, is_enforced });
            assert_eq!(of_click(clicks[0].evidence, "", &clicks[0].attributes), expected, "{click:?}");
        }
    }
}

/// The stored click by each way in. `None`: it is refused.
fn by_each_origin(field: &str, value: &Value) -> Vec<Option<Click>> {
    let mut sent = json!({"event_id": "e", "timestamp": NOW_MS / 1_000, "campaign_id": "spring", "ad_id": "ad"});
    sent[field] = value.clone();
    let (json, gate, keys) = (sent.to_string(), gate(Mode::Enforce), keys(7));
    let batch = |origin| Batch::new(origin, "", arrival(), &keys);
    let admitted = [Origin::Posted, Origin::Tracked, Origin::Watched, Origin::Imported].map(|origin| {
        let admitted = gate.admit(vec![IncomingClick::read(json.as_bytes())], &batch(origin), Vec::new());
        admitted.only().ok().map(|(click, _)| click)
    });
    let produced = decode_record_owned(json.as_bytes()).ok().map(|mut clicks| {
        gate.complete(&mut clicks, &batch(Origin::Produced));
        Click { ingest_time_ms: NOW_MS, ..clicks.remove(0) }
    });
    admitted.into_iter().chain([produced]).collect()
}

#[test]
fn a_field_has_the_same_outcome_by_every_origin() {
    let bare = by_each_origin("other", &Value::Null);
    assert!(bare.iter().all(|click| click.is_some() && *click == bare[0]));
    let no_values = ["NULL", "\\N", "undefined", "None"].map(Value::from);
    for field in ["event_id", "timestamp", "campaign_id", "ad_id"] {
        for value in no_values.iter().chain(&[json!(null), json!([1])]) {
            assert_eq!(by_each_origin(field, value), vec![None; 5], "{field}: {value}");
        }
    }
    let optional = ["user_id", "ip_address", "user_agent", "device_type", "country", "region", "ad_format"];
    for field in optional.into_iter().chain(["cost_per_click", "impression_token", "publisher"]) {
        for value in &no_values {
            assert_eq!(by_each_origin(field, value), bare, "{field}: {value}");
        }
    }
    let long = "x".repeat(300);
    for (field, value, is_kept) in [
        ("user_id", json!(7), true),
        ("user_id", json!("u-${ID}-7"), false),
        ("user_id", json!(long), false),
        ("ip_address", json!("203.0.113.7"), true),
        ("ip_address", json!("shop.example"), false),
        ("user_agent", json!(7), false),
        ("country", json!("NA"), true),
        ("country", json!("{country}"), false),
        ("ad_format", json!("[DE] banner [mobile]"), true),
        ("ad_format", json!(long), false),
        ("publisher", json!("[DE] News [mobile]"), true),
        ("publisher", json!("${SITE}"), false),
        ("cost_per_click", json!(0.25), true),
        ("cost_per_click", json!(-1), false),
    ] {
        let clicks = by_each_origin(field, &value);
        assert!(clicks.iter().all(|click| click.is_some() && *click == clicks[0]), "{field}: {clicks:?}");
        assert_eq!(clicks != bare, is_kept, "{field}: {value}");
    }
}
