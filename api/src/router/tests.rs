//! Every route, asked of a node that has no groups and no log.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::http::{StatusCode, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clicktally_capture::arrival::AgeLimits;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::identity::shard_key::Partitioner;
use futures::StreamExt;
use proptest::prelude::*;
use tokio::sync::watch;
use tower::ServiceExt;

use super::empty_ports::Nothing;
use super::*;
use crate::access::access_file::tests::one_key_each;
use crate::access::address_rates::AddressRates;
use crate::access::capture_slots::{CAPTURES_IN_FLIGHT_MAX, CaptureSlots};
use crate::access::dsp_quotas::DspQuotas;
use crate::access::gate::Gate;
use crate::access::heavy_reads::HeavyReads;
use crate::access::request_log::RequestLog;
use crate::access::role::Grant;
use crate::access::source::Sources;
use crate::state::Roles;
use crate::state::group_rules::GroupRules;
use crate::state::id_minter::IdMinter;
use crate::state::packer::Packers;
use crate::state::startup::{STARTUP_WAIT_MAX, Startup};

/// No test node stops.
static RUNNING: LazyLock<watch::Sender<bool>> = LazyLock::new(|| watch::Sender::new(false));

/// A node without groups.
pub(crate) fn state_of(roles: Roles, sources: Sources) -> ApiState {
    let minter = IdMinter::default();
    minter.arm(1);
    let (request_log, unread) = RequestLog::open(Arc::new(SystemClock));
    // A log without a reader takes no request.
    std::mem::forget(unread);
    ApiState {
        node: 1,
        roles,
        groups: Vec::new(),
        catalogue_copy: None,
        node_lease: Duration::from_secs(1),
        partitioner: Partitioner::new(1),
        group_rules: GroupRules::default(),
        clock: Arc::new(SystemClock),
        log: Arc::new(Nothing),
        spool: Arc::new(Nothing),
        packers: Packers::new(Duration::from_millis(25)),
        recent_clicks: Default::default(),
        recent_counts: Default::default(),
        near_campaigns: Default::default(),
        region_rates: Arc::default(),
        dsp_quotas: DspQuotas::new(10_000),
        quality: Arc::default(),
        minter,
        budget: Arc::new(Nothing),
        shards: Arc::new(Nothing),
        halted: Arc::new(Nothing),
        raw_clicks: Arc::new(Nothing),
        invalid_clicks: Arc::new(Nothing),
        privacy_export: Arc::new(Nothing),
        line_proofs: Arc::new(Nothing),
        books: Arc::new(Nothing),
        privacy: Arc::new(Nothing),
        hidden: Default::default(),
        postgres: None,
        query_deadline: Duration::from_secs(2),
        sources,
        age_limits: AgeLimits { anonymous_ms: 300_000, named_ms: 86_400_000 },
        allowed_origins: Vec::new(),
        webhook_hosts: Default::default(),
        gate: None,
        public_url: None,
        seller_name: None,
        admin_url: None,
        full_disk: watch::channel(None).1,
        insecure_listeners: Vec::new(),
        findings: tokio::sync::watch::channel(Vec::new()).1,
        request_log,
        click_gate: Default::default(),
        links: Arc::default(),
        link_queue: Default::default(),
        first_visitors: Default::default(),
        pixel_tally: Arc::default(),
        region_link: Arc::default(),
        address_rates: AddressRates::new(1_000),
        capture_slots: CaptureSlots::default(),
        fast_capture_slots: CaptureSlots::default(),
        impression_slots: CaptureSlots::default(),
        heavy_reads: HeavyReads::default(),
        fonts: Default::default(),
        startup: watch::channel(Startup::Done).1,
        stopping: RUNNING.subscribe(),
    }
}

fn node_with(roles: Roles) -> Router {
    node_of(roles, Sources::default())
}

fn node_of(roles: Roles, sources: Sources) -> Router {
    router(state_of(roles, sources))
}

