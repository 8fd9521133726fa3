//! Lets a request through to its handler only if its caller has a role that the route admits.

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clicktally_database::audit::sessions::Session;
use clicktally_database::{Database, DatabaseError};
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::UnixMillis;
use parking_lot::{Mutex, RwLock};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

use super::access_file::AccessRules;
use super::api_key::OfferedKey;
use super::ended_sessions::EndedSessions;
use super::principal::Principal;
use super::role::{Caller, Grant};
use super::session_cookie::{self, Credential, PAGE_HEADER, Secrets};
use super::source::Sources;
use crate::problem::{Problem, ProblemKind};

/// A signature takes some fifty microseconds to check, and a caller sends one token with many requests.
const TOKENS_REMEMBERED_MAX: usize = 10_000;

/// Requests that each of [`Grant::ROLES`] may have in flight, so that no role takes the node from the others.
pub(crate) const IN_FLIGHT_MAX: [usize; Grant::ROLES.len()] = [256, 4_096, 256, 256, 4_096, 256, 256];

const HOW: &str = "send 'Authorization: Bearer KEY' with a key of `clicktally access create` or a token of a known \
                   issuer; a command takes it from CLICKTALLY_TOKEN or --token-file";

const ENDED: &str = "the session has ended: sign in again";

/// Some clients send a password only after this challenge.
const BROWSERS_MAY_ASK: HeaderValue = HeaderValue::from_static("Basic realm=\"clicktally: any name, and a key\"");

/// Who may call this node. Shared by all routes.
pub struct Gate {
    in_force: RwLock<Arc<InForce>>,
    in_flight: [Semaphore; Grant::ROLES.len()],
    ended: EndedSessions,
    clock: Arc<dyn Clock>,
}

/// Replaced as a whole when the access file changes.
struct InForce {
    rules: AccessRules,
    /// Tokens that these rules accept, by their hash, and the second until which they are valid.
    checked: Mutex<HashMap<[u8; 32], (Principal, u64)>>,
}

impl InForce {
    fn new(rules: AccessRules) -> Arc<InForce> {
        Arc::new(InForce { rules, checked: Mutex::default() })
    }
}

impl Gate {
    pub fn new(rules: AccessRules, clock: Arc<dyn Clock>) -> Gate {
        let ended = EndedSessions::new(clock.now_ms() / 1_000);
        Gate { in_force: RwLock::new(InForce::new(rules)), in_flight: IN_FLIGHT_MAX.map(Semaphore::new), ended, clock }
    }

    /// A key or an issuer that the new rules lack is refused from now on.
    pub fn replace(&self, rules: AccessRules) {
        *self.in_force.write() = InForce::new(rules);
    }

    /// The owner of the bearer token, or else of the cookie, or else of the password.
    ///
    /// # Errors
    /// Why the caller is not known, for its owner.
    pub(crate) fn identify(&self, headers: &HeaderMap, only_reads: bool) -> Result<Principal, String> {
        if let Some(credential) = authorization(headers, "bearer") {
            return self.known(credential);
        }
        let is_of_page = headers.contains_key(PAGE_HEADER);
        // A browser sends cookies and passwords also with a request that another site has made up.
        if let Some(cookie) = session_cookie::offered(headers) {
            if !only_reads && !is_of_page {
                return Err("a change with the session cookie needs the header 'X-Clicktally-Page: 1'".to_owned());
            }
            let (principal, session) = self.session_of(cookie)?;
            return if self.ended.refuses(&session) { Err(ENDED.to_owned()) } else { Ok(principal) };
        }
        // The page could not sign out of a password that the browser remembers.
        let basic = authorization(headers, "basic").filter(|_| !is_of_page).ok_or(HOW)?;
        if !only_reads {
            return Err(format!("a request that changes data needs a bearer token: {HOW}"));
        }
        let decoded = STANDARD.decode(basic).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let password = decoded.as_deref().and_then(|text| text.split_once(':')).map(|(_, password)| password);
        self.known(password.ok_or(HOW)?)
    }

