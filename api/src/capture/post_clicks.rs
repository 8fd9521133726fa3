//! `POST /v1/clicks`: read, check, identify, pack, publish, answer. The answer is 202 only for clicks that are
//! stored as the request asks.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode};
use clicktally_capture::arrival::Arrival;
use clicktally_capture::batch::Batch;
use clicktally_capture::click_fields::IncomingClick;
use clicktally_capture::gate::{Admitted, Receipt};
use clicktally_capture::origin::Origin;
use clicktally_capture::source_name::ANONYMOUS;
use clicktally_proto::click::invalid_traffic::EVIDENCE_AUTOMATED;
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::ids::ClickId;
use prometheus::IntCounter;
use serde::Serialize;
use utoipa::ToSchema;

use super::ack::Ack;
use super::body_items::read_items;
use super::capture_metrics::{CAPTURE_CLICKS, CAPTURE_DUPLICATES, CAPTURE_SECONDS};
use super::keyed_request::name_clicks;
use super::remarks::{Remarks, is_too_old};
use super::shared_addresses::CLIENT_CLICKS;
use crate::access::capture_slots::SMALL_ITEMS_MAX;
use crate::access::client_address::Client;
use crate::access::principal::{Advertisers, Principal};
use crate::access::source::source_of;
use crate::problem::{ItemError, Problem, ProblemKind};
use crate::quality::findings::Findings;
use crate::request::body_bytes::BodyBytes;
use crate::request::idempotency::idempotency_key;
use crate::request::json_items::is_ndjson;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::state::recent_clicks::{Seen, Visitor};

