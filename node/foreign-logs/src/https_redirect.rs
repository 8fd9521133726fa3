//! Tells a redirect from http to https from a click, which is usually answered by a redirect too.
//!
//! The browser repeats such a request, so one click has two lines. Where the first line shows this by itself, it is
//! skipped, and the two may be in different files. The second line then gives the click its id, so dropping a rule here
//! would count stored clicks again. [`crate::followed_redirect`] pairs the lines of all other redirects.

use crate::fields::Fields;
use crate::request_target::path_and_query;
use crate::skip::SkipReason;

/// For a log that has the `Location` of the response. It must name the request's own host, path and query: a
/// redirect that changes one of them may lead to a page that this log never shows.
pub(crate) fn by_location(fields: &Fields<'_>, target: &[u8], location: &[u8]) -> Option<SkipReason> {
    let host = location.strip_prefix(b"https://")?.split(|byte| *byte == b'/').next()?;
    let is_repeated = !fields.bytes("status").starts_with(b"2")
        && host_name(host).eq_ignore_ascii_case(host_name(fields.bytes("host")))
        && path_and_query(location) == path_and_query(target);
    is_repeated.then_some(SkipReason::HttpsRedirect)
}

/// For a plain http request that a proxy answered without asking an ad server. Browsers cache a permanent redirect,
/// so it is a poor answer to a click, and the usual one for a change of the scheme.
pub(crate) fn by_status(status: &[u8]) -> Option<SkipReason> {
    matches!(status, b"301" | b"308").then_some(SkipReason::LikelyHttpsRedirect)
}

/// The host without its port, if it has one.
fn host_name(host: &[u8]) -> &[u8] {
    let port_at = memchr::memrchr(b':', host).filter(|at| host[at + 1..].iter().all(u8::is_ascii_digit));
    &host[..port_at.unwrap_or(host.len())]
}