    /// The caller behind a credential, and the value of its session cookie. `None`: the credential is refused.
    #[allow(clippy::disallowed_methods)] // No two cookies of a key may have the same nonce.
    pub(crate) fn begin_session(&self, credential: &Credential) -> Option<(Principal, String)> {
        let in_force = Arc::clone(&self.in_force.read());
        let secrets = Secrets { rules: &in_force.rules, of_tokens: self.ended.secret() };
        let cookie = session_cookie::seal(secrets, credential, self.clock.now_ms() / 1_000, rand::random())?;
        Some((self.holder_of(credential).ok()?, cookie))
    }

    /// Whether the request has a token, whose cookie needs [`Gate::synchronise_sessions`] to succeed first.
    pub(crate) fn lacks_secret_for(&self, headers: &HeaderMap) -> bool {
        let has_token = authorization(headers, "bearer").is_some_and(|text| OfferedKey::read(text).is_none());
        has_token && self.ended.secret().is_none()
    }

    /// Ends the request's cookie on this node. False if it has none of a known caller.
    pub(crate) fn end_session(&self, headers: &HeaderMap) -> bool {
        let Some(Ok((_, session))) = session_cookie::offered(headers).map(|cookie| self.session_of(cookie)) else {
            return false;
        };
        self.ended.end(session, self.clock.now_ms() / 1_000);
        true
    }

    /// Tells the other nodes which sessions have ended here, and learns theirs.
    ///
    /// # Errors
    /// PostgreSQL does not answer. The next call makes up for it.
    #[clicktally_proto::boxed]
    pub async fn synchronise_sessions(&self, database: &Database) -> Result<(), DatabaseError> {
        self.ended.synchronise(database, self.clock.now_ms() / 1_000).await
    }

    /// The session may have signed out.
    fn session_of(&self, cookie: &str) -> Result<(Principal, Session), String> {
        let in_force = Arc::clone(&self.in_force.read());
        let secrets = Secrets { rules: &in_force.rules, of_tokens: self.ended.secret() };
        let (credential, ends_s) = session_cookie::open(secrets, cookie, self.clock.now_ms() / 1_000).ok_or(ENDED)?;
        let principal = self.holder_of(&credential)?;
        // Not the token, because a caller may get any number of them.
        let advertiser = if let Grant::Advertiser(advertiser) = principal.grant { advertiser } else { 0 };
        let caller = format!("{} {advertiser} {}", principal.grant.role(), principal.name);
        let (caller, cookie) = (Sha256::digest(caller.as_bytes()).into(), Sha256::digest(cookie.as_bytes()).into());
        Ok((principal, Session { caller, ends_s, cookie }))
    }

    fn holder_of(&self, credential: &Credential) -> Result<Principal, String> {
        match credential {
            Credential::Bearer(text) => self.known(text),
            Credential::Link { advertiser, made_ms } => {
                let grant = Grant::of("advertiser", Some(advertiser))?;
                self.unless_ended(Principal::new(format!("{advertiser} (by link)"), grant, &[])?, *made_ms)
            }
        }
    }

    fn unless_ended(&self, principal: Principal, made_ms: UnixMillis) -> Result<Principal, String> {
        match principal.grant {
            Grant::Advertiser(advertiser) if self.ended.has_ended_access(advertiser, made_ms) => {
                Err("an operator has ended this access: ask for a new sign-in link or key".to_owned())
            }
            _ => Ok(principal),
        }
    }