#[derive(Debug, Serialize, ToSchema)]
pub struct Captured {
    /// How many clicks of this request are stored now.
    pub accepted: usize,
    /// Where they are. A node whose spool is full answers `ack=fast` with `durable`.
    pub ack: Ack,
    pub results: Vec<CapturedClick>,
    /// The items that were refused, and why. Repeating them unchanged cannot succeed.
    pub errors: Vec<ItemError>,
    /// Fields of accepted clicks that this version does not know. They are archived, and nothing else reads them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub ignored_fields: BTreeSet<String>,
    /// The ignored fields that differ from a known field by one letter, or as `eventId` does, with that field's name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub misspelt_fields: BTreeMap<String, &'static str>,
    #[serde(flatten)]
    #[schema(inline)]
    pub remarks: Remarks,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct CapturedClick {
    /// Position in the request, from 0.
    pub index: usize,
    /// A decimal string: it may exceed what JavaScript holds exactly.
    #[serde(serialize_with = "as_digits")]
    #[schema(value_type = String)]
    pub click_id: u64,
    /// True if the same click came earlier in this request, or to this node in the last five minutes. A node that is
    /// busy or was restarted forgets sooner. Every click is counted once, whatever this says.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub duplicate: bool,
    /// Its campaign does not exist, a field was dropped, it is very old, or it has the `event_id` of another click. Absent if all is well.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

#[allow(clippy::trivially_copy_pass_by_ref)] // Serde passes a reference.
fn as_digits<S: serde::Serializer>(id: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(id)
}

/// Send clicks
///
/// Accepts one click, an array of up to 1,000, or one click per line. Give each click an `event_id`: a retry with the
/// same `event_id` and campaign is counted once. An `Idempotency-Key` does the same for clicks without one. An invalid
/// click is listed under `errors` and does not affect the others. `timestamp` must be close to the time of arrival, so
/// replace the one in the example.
#[utoipa::path(
    post, path = "/v1/clicks", tag = "capture",
    params(
        ("ack" = Option<Ack>, Query, description = "where the clicks are stored before the response is sent; default durable"),
        ("Idempotency-Key" = Option<String>, Header, description = "if the same caller repeats the same clicks with the same key, they count once"),
        ("Sec-GPC" = Option<String>, Header, description = "1: the personal fields of these clicks are not stored"),
    ),
    request_body(content = Vec<IncomingClick<'_>>, description = "One click, an array of up to 1,000, or one per line (application/x-ndjson)"),
    responses(
        (status = 202, description = "Stored, except those listed under `errors`", body = Captured),
        (status = 400, description = "No click of the request is valid", body = Problem),
        (status = 401, description = "No known bearer token", body = Problem),
        (status = 403, description = "The caller is not a named ad server, or a node without keys refuses a stranger", body = Problem),
        (status = 413, description = "More than 1 MiB (also decompressed) or more than 1,000 clicks", body = Problem),
        (status = 429, description = "The client's address exceeded its rate limit. Retry-After, RateLimit and RateLimit-Policy say when to retry", body = Problem),
        (status = 503, description = "Not acknowledged; repeat the request with the same event ids", body = Problem),
    )
)]
pub async fn post_clicks(
    State(state): State<Arc<ApiState>>,
    QueryParameters(parameters): QueryParameters,
    request: Request,
) -> Result<(StatusCode, Json<Captured>), Problem> {
    // Who asks, and whether there is room, is decided before a byte of the body is read.
    let (head, body) = request.into_parts();
    let headers = &head.headers;
    let principal = head.extensions.get::<Principal>();
    let unknown = || Problem::new(ProblemKind::Unauthorized, "send 'Authorization: Bearer TOKEN'");
    let source = match principal {
        Some(principal) => source_of(principal)?,
        None => state.sources.authenticate(headers).ok_or_else(unknown)?,
    };
    let ack = Ack::of(&parameters)?;
    let key = idempotency_key(headers)?;
    ack.require_room(&state)?;
    let note_unreadable = || state.quality.add(source, state.clock.now_ms(), Findings::of_unread("unreadable_body"));
    let BodyBytes(body) = BodyBytes::read(headers, body).await.inspect_err(|problem| {
        if problem.status < 500 {
            note_unreadable();
        }
    })?;
    // Only now, because a client that sends slowly must not hold the slot of another.
    let mut slots = ack.take_slots(&state, body.len())?;
    let mut items = read_items(&body, is_ndjson(headers)).inspect_err(|_| note_unreadable())?;
    if items.len() > SMALL_ITEMS_MAX && slots.num_permits() == 1 {
        slots = ack.take_slots(&state, usize::MAX)?;
    }
    if let Some(key) = key {
        name_clicks(&mut items, key);
    }
    // An ad server with a token sends the clicks of all its users from one address.
    let client = (source == ANONYMOUS).then(|| Client::of(&head, state.links.trusted_proxies));
    if let Some(client) = client {
        // A program of this machine has no limit to share.
        if !client.is_local {
            CLIENT_CLICKS.count(client.address, items.len());
        }
        let taken = state.address_rates.take(client, items.len(), state.clock.monotonic());
        taken.inspect_err(|_| count("limited", items.len()))?;
    }

    if let Some(copy) = &state.catalogue_copy
        && items.iter().flatten().any(|click| copy.lacks_ad_of(click))
    {
        copy.refresh().await;
    }
    let rules = state.group_rules.of(&state.groups).ok_or_else(|| {
        Problem::new(ProblemKind::NotReady, "this node does not know the settings of every group yet: retry")
    })?;
    let behind_max_ms = if source == ANONYMOUS { state.age_limits.anonymous_ms } else { state.age_limits.named_ms };
    let arrival = Arrival { now_ms: state.clock.now_ms(), partitioner: state.partitioner, rules, behind_max_ms };
    let evidence =
        if client.is_some_and(Client::has_forged_address) { EVIDENCE_AUTOMATED } else { evidence_of(headers) };
    let keys = state.links.keys();
    let advertisers = Advertisers::of(principal);
    // A campaign that has not reached this node yet must not lose its clicks.
    let may_send =
        |campaign| advertisers.are_all() || state.owner_of(campaign).is_none_or(|owner| advertisers.has(owner));
    let mut sorted = {
        let lacks_worker_id = Cell::new(false);
        let mint = || {
            let id = state.minter.mint(arrival.now_ms);
            lacks_worker_id.set(lacks_worker_id.get() || id.is_none());
            id
        };
        let batch = Batch {
            campaign_of: &|ad, time_ms| state.campaign_at(ad, time_ms),
            may_send: &may_send,
            mint: &mint,
            client: client.map(|client| client.address),
            evidence,
            refuses_consent: refuses_consent(headers),
            ..Batch::new(Origin::Posted, source, arrival, &*keys)
        };
        let spares = state.packers.spares.take(items.len());
        let admitted = state.click_gate.admit(items, &batch, spares);
        // That is no fault of the sender, so the request is not accepted in part.
        if lacks_worker_id.get() {
            let detail = "this node has no lease of a worker id: send event ids, or retry";
            return Err(Problem::new(ProblemKind::NotReady, detail));
        }
        Sorted::of(admitted, &arrival, &state)
    };
    drop(body);
    state.quality.shared_ids.note(&sorted.clicks, &mut sorted.findings);
    let (accepted, refused) = (sorted.clicks.len(), sorted.errors.len());
    let misspelt_fields = misspelt(&sorted.ignored_fields);
    count("invalid", refused);
    if accepted == 0 {
        state.quality.add(source, arrival.now_ms, sorted.findings);
        let detail = "every item was refused: errors has the reason for each";
        return Err(Problem::new(ProblemKind::NoValidClick, detail).with_errors(sorted.errors));
    }
    let Sorted { clicks, ids, errors, ignored_fields, mut findings, mut remarks } = sorted;
    // A stranger could otherwise find out the ids of campaigns, and click on them.
    let may_see_campaigns = client.is_none_or(|client| client.is_local && state.gate.is_none());
    remarks.finish(&clicks, &arrival, |name| may_see_campaigns.then(|| state.near_campaign(name, &advertisers))?);
    let began = state.clock.monotonic();
    let stored = ack.store(&state, clicks, slots.num_permits()).await;
    CAPTURE_SECONDS.observe(state.clock.monotonic().saturating_sub(began).as_secs_f64());
    let ack = stored.inspect_err(|_| count("unavailable", accepted))?;
    count("accepted", accepted);
    let results = results(&state, ids, &mut findings, &mut remarks);
    state.quality.add(source, arrival.now_ms, findings);
    let captured = Captured { accepted, ack, results, errors, ignored_fields, misspelt_fields, remarks };
    Ok((StatusCode::ACCEPTED, Json(captured)))
}

/// Only for clicks that are stored: the repeat of a request that failed is no duplicate to its sender.
fn results(
    state: &ApiState,
    ids: Vec<(usize, ClickId, Visitor)>,
    findings: &mut Findings,
    remarks: &mut Remarks,
) -> Vec<CapturedClick> {
    let (mut new_ids, mut repeated) = (Vec::with_capacity(ids.len()), Vec::new());
    let (now, mut recent) = (state.clock.monotonic(), state.recent_clicks.lock());
    let result = |(index, id, visitor): (usize, ClickId, Visitor)| {
        let seen = if id.is_foreign() { recent.note_of(id, visitor, now) } else { Seen::Never };
        if seen == Seen::AsAnotherClick {
            remarks.warn_of_shared_id(index);
            findings.note_shared_id();
        }
        let duplicate = seen != Seen::Never;
        if duplicate {
            CAPTURE_DUPLICATES.inc();
            repeated.push(id);
        } else if id.is_foreign() {
            new_ids.push(id);
        }
        CapturedClick { index, click_id: id.0, duplicate, warning: remarks.of_clicks.remove(&index) }
    };
    let results = ids.into_iter().map(result).collect();
    drop(recent);
    findings.note_ids(new_ids, repeated);
    results
}

#[derive(Default)]
struct Sorted {
    clicks: Vec<Click>,
    /// The position of each click in the request, its id, and who has clicked when.
    ids: Vec<(usize, ClickId, Visitor)>,
    errors: Vec<ItemError>,
    ignored_fields: BTreeSet<String>,
    findings: Findings,
    remarks: Remarks,
}

/// A field may be one that we do not read yet, or a typing error, which its sender must see.
fn misspelt(ignored: &BTreeSet<String>) -> BTreeMap<String, &'static str> {
    let looks_like = |name: &String| {
        let is_near =
            |field: &&str| name.len() <= field.len() + size_of::<char>() && strsim::osa_distance(field, name) == 1;
        let is_in_camel_case = |field: &&str| field.replace('_', "").eq_ignore_ascii_case(name);
        let meant = IncomingClick::FIELDS.into_iter().find(|field| is_near(field) || is_in_camel_case(field))?;
        Some((name.clone(), meant))
    };
    ignored.iter().filter_map(looks_like).collect()
}

