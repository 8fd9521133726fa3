//! A click without its personal fields. It keeps what decides its validity, its price and who pays.

use std::mem::take;

use clicktally_proto::click::dropped_fields::DroppedFields;
use clicktally_proto::click::invalid_traffic::{EVIDENCE_AUTOMATED, is_invalid};
use clicktally_proto::click::publisher::publisher_of;
use clicktally_proto::click::record::Click;
use clicktally_proto::impression_token::ImpressionToken;
use clicktally_proto::lease::LeaseToken;
use clicktally_proto::signed_price::PriceToken;
use serde_json::Value;

/// Empties the fields that `proto/schema/classes.txt` marks as personal. Idempotent.
pub fn strip(click: &mut Click) -> DroppedFields {
    click.evidence = kept_evidence(click.evidence, click.user_agent.as_bytes());
    click.impression_token = kept_token(&click.impression_token);
    click.attributes = kept_attributes(&click.attributes);
    DroppedFields {
        user_id: Some(take(&mut click.user_id)),
        ip_address: Some(take(&mut click.ip_address)),
        user_agent: Some(take(&mut click.user_agent)),
    }
}

/// Records that the agent is a robot's, so that the click stays invalid without it.
pub fn kept_evidence(evidence: u32, user_agent: &[u8]) -> u32 {
    if evidence == 0 && is_invalid(0, user_agent) { EVIDENCE_AUTOMATED } else { evidence }
}

/// The signed price and the lease id of an impression token. Anything else in it is the sender's own text.
pub fn kept_token(token: &[u8]) -> Vec<u8> {
    let lease = |text: &[u8]| LeaseToken::read(text).map(|lease| lease.to_string()).unwrap_or_default();
    let kept = match PriceToken::read(token) {
        Some(priced) => PriceToken { lease: &lease(priced.lease.as_bytes()), ..priced }.to_string(),
        None => lease(ImpressionToken::read(token).map_or(token, |shown| shown.lease.as_bytes())),
    };
    kept.into_bytes()
}

/// The publisher, after the mark that fraud detection puts first while it only observes. Empty without both.
pub fn kept_attributes(attributes: &str) -> String {
    let reason = attributes.strip_prefix("{\"suspected:").and_then(|rest| rest.split_once("\":null"));
    let reason = reason.filter(|(reason, _)| reason.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_'));
    let mark = reason.map(|(reason, _)| format!("\"suspected:{reason}\":null"));
    let publisher = Some(publisher_of(attributes)).filter(|name| !name.is_empty());
    let publisher = publisher.map(|name| format!("\"publisher\":{}", Value::from(name.as_ref())));
    let kept: Vec<String> = mark.into_iter().chain(publisher).collect();
    if kept.is_empty() { String::new() } else { format!("{{{}}}", kept.join(",")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_keeps_its_price_and_its_lease_and_nothing_else() {
        for (token, kept) in [
            ("price1.420000.k.sig.7-5-2a-9", "price1.420000.k.sig.7-5-2a-9"),
            ("price1.420000.k.sig.ann", "price1.420000.k.sig"),
            ("shown1.2000.k.sig.7-5-2a-9", "7-5-2a-9"),
            ("shown1.2000.k.sig", ""),
            ("7-5-2a-9", "7-5-2a-9"),
            ("session-of-ann", ""),
        ] {
            assert_eq!(kept_token(token.as_bytes()), kept.as_bytes(), "{token}");
            assert_eq!(kept_token(kept.as_bytes()), kept.as_bytes());
        }
    }

    #[test]
    fn attributes_keep_the_publisher_and_the_mark_of_fraud() {
        for (attributes, kept) in [
            (r#"{"email":"ann@example.com"}"#, ""),
            (r#"{"email":"ann","publisher":"a\"b"}"#, r#"{"publisher":"a\"b"}"#),
            (
                r#"{"suspected:denied_user":null,"publisher":7,"z":1}"#,
                r#"{"suspected:denied_user":null,"publisher":"7"}"#,
            ),
            (r#"{"suspected:x":"ann","y":null}"#, ""),
        ] {
            assert_eq!((kept_attributes(attributes).as_str(), kept_attributes(kept).as_str()), (kept, kept));
        }
    }

    #[test]
    fn a_click_is_as_valid_without_its_agent_as_with_it() {
        let person = "Mozilla/5.0 (X11; Linux x86_64; rv:130.0) Gecko/20100101 Firefox/130.0";
        for (agent, evidence, kept) in [(person, 0, 0), ("Googlebot/2.1", 0, 1), ("Googlebot/2.1", 8, 8)] {
            let mut click = Click { user_agent: agent.to_owned(), evidence, ..Click::default() };
            strip(&mut click);
            assert_eq!(click, Click { evidence: kept, ..Click::default() });
        }
    }
}
