//! Lets a request through to its handler only if its caller has a role that the route admits.

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clicktally_proto::clock::Clock;
use parking_lot::{Mutex, RwLock};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

use super::access_file::AccessRules;
use super::principal::Principal;
use super::role::{Caller, Grant};
use crate::problem::{Problem, ProblemKind};

/// A signature takes some fifty microseconds to check, and a caller sends one token with many requests.
const TOKENS_REMEMBERED_MAX: usize = 10_000;

/// Requests that each of [`Grant::ROLES`] may have in flight, so that no role takes the node from the others.
pub(crate) const IN_FLIGHT_MAX: [usize; Grant::ROLES.len()] = [256, 4_096, 256, 256];

const HOW: &str =
    "send 'Authorization: Bearer KEY' with a key of `clicktally access create` or a token of a known issuer";

/// The browser then asks its user for a key, and sends it with every request of the page.
const BROWSERS_MAY_ASK: HeaderValue = HeaderValue::from_static("Basic realm=\"clicktally: any name, and a key\"");

/// Who may call this node. Shared by all routes.
pub struct Gate {
    in_force: RwLock<Arc<InForce>>,
    in_flight: [Semaphore; Grant::ROLES.len()],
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
        Gate { in_force: RwLock::new(InForce::new(rules)), in_flight: IN_FLIGHT_MAX.map(Semaphore::new), clock }
    }

    /// A key or an issuer that the new rules lack is refused from now on.
    pub fn replace(&self, rules: AccessRules) {
        *self.in_force.write() = InForce::new(rules);
    }

    /// # Errors
    /// Why the caller is not known, for its owner.
    fn identify(&self, headers: &HeaderMap, only_reads: bool) -> Result<Principal, String> {
        let authorization = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        let (scheme, rest) = authorization.and_then(|value| value.trim().split_once(' ')).ok_or(HOW)?;
        let rest = rest.trim_start();
        if scheme.eq_ignore_ascii_case("bearer") {
            return self.known(rest);
        }
        if !scheme.eq_ignore_ascii_case("basic") {
            return Err(HOW.to_owned());
        }
        // A browser sends it also with a request that another site has made up.
        if !only_reads {
            return Err(format!("a request that changes data needs a bearer token: {HOW}"));
        }
        let decoded = STANDARD.decode(rest).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let password = decoded.as_deref().and_then(|text| text.split_once(':')).map(|(_, password)| password);
        self.known(password.ok_or(HOW)?)
    }

    fn known(&self, credential: &str) -> Result<Principal, String> {
        let in_force = Arc::clone(&self.in_force.read());
        let InForce { rules, checked } = &*in_force;
        if let Some(principal) = rules.of_key(credential) {
            return Ok(principal.clone());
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

/// The gate of one route.
#[derive(Clone)]
pub(crate) struct Door {
    pub(crate) gate: Arc<Gate>,
    pub(crate) caller: Caller,
}

/// The record of requests takes the caller from the answer.
fn named(mut response: Response, principal: Principal) -> Response {
    response.extensions_mut().insert(principal);
    response
}

/// Runs before anything of the request's body is read.
pub(crate) async fn admit(State(door): State<Door>, mut request: Request, next: Next) -> Response {
    let only_reads = request.method().is_safe();
    let principal = match door.gate.identify(request.headers(), only_reads) {
        Ok(principal) => principal,
        Err(detail) => {
            let mut refused = Problem::new(ProblemKind::Unauthorized, detail).into_response();
            if only_reads {
                refused.headers_mut().append(header::WWW_AUTHENTICATE, BROWSERS_MAY_ASK);
            }
            return refused;
        }
    };
    if !door.caller.admits(principal.grant) {
        let Principal { name, grant } = &principal;
        let detail = format!("'{name}' has the role {}, which may not do this", grant.role());
        return named(Problem::new(ProblemKind::Forbidden, detail).into_response(), principal);
    }
    let Ok(_in_flight) = door.gate.in_flight[principal.grant.place()].try_acquire() else {
        let detail =
            format!("the role {} has too many requests in flight here: try another node", principal.grant.role());
        return named(Problem::new(ProblemKind::Overloaded, detail).into_response(), principal);
    };
    request.extensions_mut().insert(principal.clone());
    named(next.run(request).await, principal)
}