impl Sorted {
    fn of(Admitted { clicks, receipts, refused }: Admitted<'_>, arrival: &Arrival<'_>, state: &ApiState) -> Sorted {
        let mut sorted = Sorted { ids: Vec::with_capacity(clicks.len()), ..Sorted::default() };
        for (index, refusal) in refused {
            sorted.findings.note_refused(&refusal);
            sorted.errors.push(ItemError::new(index, refusal.field(), refusal.problem_kind(), refusal.to_string()));
        }
        // Each look-up takes the lock of a replica, so a request asks once for each campaign.
        let mut lacking = BTreeMap::new();
        for (click, Receipt { index, ignored, dropped }) in clicks.iter().zip(receipts) {
            for name in ignored {
                if !sorted.ignored_fields.contains(name.as_ref()) {
                    sorted.ignored_fields.insert(name.into_owned());
                }
            }
            sorted.ids.push((index, click.id(), Visitor::of(click)));
            sorted.findings.note_accepted(click);
            let lacks_campaign =
                *lacking.entry(click.campaign_id).or_insert_with(|| state.lacks_campaign(click.campaign_id));
            sorted.findings.note_incomplete(lacks_campaign, &dropped);
            sorted.remarks.note(click, lacks_campaign, &dropped);
            sorted.remarks.warn_of(index, lacks_campaign, &dropped, is_too_old(arrival, click.event_time_ms));
        }
        Sorted { clicks, ..sorted }
    }
}

