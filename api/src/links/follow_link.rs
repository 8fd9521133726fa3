//! `/v1/click?t=TOKEN`: writes the click of a link or a tracker, and sends the browser on.
//!
//! The redirect waits until the click is on this node's disk, and never for the log.

use std::borrow::Cow;
use std::hash::BuildHasher;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use clicktally_capture::arrival::Arrival;
use clicktally_capture::batch::Batch;
use clicktally_capture::click_fields::{ClickRefusal, IncomingClick};
use clicktally_capture::gate::Receipt;
use clicktally_capture::origin::Origin;
use clicktally_fraud_marks::mode::Mode;
use clicktally_proto::ad_history::{Made, UnknownPayer};
use clicktally_proto::click::invalid_traffic::{EVIDENCE_AUTOMATED, is_invalid};
use clicktally_proto::click::json_object::JsonObject;
use clicktally_proto::click::record::Click;
use clicktally_proto::click::unusable::Unusable;
use clicktally_proto::event_time::{Minute, WINDOW_MS};
use clicktally_proto::identity::id_key::MarkedId;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::limits::USER_AGENT_BYTES_MAX;
use foldhash::quality::FixedState;
use ring::hmac;

use super::broken_page::refusal;
use super::followed::link_of;
use super::next_hop::CLICK_ID;
use super::tracker::{TrackerQuery, event_of_ad};
use super::tracker_url::{MADE_MS, ad_of, when_made};
use super::writing::write_for_browser;
use crate::access::client_address::{Client, ProxyFault, network_of};
use crate::access::signed_link::SignedLink;
use crate::access::source::{SIGNED_LINK, TRACKER};
use crate::capture::post_clicks::{count, declares, is_prefetch, refuses_consent};
use crate::capture::shared_addresses::CLIENT_CLICKS;
use crate::problem::{Problem, ProblemKind};
use crate::quality::doubt::{Cause, Doubt, LinkKind};
use crate::quality::findings::Findings;
use crate::state::ApiState;
use crate::state::link_queue::Visit;

/// Follow a signed link or a tracker
///
/// Counts the click and redirects the browser. A link counts once, and ignores all parameters but `t`. A tracker counts
/// every person. `HEAD` requests are not counted, and a robot does not use a link up. A browser's prefetch is refused,
/// so that the click itself arrives. With the header `Sec-GPC: 1` the click is stored without its personal fields.
/// `{click_id}` in the destination is replaced by the id of the click, for conversions. A browser gets a page
/// instead of a problem.
#[utoipa::path(
    get, path = "/v1/click", tag = "capture",
    params(
        ("t" = String, Query, description = "The token of `clicktally link make`, or your own: docs/guides/links.md"),
        ("event_id" = Option<String>, Query, description = "of a tracker: names the impression; without it, a visitor counts once a minute"),
        ("user_id" = Option<String>, Query, description = "of a tracker"),
        ("publisher" = Option<String>, Query, description = "of a tracker"),
        ("consent" = Option<String>, Query, description = "of a tracker: unless it is 1, true or absent, no personal field is stored"),
        ("url" = Option<String>, Query, description = "of a tracker: the next hop, on a host that is signed"),
    ),
    responses(
        (status = 204, description = "The tracker has no destination"),
        (status = 302, description = "To the destination"),
        (status = 400, description = "The token is not signed with a key of this cluster, is revoked, or does not allow the url", body = Problem),
        (status = 403, description = "The request is a browser's prefetch", body = Problem),
    )
)]
pub async fn follow_link(State(state): State<Arc<ApiState>>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    follow(&state, &request).await.unwrap_or_else(|problem| refusal(problem, &request.headers))
}

/// Report a click with sendBeacon
///
/// Does the same as `GET /v1/click`, with the same parameters in the URL. The body is ignored.
#[utoipa::path(
    post, path = "/v1/click", tag = "capture", params(("t" = String, Query, description = "The token of `clicktally link make`")),
    responses((status = 204, description = "The tracker has no destination"), (status = 302, description = "To the destination"))
)]
pub async fn post_beacon(state: State<Arc<ApiState>>, request: Request) -> Response {
    follow_link(state, request).await
}

