//! The HTTP log of HAProxy (`option httplog` and `option httpslog`), with or without the prefix of syslog:
//! `address:port [time] frontend backend/server timers status … {request headers} {response headers} "request"`.
//!
//! The time has no zone. It gets the offset of an RFC 3339 time in the prefix, and is UTC without one.

use chrono::DateTime;
use memchr::memmem;

use crate::combined_row::split_at;
use crate::fields::Fields;
use crate::https_redirect;
use crate::request_fields::{VALUES_MAX, add_target, set, without_port};
use crate::skip::SkipReason;

const LINE_CUT: &str = "raise len in HAProxy's log line, and tune.http.logurilen";
const REQUEST_CUT: &str = "raise HAProxy's tune.http.logurilen";

/// Parses one line without its end.
pub(crate) fn parse(line: &[u8]) -> Result<Fields<'static>, SkipReason> {
    request(line).map_err(|reason| {
        let is_own = memmem::find(line, b"haproxy").is_some()
            || [&b"[NOTICE]"[..], b"[WARNING]", b"[ALERT]"].iter().any(|level| line.starts_with(level));
        match reason {
            _ if !is_own || line.contains(&b'?') => reason,
            SkipReason::Cut(_) => SkipReason::NoAd,
            _ => SkipReason::NoRequest,
        }
    })
}

fn request(line: &[u8]) -> Result<Fields<'static>, SkipReason> {
    let no = |cause| SkipReason::NotInFormat { format: "HAProxy", cause };
    let is_time = |at: &usize| matches!(&line[at + 2..], [b'0'..=b'3', _, b'/', ..]);
    let at = memmem::find_iter(line, b" [").find(is_time).ok_or(no("it has no time in brackets"))?;
    let (time, rest) = split_at(&line[at + 2..], b"] ").ok_or(no("the bracket of the time is not closed"))?;
    let words: Vec<&[u8]> = rest.splitn(5, |byte| *byte == b' ').collect();
    let [frontend, backend, timers, status, rest] = words[..] else { return Err(no("it has no timers and status")) };
    if !timers.contains(&b'/') || !timers.iter().all(|byte| b"0123456789/+-".contains(byte)) {
        return Err(no("it has no timers and status"));
    }
    let Some((others, rest)) = split_at(rest, b" \"") else {
        // Captured headers can fill the line before the request begins.
        return Err(if rest.contains(&b'{') { SkipReason::Cut(LINE_CUT) } else { no("it has no quoted request") });
    };
    let (request, _) = split_at(rest, b"\"").ok_or(SkipReason::Cut(LINE_CUT))?;

    let prefix: Vec<&[u8]> = line[..at].split(|byte| *byte == b' ').collect();
    let mut fields = Fields::default();
    set(&mut fields, "ip_address", without_port(prefix.last().copied().unwrap_or_default()));
    set(&mut fields, "timestamp", &with_zone(time, &prefix));
    set(&mut fields, "status", status);
    set(&mut fields, "frontend", frontend);
    set(&mut fields, "backend", split_at(backend, b"/").map_or(backend, |(backend, _)| backend));
    if let Some((captures, _)) = split_at(others, b"{").and_then(|(_, rest)| split_at(rest, b"}")) {
        for (number, value) in (1..=VALUES_MAX).zip(captures.split(|byte| *byte == b'|')) {
            set(&mut fields, &format!("capture{number}"), &unescaped(value));
        }
    }
    let mut parts = request.split(|byte| *byte == b' ');
    set(&mut fields, "method", parts.next().unwrap_or_default());
    add_target(&mut fields, &unescaped(parts.next().unwrap_or_default()));
    // HAProxy closes the quote of a request that it has cut, so only the missing protocol shows the cut.
    fields.cut = parts.next().is_none().then_some(REQUEST_CUT);
    if !frontend.ends_with(b"~") && backend.ends_with(b"/<NOSRV>") {
        // The name of a frontend has a `~` if the request came with TLS.
        fields.objection = https_redirect::by_status(status);
    }
    Ok(fields)
}

fn with_zone(time: &[u8], prefix: &[&[u8]]) -> Vec<u8> {
    if time.contains(&b' ') {
        return time.to_vec();
    }
    let logged = prefix.iter().find_map(|word| DateTime::parse_from_rfc3339(str::from_utf8(word).ok()?).ok());
    [time, logged.map(|logged| logged.format(" %z").to_string()).unwrap_or_default().as_bytes()].concat()
}

/// HAProxy writes a quote, a `#` and bytes outside ASCII as `#HH`.
fn unescaped(value: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(value.len());
    let mut rest = value;
    while let [byte, after @ ..] = rest {
        let mut escaped = [0];
        let is_escape =
            *byte == b'#' && after.get(..2).is_some_and(|digits| hex::decode_to_slice(digits, &mut escaped).is_ok());
        plain.push(if is_escape { escaped[0] } else { *byte });
        rest = if is_escape { &after[2..] } else { after };
    }
    plain
}