async fn ask(node: &Router, method: &str, path: &str) -> (StatusCode, String) {
    let (status, _, body) = send(node, method, path, b"{}").await;
    (status, body)
}

/// Status, content type and body of the answer. Events have no end: the first one is the body.
async fn send(node: &Router, method: &str, path: &str, body: &[u8]) -> (StatusCode, String, String) {
    let request = Request::builder().method(method).uri(path).body(Body::from(body.to_vec())).unwrap();
    let response = node.clone().oneshot(request).await.unwrap();
    let status = response.status();
    let kind = response.headers().get(header::CONTENT_TYPE).map(|kind| kind.to_str().unwrap().to_owned());
    let kind = kind.unwrap_or_default();
    let body = match kind.as_str() {
        "text/event-stream" => response.into_body().into_data_stream().next().await.unwrap().unwrap(),
        _ => axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap(),
    };
    (status, kind, String::from_utf8_lossy(&body).into_owned())
}

/// The path of a row with 1 in place of each parameter.
pub(super) fn concrete(path: &str) -> String {
    let parts: Vec<&str> = path.split('/').map(|part| if part.starts_with('{') { "1" } else { part }).collect();
    parts.join("/")
}

#[tokio::test]
async fn a_node_without_replicas_answers_only_what_needs_none() {
    let state = state_of(Roles { capture: true, serve: false }, Sources::default());
    let node = router(ApiState { catalogue_copy: Some(Arc::default()), ..state });
    for route in ROUTES {
        let is_answered = route.role == NodeRole::Capture
            || route.path.starts_with("/v1/privacy/")
            || ["/healthz", "/readyz", "/metrics", "/v1/verdicts"].contains(&route.path);
        let (status, body) = ask(&node, route.method.as_str(), &concrete(route.path)).await;
        assert_eq!(status != StatusCode::MISDIRECTED_REQUEST, is_answered, "{}: {body}", route.path);
    }
}

#[tokio::test]
async fn a_route_whose_role_is_absent_names_the_role_and_the_others_answer() {
    let absent_type = ProblemKind::RoleAbsent.uri();
    for roles in [Roles { capture: false, serve: true }, Roles { capture: true, serve: false }] {
        let node = node_with(roles);
        for route in ROUTES {
            let (method, path, role) = (route.method.as_str(), concrete(route.path), route.role);
            let (status, body) = ask(&node, method, &path).await;
            if role.is_among(roles) {
                assert!(!body.contains(absent_type), "{method} {path}: {body}");
                assert_ne!(status, StatusCode::MISDIRECTED_REQUEST, "{method} {path}: {body}");
            } else {
                assert_eq!(status, StatusCode::MISDIRECTED_REQUEST, "{method} {path}: {body}");
                assert!(body.contains(absent_type) && body.contains(&format!("'{}'", role.name())), "{body}");
            }
        }
    }
}