/// Whether the request has the header of Global Privacy Control.
pub(crate) fn refuses_consent(headers: &HeaderMap) -> bool {
    headers.get_all("sec-gpc").iter().any(|value| value == "1")
}

fn evidence_of(headers: &HeaderMap) -> u32 {
    if is_prefetch(headers) { EVIDENCE_AUTOMATED } else { 0 }
}

/// A browser that fetches ahead of its user declares it. No person has clicked then.
pub(crate) fn is_prefetch(headers: &HeaderMap) -> bool {
    let is_ahead = |name| declares(headers, name, b"prefetch") || declares(headers, name, b"preview");
    ["sec-purpose", "purpose", "x-purpose", "x-moz"].into_iter().any(is_ahead)
}

/// Whether the header begins with this word.
pub(crate) fn declares(headers: &HeaderMap, name: &str, word: &[u8]) -> bool {
    let start = headers.get(name).and_then(|value| value.as_bytes().get(..word.len()));
    start.is_some_and(|start| start.eq_ignore_ascii_case(word))
}

pub(crate) fn count(outcome: &str, clicks: usize) {
    // Looking a label up takes a lock and a hash.
    static ACCEPTED: LazyLock<IntCounter> = LazyLock::new(|| CAPTURE_CLICKS.with_label_values(&["accepted"]));
    let clicks = u64::try_from(clicks).unwrap_or(u64::MAX);
    if outcome == "accepted" {
        ACCEPTED.inc_by(clicks);
    } else if clicks > 0 {
        CAPTURE_CLICKS.with_label_values(&[outcome]).inc_by(clicks);
    }
}

#[cfg(test)]
mod tests {
    use clicktally_fraud_marks::mode::Mode;
    use serde_json::{Value, json};

    use super::*;
    use crate::access::source::Sources;
    use crate::capture::gate_tests::gate;
    use crate::router::tests::state_of;
    use crate::state::Roles;
    use crate::state::id_minter::IdMinter;