    fn known(&self, credential: &str) -> Result<Principal, String> {
        let in_force = Arc::clone(&self.in_force.read());
        let InForce { rules, checked } = &*in_force;
        if let Some(key) = rules.of_key(credential) {
            return self.unless_ended(key.principal.clone(), key.made_ms);
        }
        let now_s = self.clock.now_ms() / 1_000;
        let hash: [u8; 32] = Sha256::digest(credential.as_bytes()).into();
        if let Some((principal, valid_until_s)) = checked.lock().get(&hash)
            && *valid_until_s > now_s
        {
            return Ok(principal.clone());
        }
        let refused = |reason| format!("the key or token is refused: {reason}");
        let (principal, valid_until_s) = rules.of_token(credential, now_s).map_err(refused)?;
        let mut checked = checked.lock();
        if checked.len() >= TOKENS_REMEMBERED_MAX {
            checked.clear();
        }
        checked.insert(hash, (principal.clone(), valid_until_s));
        Ok(principal)
    }
}

/// The key or token of a request.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<Credential> {
    authorization(headers, "bearer").map(|text| Credential::Bearer(text.to_owned()))
}

/// What the header `Authorization` has after this scheme.
fn authorization<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    let (named, rest) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.trim().split_once(' ')?;
    named.eq_ignore_ascii_case(scheme).then(|| rest.trim_start())
}

/// The gate of one route.
#[derive(Clone)]
pub(crate) struct Door {
    pub(crate) gate: Arc<Gate>,
    pub(crate) caller: Caller,
    /// The senders that need no key. Only the routes of sources have them.
    pub(crate) sources: Option<Arc<Sources>>,
}

/// The record of requests takes the caller from the answer.
fn named(mut response: Response, principal: Principal) -> Response {
    response.extensions_mut().insert(principal);
    response
}

/// A failure of the server, without the settings and hosts that only an operator can act on.
fn for_advertiser(failure: Problem) -> Problem {
    if !failure.detail.contains(['[', '`']) && !failure.detail.contains("PostgreSQL") {
        return failure;
    }
    let detail = match failure.detail.contains("shorter range") {
        true => "this took too long: ask for a shorter range or fewer campaigns, or try again later",
        false => "the service has not confirmed this: try again in a few minutes, and tell your operator if it lasts",
    };
    Problem { detail: detail.to_owned(), ..failure }
}

/// Runs before anything of the request's body is read.
pub(crate) async fn admit(State(door): State<Door>, mut request: Request, next: Next) -> Response {
    let only_reads = request.method().is_safe();
    let headers = request.headers();
    if door.sources.as_ref().is_some_and(|sources| sources.listed(headers).is_some()) {
        return next.run(request).await;
    }
    let has_cookie = session_cookie::offered(headers).is_some();
    // The page has its own form, so the browser must not open its dialog for a password.
    let is_of_page = has_cookie
        || headers.contains_key(PAGE_HEADER)
        || headers.get("sec-fetch-site").is_some_and(|site| site == "same-origin");
    let principal = match door.gate.identify(headers, only_reads) {
        Ok(principal) => principal,
        Err(detail) => {
            let mut refused = Problem::new(ProblemKind::Unauthorized, detail).into_response();
            if only_reads && !is_of_page {
                refused.headers_mut().append(header::WWW_AUTHENTICATE, BROWSERS_MAY_ASK);
            }
            return refused;
        }
    };
    if !door.caller.admits(principal.grant) {
        let Principal { name, grant, .. } = &principal;
        let detail = format!("'{name}' has the role {}, which may not do this", grant.role());
        return named(Problem::new(ProblemKind::Forbidden, detail).into_response(), principal);
    }
    let Ok(_in_flight) = door.gate.in_flight[principal.grant.place()].try_acquire() else {
        let detail =
            format!("the role {} has too many requests in flight here: try another node", principal.grant.role());
        return named(Problem::new(ProblemKind::Overloaded, detail).into_response(), principal);
    };
    request.extensions_mut().insert(principal.clone());
    let mut response = next.run(request).await;
    if let Grant::Advertiser(_) = principal.grant
        && let Some(failure) = response.extensions_mut().remove::<Problem>()
    {
        response = for_advertiser(failure).into_response();
    }
    // Shared caches keep no answer to a request with `Authorization`, but may keep one to a request with a cookie.
    if has_cookie {
        response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
    named(response, principal)
}