async fn follow(state: &Arc<ApiState>, request: &Parts) -> Result<Response, Problem> {
    let (keys, query, headers) = (state.links.keys(), request.uri.query().unwrap_or_default(), &request.headers);
    // A browser that has prefetched the landing page shows it without another request. It drops a refusal.
    if ["sec-purpose", "purpose", "x-moz"].into_iter().any(|name| declares(headers, name, b"prefetch")) {
        return Err(Problem::new(ProblemKind::Forbidden, "a prefetch is no click: follow the link when it is clicked"));
    }
    let is_click = request.method != Method::HEAD && !is_prefetch(headers);
    // Robots keep fetching old links, and no click is lost by that.
    let is_shown = || is_click && robot_agent(state, headers).is_none();
    let (link, key) = keys.read_link(query).map_err(|error| {
        let doubts = Vec::from_iter(is_shown().then(|| Doubt::new(Cause::BadToken, "t", "")));
        state.quality.add_doubts(LinkKind::Link, "", state.clock.now_ms(), doubts);
        Problem::invalid(error.to_string())
    })?;
    let mut tracked = link.tracker.as_ref().map(|tracker| TrackerQuery::read(query, tracker));
    let (kind, source) = if tracked.is_some() { (LinkKind::Tracker, TRACKER) } else { (LinkKind::Link, SIGNED_LINK) };
    let to = match tracked.as_mut().zip(link.tracker.as_ref()) {
        Some((query, tracker)) => query.next_hop(&link.to, tracker),
        None => Some(link.to.clone()),
    };
    let note_lost = |cause| {
        if is_shown() {
            state.quality.add(source, state.clock.now_ms(), Findings::of_unread(cause));
        }
    };
    let mut counted = Ok(None);
    let mut proxy_fault = None;
    if to.is_none() {
        note_lost("url_not_signed");
    } else if state.clock.now_ms() / 1_000 >= link.until {
        count("expired", 1);
        note_lost("link_expired");
        counted = Err(Doubt::new(Cause::Expired, "t", ""));
    } else if is_click {
        let client = Client::of(request, state.links.trusted_proxies);
        proxy_fault = client.fault;
        counted = Following { state, link: &link, key, source, headers, client }.count(tracked.as_mut()).await;
    }
    if counted.as_ref().is_err_and(|loss| loss.cause == Cause::Undated) {
        note_lost("link_undated");
    }
    let mut doubts = tracked.map(|query| query.doubts).unwrap_or_default();
    doubts.extend(proxy_fault.map(doubt_of));
    let click_id = counted.map_err(|loss| doubts.push(loss)).ok().flatten();
    if !doubts.is_empty() && is_shown() {
        state.quality.add_doubts(kind, &ad_of(&link), state.clock.now_ms(), doubts);
    }
    let to = to.ok_or_else(|| Problem::invalid(Cause::UrlNotSigned.told("url")))?;
    // A browser that kept the answer would not report the next click.
    let no_store = (header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if to.is_empty() {
        return Ok((StatusCode::NO_CONTENT, [no_store]).into_response());
    }
    let to = to.replace(CLICK_ID, &click_id.map(|id| id.to_string()).unwrap_or_default());
    let location = HeaderValue::try_from(to).map_err(|_| Problem::invalid("the destination is not a URL"))?;
    Ok((StatusCode::FOUND, [(header::LOCATION, location), no_store]).into_response())
}

fn doubt_of(fault: ProxyFault) -> Doubt {
    Doubt::of_request(match fault {
        ProxyFault::Undeclared => Cause::UndeclaredProxy,
        ProxyFault::MissingAddress => Cause::MissingAddress,
        ProxyFault::Conflict => Cause::ForgedAddress,
    })
}

fn note_refused(state: &ApiState, source: &str, refusal: &ClickRefusal) -> Doubt {
    count("invalid", 1);
    let mut findings = Findings::default();
    findings.note_refused(refusal);
    state.quality.add(source, state.clock.now_ms(), findings);
    let doubt = Doubt::new(Cause::Refused, refusal.field().unwrap_or_default(), "");
    // Only the refusal of a whole click repeats its text, which may name a person.
    let refusal = refusal.field().map_or("click is not a JSON object".to_owned(), |_| refusal.to_string());
    tracing::warn!(%refusal, "a signed link has no valid click, so following it counts nothing");
    doubt
}

/// One request that is a click.
struct Following<'a> {
    state: &'a Arc<ApiState>,
    link: &'a SignedLink,
    key: &'a hmac::Key,
    source: &'static str,
    headers: &'a HeaderMap,
    client: Client,
}

