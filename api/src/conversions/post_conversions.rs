//! `POST /v1/conversions`: read, check, publish, answer.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode};
use clicktally_attribution::conversion::{Conversion, TOPIC};
use clicktally_capture::source_name::ANONYMOUS;
use clicktally_proto::click_log::OutRecord;
use serde::Serialize;
use utoipa::ToSchema;

use super::conversion_input::{ConversionInput, read_conversion};
use crate::access::client_address::Client;
use crate::access::principal::{Advertisers, Principal};
use crate::problem::{ItemError, Problem, ProblemKind};
use crate::request::body_bytes::BodyBytes;
use crate::request::json_items::{cut_items, is_ndjson};
use crate::state::ApiState;

/// The most conversions of one request.
const ITEMS_MAX: usize = 1_000;

#[derive(Debug, Serialize, ToSchema)]
pub struct AcceptedConversions {
    /// How many conversions and retractions of this request are durable now, repeats too.
    pub accepted: usize,
    /// The items that were refused, and why. The others are not affected.
    pub errors: Vec<ItemError>,
    /// The parameters of a postback that were left out, and why.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub warnings: Vec<String>,
}

/// Send conversions
///
/// Accepts one conversion, an array of up to 1,000, or one per line. An `event_id` counts once for its advertiser, so
/// the request is safe to retry. After a refund, send the conversion again with `"retracted": true`. The next nightly
/// run attributes conversions to clicks.
#[utoipa::path(
    post, path = "/v1/conversions", tag = "capture",
    params(("Sec-GPC" = Option<String>, Header, description = "1: user_id and click_id are not stored")),
    request_body(content = Vec<ConversionInput>, description = "One conversion, an array of up to 1,000, or one per line (application/x-ndjson)"),
    responses(
        (status = 202, description = "Durable in the log, except those listed under `errors`", body = AcceptedConversions),
        (status = 400, description = "No conversion of the request is valid", body = Problem),
        (status = 401, description = "No known bearer token", body = Problem),
        (status = 403, description = "The caller is neither an advertiser nor an ad server, or a node without keys refuses a stranger", body = Problem),
        (status = 413, description = "More than 1 MiB (also decompressed) or more than 1,000 conversions", body = Problem),
        (status = 429, description = "The client's address exceeded its rate limit", body = Problem),
        (status = 503, description = "Not acknowledged; repeat the request", body = Problem),
    )
)]
pub async fn post_conversions(
    State(state): State<Arc<ApiState>>,
    advertisers: Advertisers,
    request: Request,
) -> Result<(StatusCode, Json<AcceptedConversions>), Problem> {
    // The caller is known before a byte of the body is read.
    let (head, body) = request.into_parts();
    let headers = &head.headers;
    let unknown = || Problem::new(ProblemKind::Unauthorized, "send 'Authorization: Bearer TOKEN'");
    let has_key = head.extensions.get::<Principal>().is_some();
    let is_anonymous = !has_key && state.sources.authenticate(headers).ok_or_else(unknown)? == ANONYMOUS;
    let BodyBytes(body) = BodyBytes::read(headers, body).await?;
    let full = "this node has reached its limit of captures in flight: try another node";
    let _slot = state.capture_slots.take().ok_or_else(|| Problem::new(ProblemKind::Overloaded, full))?;
    let items = cut_items(&body, is_ndjson(headers), ITEMS_MAX)?;
    if is_anonymous {
        let client = Client::of(&head, state.links.trusted_proxies);
        state.address_rates.take(client, items.len(), state.clock.monotonic())?;
    }

    let (now_ms, may_link) = (state.clock.now_ms(), may_link(headers));
    let (mut records, mut errors) = (Vec::new(), Vec::new());
    for (index, item) in items.into_iter().enumerate() {
        match read_conversion(item, now_ms, may_link) {
            Ok(read) if !advertisers.has(read.advertiser_id) => {
                let detail = "advertiser_id must be that of the caller's key";
                errors.push(ItemError::new(index, Some("advertiser_id"), ProblemKind::Forbidden, detail));
            }
            Ok(read) => records.push(record_of(&state, read)),
            Err((field, detail)) => errors.push(ItemError::new(index, field, ProblemKind::InvalidRequest, detail)),
        }
    }
    let accepted = records.len();
    state.publish("conversion", records, &errors).await?;
    Ok((StatusCode::ACCEPTED, Json(AcceptedConversions { accepted, errors, warnings: Vec::new() })))
}

pub(super) fn may_link(headers: &HeaderMap) -> bool {
    !headers.get_all("sec-gpc").iter().any(|value| value == "1")
}

/// The id of a user who has opted out is not stored.
pub(super) fn record_of(state: &ApiState, mut conversion: Conversion) -> OutRecord {
    if state.hidden.refused().has_user(conversion.user_id.as_str()) {
        conversion.user_id.clear();
    }
    OutRecord { topic: TOPIC, partition: Some(0), key: Vec::new(), value: conversion.record() }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use clicktally_proto::clock::SystemClock;
    use serde_json::{Value, json};
    use tower::ServiceExt;

    use super::*;
    use crate::access::access_file::tests::one_key_each;
    use crate::access::gate::Gate;
    use crate::router::router;
    use crate::router::tests::state_of;
    use crate::state::Roles;

    #[tokio::test]
    async fn an_advertiser_sends_only_its_own_conversions_and_an_ad_server_those_of_all() {
        let (rules, keys) = one_key_each();
        let gate = Some(Arc::new(Gate::new(rules, Arc::new(SystemClock))));
        let state = state_of(Roles { capture: true, serve: false }, Default::default());
        let node = router(ApiState { gate, ..state });
        let of = |id: u64| json!({"event_id": "e", "timestamp": 1_700_000_000, "advertiser_id": id, "user_id": "u"});
        let body = json!([of(7), of(8), {}]).to_string();
        let (advertiser, ad_server, finance) = (keys[0].as_str(), keys[1].as_str(), keys[2].as_str());
        for (key, status, accepted) in
            [(advertiser, 202, Some(1)), (ad_server, 202, Some(2)), (finance, 403, None), ("unknown", 401, None)]
        {
            let request = Request::post("/v1/conversions").header("authorization", format!("Bearer {key}"));
            let response = node.clone().oneshot(request.body(Body::from(body.clone())).unwrap()).await.unwrap();
            assert_eq!(response.status().as_u16(), status);
            let answer = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
            assert_eq!(serde_json::from_slice::<Value>(&answer).unwrap()["accepted"].as_u64(), accepted);
        }
    }
}
