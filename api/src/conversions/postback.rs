//! `/v1/postback?t=TOKEN`: one conversion in the parameters of a URL, from a shop's server or from a pixel.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::header;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use clicktally_attribution::conversion::Conversion;
use clicktally_capture::json_scalar::text_id;

use super::post_conversions::{AcceptedConversions, may_link, record_of};
use super::postback_query::PostbackQuery;
use crate::access::client_address::Client;
use crate::access::signed_link::Postback;
use crate::problem::{Problem, ProblemKind};
use crate::quality::doubt::{Cause, Doubt, LinkKind};
use crate::state::ApiState;

/// One transparent pixel.
pub(crate) const GIF: &[u8] =
    b"GIF89a\x01\0\x01\0\x80\0\0\0\0\0\xff\xff\xff!\xf9\x04\x01\0\0\0\0,\0\0\0\0\x01\0\x01\0\0\x02\x02D\x01\0;";

/// Report a conversion by postback or pixel
///
/// Accepts one conversion of the advertiser that is signed in the token. An `event_id` counts once, so the request is
/// safe to retry. Without `click_id` and `user_id` the conversion is unattributed. A later report may add the `click_id`
/// or the value that the first lacked. An optional value that is not valid is left out, and shown in `warnings` and in
/// data quality. A request for an image gets a transparent GIF.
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
        ("consent" = Option<String>, Query, description = "unless it is 1, true or absent, click_id and user_id are not stored"),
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
    let now_ms = state.clock.now_ms();
    let note = |advertiser: &str, doubts| state.quality.add_doubts(LinkKind::Postback, advertiser, now_ms, doubts);
    let signed = state.links.keys().read_query::<Postback>(query).map(|(signed, _)| signed);
    let signed = signed.map_err(|error| {
        note("", vec![Doubt::new(Cause::BadToken, "t", "")]);
        Problem::invalid(format!("{error} (see `clicktally link postback`)"))
    })?;
    let advertiser = text_id("advertiser_id", &signed.advertiser_id).map_err(Problem::invalid)?;
    let PostbackQuery { conversion, mut doubts } = PostbackQuery::read(query, advertiser, now_ms, may_link(headers));
    let warnings = doubts.iter().map(|doubt| doubt.cause.told(&doubt.parameter)).collect();
    let stored = match conversion {
        Some(conversion) => store(&state, &request, &signed, conversion).await.inspect_err(|problem| {
            doubts.push(Doubt::of_request(if problem.status == 429 { Cause::RateLimited } else { Cause::NotStored }));
        }),
        None => Err(Problem::invalid("event_id is missing, a macro, or longer than 256 bytes: send the order's id")),
    };
    note(&signed.advertiser_id, doubts);
    stored?;

    let no_store = (header::CACHE_CONTROL, "no-store");
    if headers.get(header::ACCEPT).is_some_and(|types| types.as_bytes().starts_with(b"image/")) {
        return Ok(([no_store, (header::CONTENT_TYPE, "image/gif")], GIF).into_response());
    }
    Ok(([no_store], Json(AcceptedConversions { accepted: 1, errors: Vec::new(), warnings })).into_response())
}

async fn store(state: &ApiState, request: &Parts, signed: &Postback, conversion: Conversion) -> Result<(), Problem> {
    state.address_rates.take(Client::of(request, state.links.trusted_proxies), 1, state.clock.monotonic())?;
    state.address_rates.take_postback(signed, state.clock.monotonic())?;
    let full = "this node has reached its limit of captures in flight: try another node";
    let _slot = state.capture_slots.take().ok_or_else(|| Problem::new(ProblemKind::Overloaded, full))?;
    state.publish("conversion", vec![record_of(state, conversion)], &[]).await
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