impl Following<'_> {
    /// Returns the id of the click, if a conversion may name it, or why nothing is counted.
    async fn count(&self, tracked: Option<&mut TrackerQuery<'_>>) -> Result<Option<u64>, Doubt> {
        let Following { state, client, .. } = *self;
        CLIENT_CLICKS.count(client.address, 1);
        // No person follows so many links. If it is one after all, the way to the destination is open.
        if state.address_rates.take(client, 1, state.clock.monotonic()).is_err() {
            count("limited", 1);
            return Err(Doubt::of_request(Cause::RateLimited));
        }
        self.write(tracked).await
    }

    async fn write(&self, mut tracked: Option<&mut TrackerQuery<'_>>) -> Result<Option<u64>, Doubt> {
        let Following { state, link, source, headers, client, .. } = *self;
        let refused = |refusal: ClickRefusal| note_refused(state, source, &refusal);
        // Every later rule goes by the stored user id, so one that would put the click on an allow list is not stored.
        if let Some(query) = tracked.as_deref_mut()
            && query
                .user_id
                .take_if(|user_id| state.click_gate.rules.lists.in_force().is_allowed(user_id, None))
                .is_some()
        {
            query.note(Doubt::new(Cause::AllowedUser, "user_id", ""));
        }
        // Behind a CDN that is not declared, many visitors have one address, and only its header tells them apart.
        let forwarded = headers.get("x-forwarded-for").filter(|_| state.links.trusted_proxies == 0);
        let forwarded = forwarded.and_then(|list| list.as_bytes().split(|byte| *byte == b',').next());
        let own = |name| headers.get(name).map(HeaderValue::as_bytes);
        let told = [own(header::USER_AGENT), own(header::ACCEPT_LANGUAGE), forwarded];
        let user_id = tracked.as_ref().and_then(|query| query.user_id.as_deref());
        let visitor = FixedState::default().hash_one((link.click.get(), user_id, client.address, told));
        let mut signed = JsonObject::read(link.click.get().as_bytes()).map_err(|error| refused(error.into()))?;
        let made = when_made(link, &mut signed).map_err(refused)?;
        let event = tracked.as_deref_mut().map(|query| self.event_of(query, visitor, told));
        let incoming = match tracked.as_deref().zip(event) {
            Some((query, event)) => {
                let click = query.click(signed).map_err(|error| refused(error.into()))?;
                IncomingClick { event_id: Some(event_of_ad(&click, &event).into()), ..click }
            }
            None => IncomingClick::of(signed).map_err(|error| refused(error.into()))?,
        };
        if let Some(copy) = &state.catalogue_copy
            && copy.lacks_ad_of(&incoming)
        {
            copy.refresh().await;
        }
        let once = tracked.is_none().then(|| link_of(&incoming, link.until));
        let campaign = campaign_of(state, incoming.ad_id.as_deref().filter(|_| incoming.campaign_id.is_none()), made);
        let campaign = campaign.map_err(|UnknownPayer| {
            count("invalid", 1);
            Doubt::new(Cause::Undated, MADE_MS, "")
        })?;
        let (click, Receipt { dropped, .. }) =
            click_of(state, incoming, campaign.as_ref(), source, headers, client).map_err(refused)?;
        // A click without consent has lost both, and its person must not be followed to a conversion.
        let click_id = (!(click.user_agent.is_empty() && click.ip_address.is_empty())).then_some(click.click_id);
        let once = once.filter(|_| !is_invalid(click.evidence, click.user_agent.as_bytes()));
        let mut doubts = tracked.as_deref().map(|query| query.doubts.clone()).unwrap_or_default();
        doubts.extend(client.fault.filter(|_| tracked.is_some()).map(doubt_of));
        let _closed = write_for_browser(state, Visit { click, visitor, source, doubts, dropped, once }).await;
        Ok(click_id)
    }

    /// The event id that was sent. Visitors without one, and those who share one, are told apart by what they send.
    fn event_of(&self, query: &mut TrackerQuery<'_>, visitor: u64, told: [Option<&[u8]>; 3]) -> String {
        let Following { state, link, headers, client, .. } = *self;
        let (now_ms, user_id, [_, _, forwarded]) = (state.clock.now_ms(), query.user_id.as_deref(), told);
        let of_visitor = || self.event_of_visitor(now_ms, visitor, user_id, told);
        let Some(sent) = query.event_id.as_deref() else { return of_visitor() };
        // The devices of an IPv6 network change their addresses.
        let network = network_of(client.address);
        let (event, sender) = ((link.click.get(), sent), (network, forwarded));
        if robot_agent(state, headers).is_some()
            || !state.first_visitors.is_shared(event, sender, user_id, Minute::of(now_ms).0)
        {
            return sent.to_owned();
        }
        let (event, doubt) = (format!("{sent}~{}", of_visitor()), Doubt::new(Cause::SharedEventId, "event_id", sent));
        query.note(doubt);
        event
    }

    /// The same for one visitor and minute on every node. A node that has counted the visitor in the minute before
    /// keeps that id, so a double click across the end of a minute is one click.
    fn event_of_visitor(&self, now_ms: u64, visitor: u64, user_id: Option<&str>, told: [Option<&[u8]>; 3]) -> String {
        let mut minute = now_ms / WINDOW_MS;
        let mut recent = self.state.recent_clicks.lock();
        if recent.has(ClickId(visitor.wrapping_add(minute - 1))) {
            minute -= 1;
        } else {
            recent.note(ClickId(visitor.wrapping_add(minute)), self.state.clock.monotonic());
        }
        drop(recent);
        // No token, price or impression begins like this, so the id is no signature of one.
        let mut mac = hmac::Context::with_key(self.key);
        let address = self.client.address;
        mac.update(format!("visitor1\n{minute}\n{address}\n{}", user_id.unwrap_or_default()).as_bytes());
        told.into_iter().flat_map(|header| [b"\n", header.unwrap_or_default()]).for_each(|part| mac.update(part));
        hex::encode(&mac.sign().as_ref()[..8])
    }
}

