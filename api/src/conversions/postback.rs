//! `/v1/postback?t=TOKEN`: one conversion in the parameters of a URL, from a shop's server or from a pixel.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Json;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::text::decimal::{Finer, parse_scaled};
use serde_json::{Value, json};

use super::conversion_input::read_conversion;
use super::post_conversions::{AcceptedConversions, may_link, record_of};
use crate::access::client_address::client_address;
use crate::access::signed_link::Postback;
use crate::problem::{Problem, ProblemKind};
use crate::request::pasted_query::{decoded, filled, is_macro, pairs};
use crate::state::ApiState;

/// One transparent pixel.
const GIF: &[u8] =
    b"GIF89a\x01\0\x01\0\x80\0\0\0\0\0\xff\xff\xff!\xf9\x04\x01\0\0\0\0,\0\0\0\0\x01\0\x01\0\0\x02\x02D\x01\0;";

/// Report a conversion by postback or pixel
///
/// Accepts one conversion of the advertiser that is signed in the token. An `event_id` counts once, so the request is
/// safe to retry. Without `click_id` and `user_id` the conversion is unattributed. An unfilled macro is no value. A
/// request for an image gets a transparent GIF.
#[utoipa::path(
    get, path = "/v1/postback", tag = "capture",
    params(
        ("t" = String, Query, description = "The token of `clicktally link postback`"),
        ("event_id" = String, Query, description = "the order's id"),
        ("click_id" = Option<String>, Query, description = "as a link or a tracker passed it to the landing page"),
        ("value" = Option<String>, Query, description = "in units, such as 19.99"),
        ("currency" = Option<String>, Query, description = "ISO 4217; required with value"),
        ("goal" = Option<String>, Query, description = "the kind of conversion, such as purchase"),
        ("user_id" = Option<String>, Query, description = "as the user's clicks have it"),
        ("consent" = Option<String>, Query, description = "with 0 or false, click_id and user_id are not stored"),
    ),
    responses(
        (status = 200, description = "Durable in the log", body = AcceptedConversions),
        (status = 429, description = "The client's address or this URL exceeded its rate limit", body = Problem),
        (status = 503, description = "Not acknowledged; repeat the request", body = Problem),
    )
)]
pub async fn get_postback(State(state): State<Arc<ApiState>>, request: Request) -> Result<Response, Problem> {
    let (request, _) = request.into_parts();
    let (query, headers) = (request.uri.query().unwrap_or_default(), &request.headers);
    let signed = state.links.keys().read_query::<Postback>(query).map(|(signed, _)| signed);
    let signed = signed.map_err(|error| Problem::invalid(format!("{error} (see `clicktally link postback`)")))?;
    if let Some(ConnectInfo(peer)) = request.extensions.get::<ConnectInfo<SocketAddr>>() {
        let client = client_address(peer.ip(), headers, state.links.trusted_proxies).unwrap_or(peer.ip());
        state.address_rates.take(client, 1, state.clock.monotonic())?;
    }
    state.address_rates.take_postback(&signed, state.clock.monotonic())?;
    let full = "this node has reached its limit of captures in flight: try another node";
    let _slot = state.capture_slots.take().ok_or_else(|| Problem::new(ProblemKind::Overloaded, full))?;
    let now_ms = state.clock.now_ms();
    let conversion = conversion_of(query, &signed.advertiser_id, now_ms).map_err(Problem::invalid)?;
    let read = read_conversion(conversion.to_string().as_bytes(), now_ms, may_link(headers));
    let read = read.map_err(|(_, detail)| Problem::invalid(detail))?;
    state.publish("conversion", vec![record_of(&state, read)], &[]).await?;

    let no_store = (header::CACHE_CONTROL, "no-store");
    if headers.get(header::ACCEPT).is_some_and(|types| types.as_bytes().starts_with(b"image/")) {
        return Ok(([no_store, (header::CONTENT_TYPE, "image/gif")], GIF).into_response());
    }
    Ok(([no_store], Json(AcceptedConversions { accepted: 1, errors: Vec::new() })).into_response())
}

/// Report a conversion with POST
///
/// Does the same as `GET /v1/postback`, with the same parameters in the URL. The body is ignored.
#[utoipa::path(
    post, path = "/v1/postback", tag = "capture", params(("t" = String, Query, description = "The token of `clicktally link postback`")),
    responses(
        (status = 200, description = "Durable in the log", body = AcceptedConversions),
        (status = 429, description = "The client's address or this URL exceeded its rate limit", body = Problem),
        (status = 503, description = "Not acknowledged; repeat the request", body = Problem),
    )
)]
pub async fn post_postback(state: State<Arc<ApiState>>, request: Request) -> Result<Response, Problem> {
    get_postback(state, request).await
}

/// The conversion as `POST /v1/conversions` takes it. The URL may be public, so it can neither retract one, nor
/// replace one by an earlier time.
fn conversion_of(query: &str, advertiser_id: &str, now_ms: UnixMillis) -> Result<Value, String> {
    let sent: BTreeMap<&str, &str> = pairs(query).filter(|(_, value)| !value.is_empty() && !is_macro(value)).collect();
    let text = |name: &str| sent.get(name).map(|value| decoded(value));
    let id = |name: &str| sent.get(name).and_then(|value| filled(value));
    let money = |amount: &str| {
        let micros = parse_scaled(amount.trim(), 6, Finer::Truncate);
        let micros = micros.map_err(|_| "value must be an amount like 19.99, with a point and no separators")?;
        let currency = text("currency").ok_or("currency is missing: add one of ISO 4217, such as currency=USD")?;
        Ok::<_, &str>(json!({"amount_micros": micros, "currency": currency.trim().to_uppercase()}))
    };
    // A shop's pixel also reports the orders that no ad has brought.
    let is_linked = id("click_id").or(id("user_id")).is_some();
    Ok(json!({
        "advertiser_id": advertiser_id, "event_id": id("event_id"), "click_id": id("click_id"), "user_id": id("user_id"),
        "timestamp": now_ms / 1_000,
        "value": text("value").as_deref().map(money).transpose()?, "goal": text("goal"),
        "consent": if is_linked { text("consent") } else { Some("false".into()) },
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_postback_has_units_and_may_lack_a_click_but_not_its_order() {
        let read = |query: &str| {
            let conversion = conversion_of(query, "acme", 1_800_000_000_000)?.to_string();
            read_conversion(conversion.as_bytes(), 1_800_000_000_000, true).map_err(|(_, detail)| detail)
        };
        let sale = read("t=a.b.c&amp;click_id=7&event_id=%23o+1&value=19.99&currency=eur&retracted=true").unwrap();
        assert_eq!((sale.click_id, sale.event_id.as_str(), sale.retracted), (Some(7), "#o 1", false));
        assert_eq!(
            sale.value.map(|money| (money.amount_micros, money.currency.to_string())),
            Some((19_990_000, "EUR".into()))
        );
        for query in [
            "event_id=1&click_id={click_id}&value={total}",
            "event_id=1&click_id=null",
            "event_id=1&click_id=7&consent=0",
        ] {
            assert!(read(query).is_ok_and(|read| read.click_id.is_none() && read.value.is_none()), "{query}");
        }
        for (query, told) in [
            ("event_id={order}", "event_id is missing"),
            ("event_id=1&value=19,99&currency=EUR", "like 19.99"),
            ("event_id=1&value=1", "currency is missing"),
        ] {
            assert!(read(query).is_err_and(|detail| detail.contains(told)), "{query}");
        }
    }
}