    /// Posts clicks of one ad, which are dated now less `ago_s`.
    async fn post(minter: IdMinter, mut items: Value) -> Result<Captured, u16> {
        let state = ApiState { minter, ..state_of(Roles { capture: true, serve: false }, Sources::default()) };
        for click in items.as_array_mut().unwrap().iter_mut().filter_map(Value::as_object_mut) {
            let time_s = state.clock.now_ms() / 1_000 - click.remove("ago_s").map_or(0, |ago| ago.as_u64().unwrap());
            click.extend([("timestamp", time_s), ("campaign_id", 1), ("ad_id", 1)].map(|(k, v)| (k.into(), v.into())));
        }
        let request = Request::new(items.to_string().into());
        let answer = post_clicks(State(Arc::new(state)), QueryParameters(BTreeMap::new()), request).await;
        answer.map(|(_, Json(captured))| captured).map_err(|problem| problem.status)
    }

    #[test]
    fn a_click_of_a_batch_costs_at_most_two_allocations() {
        const CLICKS: u64 = 500;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let state = state_of(Roles { capture: true, serve: false }, Sources::default());
        let state = Arc::new(ApiState { click_gate: gate(Mode::Enforce), ..state });
        let allocations = [0, 1, 2].map(|round| {
            let click = |n: u64| {
                json!({
                    "event_id": format!("{round}-{n:032}"), "timestamp": state.clock.now_ms() / 1_000, "campaign_id": "spring",
                    "ad_id": format!("ad_{}", n % 9), "user_id": format!("user-{n:04}"), "ip": format!("203.0.113.{}", 100 + n % 99),
                    "user_agent": "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0", "country": "DE", "region": "BY",
                    "ad_format": "banner", "cost_per_click": 0.25, "publisher": "news.example",
                })
            };
            let request = Request::new(json!(Vec::from_iter((0..CLICKS).map(click))).to_string().into());
            let posted = post_clicks(State(Arc::clone(&state)), QueryParameters(Default::default()), request);
            let answered = || {
                let (_, Json(captured)) = runtime.block_on(posted).unwrap();
                assert!(captured.errors.is_empty() && serde_json::to_vec(&captured).is_ok());
            };
            allocation_counter::measure(answered).count_total
        });
        assert!(allocations[2] <= 2 * CLICKS, "{allocations:?} allocations");
    }

