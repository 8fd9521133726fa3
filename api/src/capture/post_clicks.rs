//! `POST /v1/clicks`: read, check, identify, pack, publish, answer. The answer is 202 only for clicks that are
//! stored as the request asks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode};
use clicktally_capture::arrival::Arrival;
use clicktally_capture::click_fields::{CampaignOf, ClickRefusal, IncomingClick, check_into};
use clicktally_capture::source_name::ANONYMOUS;
use clicktally_privacy::consent::Collection;
use clicktally_privacy::strip::strip;
use clicktally_proto::click::invalid_traffic::EVIDENCE_AUTOMATED;
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::ids::ClickId;
use prometheus::IntCounter;
use serde::Serialize;
use utoipa::ToSchema;

use super::ack::Ack;
use super::body_items::{Item, read_items};
use super::capture_metrics::{CAPTURE_CLICKS, CAPTURE_DUPLICATES, CAPTURE_SECONDS};
use super::keyed_request::name_clicks;
use super::price_token::with_checked_price;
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
    /// Its campaign does not exist, a field was dropped, or it is too old for budgets to see. Absent if all is well.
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
    let is_foreign =
        |campaign| !advertisers.are_all() && state.owner_of(campaign).is_some_and(|owner| !advertisers.has(owner));
    let admit = |click: Click| {
        if is_foreign(click.campaign_id) { Err(ClickRefusal::NotListed) } else { with_checked_price(click, &keys) }
    };
    let mut sorted =
        sort_items(items, source, evidence, &arrival, &|ad, time_ms| state.campaign_at(ad, time_ms), &admit, &state)?;
    drop(body);
    sorted.clicks.iter_mut().for_each(|click| state.enrichment.complete(click));
    state.inline_rules.mark_posted(&mut sorted.clicks, source, client.map(|client| client.address), &keys);
    minimise(&state, headers, &mut sorted.clicks);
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
    ids: Vec<(usize, ClickId)>,
    findings: &mut Findings,
    remarks: &mut Remarks,
) -> Vec<CapturedClick> {
    let (mut new_ids, mut repeated) = (Vec::with_capacity(ids.len()), Vec::new());
    let (now, mut recent) = (state.clock.monotonic(), state.recent_clicks.lock());
    let result = |(index, id): (usize, ClickId)| {
        let duplicate = id.is_foreign() && recent.note(id, now);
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

struct Sorted {
    clicks: Vec<Click>,
    /// The position of each click in the request, and its id.
    ids: Vec<(usize, ClickId)>,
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

/// Fails as a whole only if an id must be minted and cannot be: a request is never accepted in part for that reason.
fn sort_items(
    items: Vec<Item<'_>>,
    source: &str,
    evidence: u32,
    arrival: &Arrival<'_>,
    campaign_of: &CampaignOf<'_>,
    admit: &dyn Fn(Click) -> Result<Click, ClickRefusal>,
    state: &ApiState,
) -> Result<Sorted, Problem> {
    let mut sorted = Sorted {
        clicks: Vec::with_capacity(items.len()),
        ids: Vec::with_capacity(items.len()),
        errors: Vec::new(),
        ignored_fields: BTreeSet::new(),
        findings: Findings::default(),
        remarks: Remarks::default(),
    };
    let mut spares = state.packers.spares.take(items.len());
    // Each look-up takes the lock of a replica, so a request asks once for each campaign.
    let mut lacking = BTreeMap::new();
    for (index, item) in items.into_iter().enumerate() {
        let checked = item.map_err(ClickRefusal::from).and_then(|mut incoming| {
            let click =
                check_into(spares.pop().unwrap_or_default(), &mut incoming, source, evidence, arrival, campaign_of)?;
            Ok((admit(click)?, incoming.others.names, incoming.dropped))
        });
        let (mut click, ignored, dropped) = match checked {
            Ok(checked) => checked,
            Err(refusal) => {
                sorted.findings.note_refused(&refusal);
                sorted.errors.push(ItemError::new(index, refusal.field(), refusal.problem_kind(), refusal.to_string()));
                continue;
            }
        };
        if click.event_id.is_empty() {
            let detail = "this node has no lease of a worker id: send event ids, or retry";
            click.click_id =
                state.minter.mint(arrival.now_ms).ok_or_else(|| Problem::new(ProblemKind::NotReady, detail))?.0;
        }
        for name in ignored {
            if !sorted.ignored_fields.contains(name.as_ref()) {
                sorted.ignored_fields.insert(name.into_owned());
            }
        }
        sorted.ids.push((index, click.id()));
        sorted.findings.note_accepted(&click);
        let lacks_campaign =
            *lacking.entry(click.campaign_id).or_insert_with(|| state.lacks_campaign(click.campaign_id));
        sorted.findings.note_incomplete(lacks_campaign, &dropped);
        sorted.remarks.note(&click, lacks_campaign, &dropped);
        sorted.remarks.warn_of(index, lacks_campaign, &dropped, is_too_old(arrival, click.event_time_ms));
        sorted.clicks.push(click);
    }
    Ok(sorted)
}

/// Drops the personal fields that must not be stored. Call it after everything that reads them.
pub(crate) fn minimise(state: &ApiState, headers: &HeaderMap, clicks: &mut [Click]) {
    if headers.get_all("sec-gpc").iter().any(|value| value == "1") {
        return state.inline_rules.minimise(clicks, strip);
    }
    let collection = Collection { refused: state.hidden.refused(), truncates_addresses: state.truncates_addresses };
    state.inline_rules.minimise(clicks, |click| collection.apply(click));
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
    use clicktally_proto::identity::shard_key::Partitioner;
    use serde_json::json;

    use super::*;
    use crate::access::signed_link::LinkKeys;
    use crate::access::source::Sources;
    use crate::router::tests::state_of;
    use crate::state::Roles;
    use crate::state::id_minter::IdMinter;
    use crate::state::inline_rules::tests::rules;

    fn sort(items: Vec<Item<'_>>, minter: IdMinter) -> Result<Sorted, Problem> {
        let arrival =
            Arrival { now_ms: 1_700_000_000_000, partitioner: Partitioner::new(1), rules: &[], behind_max_ms: 300_000 };
        sort_items(
            items,
            "shop",
            0,
            &arrival,
            &|_, _| None,
            &|click| with_checked_price(click, &LinkKeys::default()),
            &ApiState { minter, ..state_of(Roles { capture: true, serve: false }, Sources::default()) },
        )
    }

    fn item(json: &str) -> Item<'_> {
        IncomingClick::read(json.as_bytes())
    }

    #[test]
    fn a_click_of_a_batch_costs_at_most_two_allocations() {
        const CLICKS: u64 = 500;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let state = state_of(Roles { capture: true, serve: false }, Sources::default());
        let state = Arc::new(ApiState { inline_rules: rules(Mode::Enforce), ..state });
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

    #[test]
    fn good_items_pass_beside_bad_ones_and_a_repeat_has_the_same_id() {
        let items = vec![
            item(r#"{"event_id": "a", "timestamp": 1700000000, "campaign_id": 1, "ad_id": 1}"#),
            item(r#"{"event_id": "b", "timestamp": 1, "campaign_id": 1, "ad_id": 1}"#),
            item(r#"{"event_id": "a", "timestamp": 1700000000, "campaign_id": 1, "ad_id": 1}"#),
            item("7"),
        ];
        let sorted = sort(items, IdMinter::default()).unwrap_or_else(|_| panic!());
        assert_eq!(sorted.ids, [0, 2].map(|index| (index, ClickId::foreign("shop", 1, "a"))));
        assert_eq!(sorted.clicks.len(), 2);
        assert_eq!(sorted.clicks[0].click_id, ClickId::foreign("shop", 1, "a").0);
        let errors: Vec<_> = sorted.errors.iter().map(|e| (e.index, e.r#type.as_str())).collect();
        assert_eq!(errors, [(1, ProblemKind::ClickTimestampOutOfRange.uri()), (3, ProblemKind::ClickMalformed.uri()),]);
    }

    #[test]
    fn a_field_that_looks_like_one_of_ours_is_named_as_such() {
        let items = vec![item(
            r#"{"event_id": "a", "timestamp": 1700000000, "campaign_id": 1, "ad_id": 1, "contry": "US", "os": 7}"#,
        )];
        let sorted = sort(items, IdMinter::default()).unwrap_or_else(|_| panic!());
        assert_eq!(sorted.ignored_fields, ["contry", "os"].map(str::to_owned).into());
        assert_eq!(misspelt(&sorted.ignored_fields), [("contry".to_owned(), "country")].into());
    }

    #[test]
    fn ids_are_minted_only_under_a_leased_worker_id() {
        let minter = IdMinter::default();
        let click = || vec![item(r#"{"timestamp": 1700000000, "campaign_id": 1, "ad_id": 1}"#)];
        assert!(sort(click(), IdMinter::default()).is_err());
        minter.arm(3);
        let sorted = sort(click(), minter).unwrap_or_else(|_| panic!());
        assert!(!ClickId(sorted.clicks[0].click_id).is_foreign());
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