#[tokio::test]
async fn every_row_of_the_table_is_routed() {
    let node = node_with(Roles { capture: true, serve: true });
    for route in ROUTES {
        let path = concrete(route.path);
        // TRACE is in no row: a path that is routed refuses the method, and one that is not is unknown.
        let (status, body) = ask(&node, "TRACE", &path).await;
        assert_eq!(status, StatusCode::METHOD_NOT_ALLOWED, "{path}: {body}");
        let (status, body) = ask(&node, route.method.as_str(), &path).await;
        assert_ne!(status, StatusCode::METHOD_NOT_ALLOWED, "{} {path}: {body}", route.method);
    }
    assert_eq!(ask(&node, "GET", "/v1/nothing").await.0, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn only_a_route_for_sources_asks_for_a_token() {
    let tokens = BTreeMap::from([("secret".to_owned(), "shop".to_owned())]);
    let node = node_of(Roles { capture: true, serve: true }, Sources::new(tokens));
    for route in ROUTES {
        let (status, body) = ask(&node, route.method.as_str(), &concrete(route.path)).await;
        let is_refused = status == StatusCode::UNAUTHORIZED;
        assert_eq!(is_refused, route.caller == Caller::Source, "{} {}: {body}", route.method, route.path);
    }
}

/// The answer to a request with this header, and whether it asks a browser for a key.
async fn ask_as(node: &Router, route: &Route, authorization: Option<&str>) -> (StatusCode, bool) {
    let mut request = Request::builder().method(route.method.clone()).uri(concrete(route.path));
    if let Some(value) = authorization {
        request = request.header(header::AUTHORIZATION, value);
    }
    let response = node.clone().oneshot(request.body(Body::from("{}")).unwrap()).await.unwrap();
    let challenges = response.headers().get_all(header::WWW_AUTHENTICATE).iter();
    let asks = challenges.filter_map(|value| value.to_str().ok()).any(|value| value.starts_with("Basic"));
    (response.status(), asks)
}

#[tokio::test]
async fn with_an_access_file_a_route_admits_the_roles_of_its_row_alone() {
    let (rules, keys) = one_key_each();
    let mut state = state_of(Roles { capture: true, serve: true }, Sources::default());
    state.gate = Some(Arc::new(Gate::new(rules, Arc::new(SystemClock))));
    let node = router(state);
    let grants = [
        Grant::Advertiser(7),
        Grant::AdServer,
        Grant::Finance,
        Grant::Operator,
        Grant::Dsp,
        Grant::Privacy,
        Grant::Region,
    ];
    for route in ROUTES {
        let told = format!("{} {}", route.method, route.path);
        let is_open = route.caller == Caller::Anyone;
        let caller = match (route.caller, route.path) {
            (Caller::Source, "/v1/conversions") => Caller::Shop,
            (Caller::Source, _) => Caller::AdServer,
            (caller, _) => caller,
        };
        for unknown in [None, Some("Bearer ctk_0101010101010101_00"), Some("Bearer a.b.c"), Some("Digest x")] {
            let (status, asks) = ask_as(&node, route, unknown).await;
            assert_eq!(status == StatusCode::UNAUTHORIZED, !is_open, "{told} {unknown:?}: {status}");
            assert_eq!(asks, !is_open && route.method == Method::GET, "{told}");
        }
        for (key, grant) in keys.iter().zip(grants) {
            let (status, _) = ask_as(&node, route, Some(&format!("bearer {key}"))).await;
            assert_ne!(status, StatusCode::UNAUTHORIZED, "{told} as {grant:?}");
            assert_eq!(status == StatusCode::FORBIDDEN, !caller.admits(grant), "{told} as {grant:?}");
            // A browser sends the same key in its own form, also when another site makes it send a request.
            let basic = format!("Basic {}", STANDARD.encode(format!("ada:{key}")));
            let (status, _) = ask_as(&node, route, Some(&basic)).await;
            let is_refused = !is_open && route.method != Method::GET;
            assert_eq!(status == StatusCode::UNAUTHORIZED, is_refused, "{told} as {grant:?}");
        }
    }
}

#[tokio::test]
async fn an_erasure_is_submitted_only_whole_and_no_answer_repeats_its_subject() {
    let node = node_with(Roles { capture: true, serve: true });
    for (body, told) in [
        (r#"{"user_ids": [7], "ip_address": "::1", "force": true}"#, "[Subject(user_id), Subject(ip_address)] true"),
        (r#"{"user_id": "carol", "dry_run": true}"#, "counted"),
        (r#"{"user_id": "carol", "dryrun": true}"#, "the body is not valid"),
        (r#"{"user_ids": "carol"}"#, "the body is not valid"),
        (r#"{"user_ids": ["carol", ""]}"#, "subject 2: user_id is empty"),
        (r#"{"ip_address": "carol"}"#, "IPv4"),
        (r#"{"user_ids": ["carol", 1.79860e15]}"#, "subject 2: user_id must be a string, or a whole number"),
        (r#"{"ip": "[::1]:443", "source": "east"}"#, "source limits only user ids"),
    ] {
        let (_, _, answer) = send(&node, "POST", "/v1/privacy/erasures", body.as_bytes()).await;
        assert!(answer.contains(told) && !answer.contains("carol"), "{answer}");
    }
}

#[tokio::test]
async fn invalid_clicks_are_read_only_for_a_caller_that_sees_the_campaign() {
    let (rules, keys) = one_key_each();
    let mut state = state_of(Roles { capture: true, serve: true }, Sources::default());
    state.gate = Some(Arc::new(Gate::new(rules, Arc::new(SystemClock))));
    let node = router(state);
    let (advertiser, finance) = (&keys[0], &keys[2]);
    for (key, told) in [(advertiser, "no such campaign"), (finance, "ask with to=1970-01-01T00:01:00Z")] {
        let request = Request::builder().uri("/v1/invalid_clicks?campaign_id=1&from=0&to=600");
        let request = request.header(header::AUTHORIZATION, format!("Bearer {key}")).body(Body::empty()).unwrap();
        let response = node.clone().oneshot(request).await.unwrap();
        let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        assert!(String::from_utf8_lossy(&body).contains(told), "{body:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_without_a_token_is_refused_before_its_body_is_read() {
    let tokens = BTreeMap::from([("secret".to_owned(), "shop".to_owned())]);
    let node = node_of(Roles { capture: true, serve: true }, Sources::new(tokens));
    let never = Body::from_stream(futures::stream::pending::<Result<Vec<u8>, std::io::Error>>());
    let request = Request::builder().method("POST").uri("/v1/clicks").body(never).unwrap();
    assert_eq!(node.oneshot(request).await.unwrap().status(), StatusCode::UNAUTHORIZED);
}

/// A request to capture by a client of this address, with as many items as wanted.
fn clicks(address: &str, token: &str, items: usize) -> Request {
    let body = format!("[{}]", vec!["{}"; items].join(","));
    let peer: std::net::SocketAddr = address.parse().unwrap();
    let request = Request::builder().method("POST").uri("/v1/clicks").extension(ConnectInfo(peer));
    request.header(header::AUTHORIZATION, format!("Bearer {token}")).body(Body::from(body)).unwrap()
}

#[tokio::test]
async fn an_unknown_address_has_a_limit_of_clicks_and_a_source_with_a_token_has_none() {
    let node_of = |sources| {
        let mut state = state_of(Roles { capture: true, serve: true }, sources);
        // A thousand clicks then use up the limit for longer than this test takes at any speed.
        state.address_rates = AddressRates::new(1);
        router(state)
    };
    let tokens = BTreeMap::from([("secret".to_owned(), "shop".to_owned())]);
    const SHOP: &str = "https://shop.example.com";
    let (open, closed) = (node_of(Sources::default().open_to(vec![SHOP.to_owned()])), node_of(Sources::new(tokens)));
    let is_limited = async |node: &Router, address: &str, is_page: bool| {
        let send = |items| {
            let mut request = clicks(address, "secret", items);
            if is_page {
                request.headers_mut().remove(header::AUTHORIZATION);
                request.headers_mut().insert(header::ORIGIN, SHOP.parse().unwrap());
            }
            node.clone().oneshot(request)
        };
        let first = send(1_000).await.unwrap().status();
        assert!(![StatusCode::TOO_MANY_REQUESTS, StatusCode::FORBIDDEN].contains(&first), "{first}");
        send(1).await.unwrap().status() == StatusCode::TOO_MANY_REQUESTS
    };
    assert!(is_limited(&open, "203.0.113.7:5000", true).await);
    assert!(!is_limited(&open, "127.0.0.1:5000", false).await, "a program of this machine");
    assert!(!is_limited(&closed, "203.0.113.7:5000", false).await);
    assert!(is_limited(&open, "10.80.0.7:5000", true).await);
    let page = prometheus::TextEncoder::new().encode_to_string(&prometheus::gather()).unwrap();
    assert!(page.contains("{address=\"shared\"} ") && !page.contains("{address=\"shared\"} 0"), "a proxy is noticed");
}

#[tokio::test]
async fn clients_that_send_slowly_hold_no_slot_of_capture() {
    let node = node_with(Roles { capture: true, serve: true });
    let slow = || {
        let never = Body::from_stream(futures::stream::pending::<Result<Vec<u8>, std::io::Error>>());
        let request = Request::builder().method("POST").uri("/v1/clicks").body(never).unwrap();
        Box::pin(node.clone().oneshot(request))
    };
    let mut waiting: Vec<_> = (0..CAPTURES_IN_FLIGHT_MAX).map(|_| slow()).collect();
    for request in &mut waiting {
        assert!(futures::poll!(request).is_pending());
    }
    let (_, answer) = ask(&node, "POST", "/v1/clicks").await;
    assert!(!answer.contains(ProblemKind::Overloaded.uri()), "{answer}");
}

#[tokio::test]
async fn a_path_or_a_query_that_cannot_be_read_is_a_problem() {
    let node = node_with(Roles { capture: true, serve: true });
    let with_parameter = ROUTES.iter().filter(|route| route.path.contains('{'));
    let paths = with_parameter.map(|route| (route.method.as_str(), concrete(route.path).replacen("/1", "/%FF", 1)));
    let twice = ["/v1/ads/1/aggregated_count?last_minutes=1&last_minutes=2", "/v1/ads/top_k?k=1&k=1"];
    let twice = twice.into_iter().chain(["/v1/campaigns?limit=1&limit=2", "/v1/reconciliation?day=x&day=y"]);
    for (method, path) in paths.chain(twice.map(|path| ("GET", path.to_owned()))) {
        let (status, kind, body) = send(&node, method, &path, b"{}").await;
        assert_eq!((status, kind.as_str()), (StatusCode::BAD_REQUEST, "application/problem+json"), "{path}: {body}");
        assert_eq!(body.contains("is given twice"), path.contains('&'), "{path}: {body}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_body_is_an_error_of_this_node(
        json in "[\\[\\]{}\",:0-9a-z_ \n]{0,60}", bytes in proptest::collection::vec(any::<u8>(), 0..60),
        field in "(campaign_id|campaign_ids|advertiser_id|budget|node|ad_id|timestamp)",
        value in "(null|1e999|18446744073709551617|-1|\"\\\\ud800\"|\\[null\\]|\\{\\}|7)",
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let node = node_with(Roles { capture: true, serve: true });
        let fields = format!("{{\"{field}\": {value}, \"{field}\": {value}}}");
        let once = format!("{{\"{field}\": {value}}}");
        for body in [json.as_bytes(), &bytes, fields.as_bytes(), once.as_bytes()] {
            for route in ROUTES.iter().filter(|route| [Method::POST, Method::PUT, Method::PATCH].contains(&route.method)) {
                let (method, path) = (route.method.as_str(), concrete(route.path));
                let (status, kind, answer) = runtime.block_on(send(&node, method, &path, body));
                prop_assert_ne!(status, StatusCode::INTERNAL_SERVER_ERROR, "{} {}", path, answer);
                prop_assert!(status.is_success() || kind == "application/problem+json", "{} {}", path, answer);
            }
        }
    }
}

/// Status and media type of every answer that the document names for a route.
fn documented(document: &serde_json::Value, route: &Route) -> Vec<(u16, Option<String>)> {
    let operation = &document["paths"][route.path][route.method.as_str().to_lowercase()];
    let answers = operation["responses"].as_object().unwrap().iter();
    let types = |answer: &serde_json::Value| match answer["content"].as_object() {
        Some(content) => content.keys().cloned().map(Some).collect(),
        None => vec![None],
    };
    answers.flat_map(|(status, answer)| types(answer).into_iter().map(|kind| (status.parse().unwrap(), kind))).collect()
}

#[tokio::test]
async fn every_answer_has_a_status_and_a_media_type_that_the_document_names() {
    let document = serde_json::to_value(document()).unwrap();
    let state = |roles| state_of(roles, Sources::default());
    let mut locked = state(Roles { capture: true, serve: true });
    locked.gate = Some(Arc::new(Gate::new(one_key_each().0, Arc::new(SystemClock))));
    let nodes = [
        router(state(Roles { capture: true, serve: true })),
        router(state(Roles { capture: false, serve: false })),
        router(locked),
    ];
    for (node, route) in nodes.iter().flat_map(|node| ROUTES.iter().map(move |route| (node, route))) {
        let (named, path) = (documented(&document, route), concrete(route.path));
        let paths = [path.clone(), path.replacen("/1", "/%07", 1), format!("{path}?limit=0&x=1")];
        for (path, body) in paths.iter().flat_map(|path| [(path, &b"{}"[..]), (path, &b"\xff"[..])]) {
            let (status, kind, answer) = send(node, route.method.as_str(), path, body).await;
            let kind = kind.split(';').next().filter(|kind| !kind.is_empty()).map(str::to_owned);
            let found = (status.as_u16(), kind);
            assert!(named.contains(&found), "{} {path}: {found:?} {answer}", route.method);
        }
    }
}

#[tokio::test]
async fn what_runs_a_cluster_is_answered_without_any_role() {
    let node = node_with(Roles { capture: false, serve: false });
    for path in ["/healthz", "/readyz", "/metrics", "/v1/cluster", "/openapi.json", "/docs/", "/"] {
        let (status, body) = ask(&node, "GET", path).await;
        assert_eq!(status, StatusCode::OK, "{path}: {body}");
    }
}

#[tokio::test]
async fn the_page_about_the_interface_needs_no_other_host() {
    let node = node_with(Roles { capture: false, serve: false });
    for path in ["/docs/", "/docs/swagger-initializer.js", "/docs/swagger-ui-bundle.js"] {
        let (status, body) = ask(&node, "GET", path).await;
        assert_eq!(status, StatusCode::OK, "{path}");
        let is_ours = path.ends_with("bundle.js") || !body.contains("//cdn") && !body.contains("https:");
        assert!(is_ours && !body.is_empty(), "{path}: {body}");
    }
}

#[tokio::test]
async fn readiness_for_capture_needs_the_role_and_an_unknown_scope_is_refused() {
    for (capture, scope, status) in
        [(true, "capture", 200), (false, "capture", 503), (false, "replica", 200), (true, "captrue", 400)]
    {
        let answer = ask(&node_with(Roles { capture, serve: false }), "GET", &format!("/readyz?scope={scope}")).await;
        assert_eq!(answer.0.as_u16(), status, "{scope}: {}", answer.1);
    }
}

#[tokio::test]
async fn a_starting_node_is_ready_only_for_capture_and_degraded_if_the_wait_is_too_long() {
    let ask_after = async |waited, path| {
        let startup = watch::channel(Startup::of(Some("no schema".to_owned()), waited)).1;
        let state = ApiState { startup, ..state_of(Roles { capture: true, serve: true }, Sources::default()) };
        ask(&router(state), "GET", path).await
    };
    for path in ["/readyz", "/readyz?scope=replica"] {
        let (status, body) = ask_after(Duration::ZERO, path).await;
        assert!(status == StatusCode::SERVICE_UNAVAILABLE && body.contains("no schema"), "{path}: {body}");
        assert_eq!(ask_after(STARTUP_WAIT_MAX, path).await.1, r#"{"status":"degraded","missing":"no schema"}"#);
    }
    assert_eq!(ask_after(Duration::ZERO, "/readyz?scope=capture").await.1, r#"{"status":"ready"}"#);
}

#[tokio::test]
async fn readiness_names_interfaces_without_tls() {
    let state = || state_of(Roles { capture: true, serve: true }, Sources::default());
    let plain = router(ApiState { insecure_listeners: vec!["node.http_listen"], ..state() });
    assert_eq!(ask(&plain, "GET", "/readyz").await.1, r#"{"status":"ready","insecure":["node.http_listen"]}"#);
    assert_eq!(ask(&router(state()), "GET", "/readyz").await.1, r#"{"status":"ready"}"#);
}

#[tokio::test]
async fn a_large_answer_is_compressed_on_request_and_events_are_not_held_back() {
    let node = node_with(Roles { capture: true, serve: true });
    for (path, coding, is_used) in
        [("/", "gzip", true), ("/", "zstd", true), ("/healthz", "gzip", false), ("/v1/stream", "gzip", false)]
    {
        let request = Request::get(path).header(header::ACCEPT_ENCODING, coding).body(Body::empty()).unwrap();
        let answer = node.clone().oneshot(request).await.unwrap();
        let used = answer.headers().get(header::CONTENT_ENCODING).map(|used| used.to_str().unwrap());
        assert_eq!(used, is_used.then_some(coding), "{path}");
    }
}

#[tokio::test]
async fn beside_an_admin_port_the_public_one_refuses_every_route_of_operators_and_no_other() {
    let (public, admin) = public_and_admin_routers(state_of(Roles { capture: true, serve: true }, Sources::default()));
    for route in ROUTES {
        let is_refused = async |port| ask_as(port, route, None).await.0 == StatusCode::FORBIDDEN;
        let found = (is_refused(&public).await, is_refused(&admin).await);
        assert_eq!(
            found,
            (
                matches!(route.caller, Caller::Operator | Caller::Region | Caller::Owner | Caller::Privacy)
                    || [
                        "record_payment",
                        "undo_payment",
                        "add_adjustment",
                        "withdraw_adjustment",
                        "record_deposit",
                        "record_refund",
                        "undo_deposit",
                        "pay_from_deposits",
                        "issue_invoices",
                        "decide_unknown_campaign",
                        "withdraw_decision"
                    ]
                    .contains(&route.operation),
                false
            ),
            "{} {}",
            route.method,
            route.path
        );
    }
}

#[tokio::test]
async fn beside_an_admin_port_only_an_advertiser_pauses_a_campaign_at_the_public_one() {
    let (rules, keys) = one_key_each();
    let mut state = state_of(Roles { capture: true, serve: true }, Sources::default());
    state.gate = Some(Arc::new(Gate::new(rules, Arc::new(SystemClock))));
    let (public, _) = public_and_admin_routers(state);
    let pause = ROUTES.iter().find(|route| route.operation == "pause_campaign").unwrap();
    for (grant, is_refused) in [(Grant::Advertiser(7), false), (Grant::Operator, true)] {
        let (status, _) = ask_as(&public, pause, Some(&format!("Bearer {}", keys[grant.place()]))).await;
        assert_eq!(status == StatusCode::FORBIDDEN, is_refused, "{grant:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_role_with_too_many_requests_is_refused_at_once_and_holds_up_no_other() {
    let (rules, keys) = one_key_each();
    let mut state = state_of(Roles { capture: true, serve: true }, Sources::default());
    state.gate = Some(Arc::new(Gate::new(rules, Arc::new(SystemClock))));
    let node = router(state);
    let post = |grant: Grant, body: Body| {
        let key = format!("Bearer {}", keys[grant.place()]);
        Box::pin(node.clone().oneshot(Request::post("/v1/verdicts").header("authorization", key).body(body).unwrap()))
    };
    let never = || Body::from_stream(futures::stream::pending::<Result<Vec<u8>, std::io::Error>>());
    let most = crate::access::gate::IN_FLIGHT_MAX[Grant::Finance.place()];
    let mut waiting: Vec<_> = (0..most).map(|_| post(Grant::Finance, never())).collect();
    for request in &mut waiting {
        assert!(futures::poll!(request).is_pending());
    }
    let status = async |grant| post(grant, Body::empty()).await.unwrap().status().as_u16();
    assert_eq!((status(Grant::Finance).await, status(Grant::Operator).await), (503, 400));
    waiting.truncate(most - 1);
    assert_eq!(status(Grant::Finance).await, 400);
}