/// The campaign of a link that names only this ad.
pub(super) fn campaign_of(state: &ApiState, ad: Option<&str>, made: Made) -> Result<Option<TextId>, UnknownPayer> {
    ad.and_then(|ad| MarkedId::of(ad.as_bytes()).ok()).map_or(Ok(None), |ad| state.campaign_of_link(ad.id, made))
}

/// What the browser tells of itself completes what is signed.
fn click_of<'a>(
    state: &ApiState,
    mut incoming: IncomingClick<'a>,
    campaign_of_ad: Option<&TextId>,
    source: &str,
    headers: &'a HeaderMap,
    client: Client,
) -> Result<(Click, Receipt<'a>), ClickRefusal> {
    let now_ms = state.clock.now_ms();
    incoming.timestamp = Some((now_ms / 1_000).to_string().into());
    // A robot is one whatever agent was signed, and also if its name is in the part that is cut off.
    let agents = headers.get_all(header::USER_AGENT);
    let robot = robot_agent(state, headers);
    // A forged address would otherwise hide its sender from the deny lists and the rules.
    let is_automated = robot.is_some() || client.has_forged_address() && state.click_gate.rules.mode == Mode::Enforce;
    let evidence = if is_automated { EVIDENCE_AUTOMATED } else { 0 };
    incoming.user_agent =
        robot.map(agent_text).or(incoming.user_agent.take()).or_else(|| agents.iter().next().map(agent_text));
    let signed_address = incoming.ip_address.as_deref().and_then(|signed| signed.parse::<std::net::IpAddr>().ok());
    if incoming.ip_address.take_if(|_| signed_address.is_none()).is_some_and(|signed| !signed.is_empty()) {
        incoming.dropped.push(("ip_address", Unusable::Invalid));
    }
    // Every later rule goes by the stored address, so a visitor's claim must not put the click on an allow list.
    let is_allowed = |address| state.click_gate.rules.lists.in_force().is_allowed("", address);
    let visitor = client.visitor().filter(|address| !(client.is_unvouched && is_allowed(*address)));
    incoming.ip_address = incoming.ip_address.take().or_else(|| visitor.map(|address| address.to_string().into()));
    let rules = state.group_rules.of(&state.groups).unwrap_or(&[]);
    let arrival = Arrival { now_ms, partitioner: state.partitioner, rules, behind_max_ms: state.age_limits.named_ms };
    let keys = state.links.keys();
    let batch = Batch {
        campaign_of: &|_, _| campaign_of_ad.cloned(),
        client: Some(client.address),
        evidence,
        refuses_consent: refuses_consent(headers),
        ..Batch::new(Origin::Tracked, source, arrival, &*keys)
    };
    state.click_gate.admit(vec![Ok(incoming)], &batch, state.packers.spares.take(1)).only()
}

