//! The data set `http_requests` of Cloudflare Logpush, as JSON lines.
//!
//! Source: <https://developers.cloudflare.com/logs/reference/clientrequestsource/>.

use std::borrow::Cow;

use serde_json::Value;

use crate::fields::{FieldValue, Fields};
use crate::request_fields::add_target;
use crate::skip::SkipReason;
use crate::{https_redirect, json_row};

pub(crate) const TARGET_FIELD: &str = "ClientRequestURI";
pub(crate) const STATUS_FIELD: &str = "EdgeResponseStatus";

/// Each of them shows whether a visitor made the request. The first that the job logs decides.
pub(crate) const SOURCE_FIELDS: [&str; 3] = ["ClientRequestSource", "WorkerSubrequest", "ParentRayID"];

/// Our names of the log's fields. All fields also keep their own name.
const NAMES: [(&str, &str); 9] = [
    ("EdgeStartTimestamp", "timestamp"),
    ("ClientIP", "ip_address"),
    ("ClientRequestMethod", "method"),
    (STATUS_FIELD, "status"),
    ("ClientRequestHost", "host"),
    ("ClientRequestUserAgent", "user_agent"),
    ("ClientRequestReferer", "referrer"),
    ("ClientCountry", "country"),
    ("ClientDeviceType", "device_type"),
];

/// Parses one line without its end.
pub(crate) fn parse(line: &[u8]) -> Result<Fields<'static>, SkipReason> {
    let mut fields = json_row::parse(line)?;
    let FieldValue::Bytes(target) = fields.get(TARGET_FIELD).clone() else {
        let cause = "it has no ClientRequestURI: add that field to the Logpush job";
        return Err(SkipReason::NotInFormat { format: "Cloudflare", cause });
    };
    for (theirs, ours) in NAMES {
        if fields.has(theirs) {
            let value = fields.get(theirs).clone();
            fields.push(Cow::Borrowed(ours), value);
        }
    }
    // Before the query is added, whose parameters could take the names of fields that the job does not log.
    fields.objection =
        if is_subrequest(&fields) { Some(SkipReason::Subrequest) } else { redirect(line, &fields, &target) };
    add_target(&mut fields, &target);
    Ok(fields)
}

fn is_subrequest(fields: &Fields<'_>) -> bool {
    match SOURCE_FIELDS.map(|name| fields.bytes(name)) {
        [[], [], parent] => parent.iter().any(|digit| *digit != b'0'),
        [[], is_from_worker, _] => is_from_worker == b"true",
        // A visitor who comes through another zone has no other line in this one.
        [source, ..] => !matches!(source, b"eyeball" | b"orangeToOrange" | b"unknown"),
    }
}

fn redirect(line: &[u8], fields: &Fields<'_>, target: &[u8]) -> Option<SkipReason> {
    if fields.has("ResponseHeaders")
        && let Ok(row) = serde_json::from_slice::<Value>(line)
        && let Some(location) = row.pointer("/ResponseHeaders/location").and_then(Value::as_str)
    {
        return https_redirect::by_location(fields, target, location.as_bytes());
    }
    let is_answered_by_edge = fields.bytes("OriginResponseStatus") == b"0" && fields.bytes("WorkerStatus") != b"ok";
    let is_plain = fields.bytes("ClientRequestScheme") == b"http";
    https_redirect::by_status(fields.bytes("status")).filter(|_| is_plain && is_answered_by_edge)
}
