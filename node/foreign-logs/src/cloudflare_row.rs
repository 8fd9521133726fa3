//! The data set `http_requests` of Cloudflare Logpush, as JSON lines.

use std::borrow::Cow;

use crate::fields::{FieldValue, Fields};
use crate::json_row;
use crate::request_fields::add_target;
use crate::skip::SkipReason;

pub(crate) const TARGET_FIELD: &str = "ClientRequestURI";

/// Our names of the log's fields. All fields also keep their own name.
const NAMES: [(&str, &str); 9] = [
    ("EdgeStartTimestamp", "timestamp"),
    ("ClientIP", "ip_address"),
    ("ClientRequestMethod", "method"),
    ("EdgeResponseStatus", "status"),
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
    add_target(&mut fields, &target);
    Ok(fields)
}