    #[tokio::test]
    async fn good_items_pass_beside_bad_ones_and_a_repeat_has_the_same_id() {
        let items = json!([{"event_id": "a"}, {"event_id": "b", "ago_s": 900}, {"event_id": "a"}, 7]);
        let captured = post(IdMinter::default(), items).await.unwrap();
        let ids = Vec::from_iter(captured.results.iter().map(|click| (click.index, click.click_id)));
        assert_eq!(ids, [0, 2].map(|index| (index, ClickId::foreign(ANONYMOUS, 1, "a").0)));
        let errors: Vec<_> = captured.errors.iter().map(|e| (e.index, e.r#type.as_str())).collect();
        assert_eq!(errors, [(1, ProblemKind::ClickTimestampOutOfRange.uri()), (3, ProblemKind::ClickMalformed.uri()),]);
    }

    #[tokio::test]
    async fn a_field_that_looks_like_one_of_ours_is_named_as_such() {
        let captured = post(IdMinter::default(), json!([{"event_id": "a", "contry": "US", "os": 7}])).await.unwrap();
        assert_eq!(captured.ignored_fields, ["contry", "os"].map(str::to_owned).into());
        assert_eq!(captured.misspelt_fields, [("contry".to_owned(), "country")].into());
    }

    #[tokio::test]
    async fn ids_are_minted_only_under_a_leased_worker_id_and_also_for_a_word_for_no_value() {
        let (minter, items) = (IdMinter::default(), json!([{}, {"event_id": "undefined"}, {"event_id": "undefined"}]));
        assert_eq!(post(IdMinter::default(), json!([{"event_id": "a"}, {}])).await.unwrap_err(), 503);
        minter.arm(3);
        let ids = post(minter, items).await.unwrap().results.into_iter().map(|click| ClickId(click.click_id));
        assert_eq!(BTreeSet::from_iter(ids.filter(|id| !id.is_foreign()).map(|id| id.0)).len(), 3);
    }

    #[tokio::test]
    async fn a_sender_is_told_that_an_id_has_another_user_and_time() {
        let click = |user: &str, ago_s: u64| json!({"event_id": "a", "user_id": user, "ago_s": ago_s});
        let items = json!([click("ann", 30), click("ann", 20), click("bob", 10)]);
        let results = post(IdMinter::default(), items).await.unwrap().results;
        let is_told = |click: &CapturedClick| click.warning.as_ref().is_some_and(|text| text.contains("event_id"));
        assert_eq!(Vec::from_iter(results.iter().map(is_told)), [false, false, true]);
    }

    #[test]
    fn a_declared_prefetch_is_evidence() {
        let mut headers = HeaderMap::new();
        assert_eq!(evidence_of(&headers), 0);
        headers.insert("sec-purpose", "prefetch;prerender".parse().unwrap());
        assert_eq!(evidence_of(&headers), EVIDENCE_AUTOMATED);
    }

    #[tokio::test]
    async fn an_idempotency_key_repeats_only_the_same_clicks_of_the_same_caller() {
        let sources = Sources::new(["east", "west"].map(|name| (name.to_owned(), name.to_owned())).into());
        let state = Arc::new(state_of(Roles { capture: true, serve: false }, sources));
        let now_s = state.clock.now_ms() / 1_000;
        let post = async |caller: &str, key: &str, ad: u64| {
            let click = serde_json::json!({"timestamp": now_s, "campaign_id": 1, "ad_id": ad});
            let request = Request::builder().header("authorization", format!("Bearer {caller}"));
            let request = request.header("idempotency-key", key).body(format!("[{click},{click}]").into()).unwrap();
            let answer = post_clicks(State(Arc::clone(&state)), QueryParameters(BTreeMap::new()), request).await;
            let (_, Json(captured)) = answer.map_err(|problem| problem.status)?;
            Ok(captured.results.into_iter().map(|click| click.click_id).collect::<BTreeSet<_>>())
        };
        let first = post("east", "k", 1).await.unwrap();
        assert_eq!(first.len(), 2, "equal clicks of one request are two");
        assert_eq!(post("east", "k", 1).await.unwrap(), first);
        for (caller, key, ad) in [("west", "k", 1), ("east", "other", 1), ("east", "k", 2)] {
            assert!(post(caller, key, ad).await.unwrap().is_disjoint(&first), "{caller} {key} {ad}");
        }
        assert_eq!(post("east", "", 1).await, Err(400_u16));
    }

    #[tokio::test]
    async fn a_repeat_is_marked_within_and_across_requests_and_a_full_spool_gives_way_to_the_log() {
        let state = Arc::new(state_of(Roles { capture: true, serve: false }, Default::default()));
        let post = async |ack: &str, event_ids: &[&str]| {
            let now_s = state.clock.now_ms() / 1_000;
            let click = |id| serde_json::json!({"event_id": id, "timestamp": now_s, "campaign_id": 1, "ad_id": 1});
            let body = serde_json::Value::from_iter(event_ids.iter().map(click)).to_string();
            let query = QueryParameters([("ack".to_owned(), ack.to_owned())].into());
            let answer = post_clicks(State(Arc::clone(&state)), query, Request::new(body.into())).await;
            let (_, Json(captured)) = answer.map_err(|problem| problem.status)?;
            Ok((captured.ack, captured.results.iter().map(|click| click.duplicate).collect::<Vec<_>>()))
        };
        assert_eq!(post("soon", &["a"]).await, Err(400_u16));
        assert_eq!(post("durable", &["a", "b", "a"]).await, Ok((Ack::Durable, vec![false, false, true])));
        assert_eq!(post("fast", &["b", "c"]).await, Ok((Ack::Durable, vec![true, false])));
    }
}