fn robot_agent<'a>(state: &ApiState, headers: &'a HeaderMap) -> Option<&'a HeaderValue> {
    headers
        .get_all(header::USER_AGENT)
        .into_iter()
        .find(|agent| state.click_gate.rules.agents.is_robot(agent.as_bytes()))
}

/// As much of the header as a click holds. A header may have any bytes.
fn agent_text(agent: &HeaderValue) -> Cow<'_, str> {
    let mut text = String::from_utf8_lossy(agent.as_bytes());
    while text.len() > USER_AGENT_BYTES_MAX {
        text.to_mut().pop();
    }
    text
}

#[cfg(test)]
mod tests {
    use clicktally_fraud_marks::lists::{Lists, Range, SharedLists};
    use clicktally_privacy::{Hidden, Subject};
    use serde_json::json;
    use serde_json::value::to_raw_value;

    use super::*;
    use crate::access::client_address::tests::client_at;
    use crate::access::own_machine::tests::head;
    use crate::access::signed_link::Tracker;
    use crate::capture::gate_tests::gate;
    use crate::links::tracker_url::NewTracker;
    use crate::router::tests::state_of;
    use crate::state::Roles;
    use clicktally_capture::gate::Gate;

    const PERSON: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:130.0) Gecko/20100101 Firefox/130.0";

    fn listing(lists: SharedLists, mode: Mode) -> Gate {
        let mut gate = gate(mode);
        gate.rules.lists = lists;
        gate
    }

    fn incoming<'a>(click: &serde_json::Value) -> IncomingClick<'a> {
        IncomingClick::read(click.to_string().leak().as_bytes()).unwrap()
    }

    #[tokio::test]
    async fn a_visitor_without_an_event_id_is_one_click_across_the_end_of_a_minute_and_later_another() {
        let link = SignedLink { to: String::new(), until: 0, click: to_raw_value(&json!({})).unwrap(), tracker: None };
        let (key, headers) = (hmac::Key::new(hmac::HMAC_SHA256, b"key"), HeaderMap::new());
        let node = || Arc::new(state_of(Roles { capture: true, serve: false }, Default::default()));
        let event = |state: &Arc<ApiState>, now_ms: u64, visitor: u8| {
            let client = client_at(&format!("192.0.2.{visitor}"));
            let following = Following { state, link: &link, key: &key, source: TRACKER, headers: &headers, client };
            following.event_of_visitor(now_ms, u64::from(visitor) << 32, None, [None; 3])
        };
        let (one, other) = (node(), node());
        let first = event(&one, 119_000, 1);
        assert_eq!([&event(&other, 61_000, 1), &event(&one, 121_000, 1), &event(&one, 179_000, 1)], [&first; 3]);
        assert!(event(&one, 119_000, 2) != first && event(&one, 181_000, 1) != first);
    }

    #[tokio::test]
    async fn a_user_id_of_the_allow_list_is_left_out_of_a_trackers_click() {
        let lists = SharedLists::new(Lists { allowed_users: ["qa".to_owned()].into(), ..Lists::default() });
        let state = state_of(Roles { capture: true, serve: false }, Default::default());
        let state = Arc::new(ApiState { click_gate: listing(lists, Mode::Enforce), ..state });
        let link = NewTracker { ad: "ad", campaign: Some("spring"), ..NewTracker::default() }.content(0);
        let (key, headers) = (hmac::Key::new(hmac::HMAC_SHA256, b"key"), HeaderMap::new());
        let client = client_at("203.0.113.7");
        let following = Following { state: &state, link: &link, key: &key, source: TRACKER, headers: &headers, client };
        for (query, stored) in [("user_id=ann", Some("ann")), ("user_id=q%61", None)] {
            let mut query = TrackerQuery::read(query, &Tracker::default());
            following.count(Some(&mut query)).await.unwrap();
            assert_eq!((query.user_id.as_deref(), query.doubts.is_empty()), (stored, stored.is_some()));
        }
    }

    #[tokio::test]
    async fn a_click_is_judged_by_all_that_was_sent_and_only_a_person_gets_the_identity_of_the_link() {
        let state = state_of(Roles { capture: true, serve: false }, Default::default());
        let follow = |signed_agent: Option<&str>, agents: &[&str]| {
            let click = json!({"ad_id": 1, "campaign_id": 1, "event_id": "e", "user_agent": signed_agent});
            let header = |agent: &&str| (header::USER_AGENT, HeaderValue::from_bytes(agent.as_bytes()).unwrap());
            let headers = agents.iter().map(header).collect();
            let click = click_of(&state, incoming(&click), None, SIGNED_LINK, &headers, client_at("::1")).unwrap().0;
            (is_invalid(click.evidence, click.user_agent.as_bytes()), click.click_id)
        };
        let (is_robot, own_id) = follow(None, &[PERSON]);
        assert!(!is_robot);
        let long = format!("{PERSON} {}", "Größe/1 ".repeat(200));
        assert_eq!(follow(None, &[&long]), (false, own_id));
        assert_eq!(follow(None, &[&format!("{PERSON} MicroMessenger/8.0 Process/tools")]), (false, own_id));
        for (is_robot, id) in [
            follow(None, &["Slackbot-LinkExpanding 1.0"]),
            follow(None, &["Googlebot/2.1 (Zürich)"]),
            follow(None, &[&format!("{long} Googlebot/2.1")]),
            follow(None, &[PERSON, "Googlebot/2.1"]),
            follow(Some(PERSON), &["Googlebot/2.1"]),
        ] {
            assert!(is_robot && id != own_id);
        }
    }

    #[tokio::test]
    async fn a_click_without_consent_keeps_its_identity_its_device_and_its_mark_of_fraud() {
        let roles = Roles { capture: true, serve: false };
        let click_gate = Gate { hidden: Hidden::of(&[Subject::user("erased").unwrap()]), ..gate(Mode::Observe) };
        let state = ApiState { click_gate, ..state_of(roles, Default::default()) };
        let follow = |user: &str, consent: bool, gpc: &'static str| {
            let click = json!({"ad_id": 1, "campaign_id": 1, "event_id": "e", "user_id": user, "consent": consent});
            let mut headers = HeaderMap::new();
            headers.insert(header::USER_AGENT, HeaderValue::from_static(PERSON));
            headers.insert("sec-gpc", HeaderValue::from_static(gpc));
            click_of(&state, incoming(&click), None, SIGNED_LINK, &headers, client_at("192.0.2.1")).unwrap().0
        };
        let whole = follow("ann", true, "0");
        assert_eq!([&whole.user_id, &whole.ip_address, &whole.user_agent], ["ann", "192.0.2.1", PERSON]);
        for click in [follow("ann", true, "1"), follow("ann", false, "0"), follow("erased", true, "0")] {
            assert_eq!([&click.user_id, &click.ip_address, &click.user_agent], [""; 3]);
            assert_eq!((click.click_id, click.device_type.as_str()), (whole.click_id, "desktop"));
            assert!(clicktally_fraud_marks::evidence::observed(&click.attributes).is_some());
        }
    }

    #[tokio::test]
    async fn a_visitor_behind_an_undeclared_proxy_keeps_its_address_and_one_who_forges_another_is_invalid() {
        let follow = |mode: Mode, proxies: usize, lines: &[&str]| {
            let allowed_addresses = Range::parse("198.51.100.0/24").into_iter().collect();
            let lists = SharedLists::new(Lists { allowed_addresses, ..Lists::default() });
            let state = state_of(Roles { capture: true, serve: false }, Default::default());
            let state = ApiState { click_gate: listing(lists, mode), ..state };
            let click = json!({"ad_id": 1, "campaign_id": 1, "event_id": "e", "user_agent": PERSON});
            let request = head("127.0.0.1", lines);
            let client = Client::of(&request, proxies);
            click_of(&state, incoming(&click), None, TRACKER, &request.headers, client).unwrap().0
        };
        let honest = follow(Mode::Enforce, 0, &["x-forwarded-for: 203.0.113.7"]);
        assert_eq!((honest.ip_address.as_str(), honest.evidence), ("203.0.113.7", 0));
        assert_eq!(follow(Mode::Enforce, 0, &["host: 127.0.0.1:8080"]).ip_address, "", "a proxy that adds nothing");
        let conflict = ["x-forwarded-for: 203.0.113.7", "x-real-ip: 198.51.100.1"];
        let forged = follow(Mode::Enforce, 0, &conflict);
        assert!(is_invalid(forged.evidence, PERSON.as_bytes()) && forged.click_id != honest.click_id);
        let observed = follow(Mode::Observe, 0, &conflict);
        assert_eq!((observed.ip_address.as_str(), observed.evidence), ("", 0));
        // Only a declared proxy can vouch for an address of the allow list.
        let allowed = |proxies| follow(Mode::Enforce, proxies, &["x-forwarded-for: 198.51.100.1"]).ip_address;
        assert_eq!([allowed(0), allowed(1)], ["", "198.51.100.1"]);
    }

    #[tokio::test]
    async fn a_denied_address_does_not_use_a_link_up_and_observing_it_changes_no_identity() {
        let follow = |mode: Mode, address: &str| {
            let roles = Roles { capture: true, serve: false };
            let state = ApiState { click_gate: gate(mode), ..state_of(roles, Default::default()) };
            let click = json!({"ad_id": 1, "campaign_id": 1, "event_id": "e", "ip_address": "203.0.113.1"});
            let headers = HeaderMap::new();
            let click = click_of(&state, incoming(&click), None, SIGNED_LINK, &headers, client_at(address)).unwrap().0;
            let found = clicktally_fraud_marks::evidence::of_click(click.evidence, "", &click.attributes);
            (found.map(|found| found.is_enforced), click.click_id)
        };
        let (found, own_id) = follow(Mode::Enforce, "203.0.113.1");
        assert_eq!(found, None);
        assert_eq!(follow(Mode::Observe, "192.0.2.1"), (Some(false), own_id));
        let (found, id) = follow(Mode::Enforce, "192.0.2.1");
        assert!(found == Some(true) && id != own_id);
    }
}
