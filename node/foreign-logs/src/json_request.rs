//! An object of JSON lines that is a request in an access log. Its keys are the names that the server gives its fields.
//!
//! Sources: those of [`crate::w3c_row`] and [`crate::nginx_format`], and
//! <https://doc.traefik.io/traefik/observability/access-logs/>.

use std::borrow::Cow;

use crate::columns::Columns;
use crate::combined_row::OWN_FIELDS;
use crate::fields::{FieldValue, Fields};
use crate::{nginx_format, w3c_row};

/// Traefik's fields, each with the variable of nginx that has the same value.
const TRAEFIK_NAMES: [(&str, &str); 8] = [
    ("StartUTC", "time_iso8601"),
    ("ClientHost", "remote_addr"),
    ("RequestMethod", "request_method"),
    ("RequestHost", "host"),
    ("RequestPath", "request_uri"),
    ("DownstreamStatus", "status"),
    ("request_User-Agent", "http_user_agent"),
    ("request_Referer", "http_referer"),
];

/// Returns the fields of the request, or the object as it is if it is not a request.
pub(crate) fn fields(mut object: Fields<'static>, columns: &Columns) -> Fields<'static> {
    let has_own_ad = columns.theirs("ad_id").is_some_and(|name| object.has(name));
    if !has_own_ad && object.has("cs-uri-query") {
        let (names, values): (Vec<_>, Vec<_>) = texts(&object).map(|(name, text)| (name.to_owned(), text)).unzip();
        return w3c_row::fields(&names, &values, true);
    }
    let has_target = texts(&object).any(|(name, _)| nginx_format::holds_target(variable(name)));
    // An application's own record of a click may use the same names for other things.
    let has_status = matches!(object.bytes("status"), [b'0'..=b'9', b'0'..=b'9', b'0'..=b'9']);
    let is_request = if has_own_ad { has_status && (has_target || object.has("remote_addr")) } else { has_target };
    if !is_request {
        return object;
    }
    let kept = texts(&object).filter(|(name, _)| columns.theirs(name).is_some());
    let variables: Vec<_> = kept.map(|(name, text)| (variable(name).to_owned(), text.to_vec())).collect();
    // No variable replaces a field that `--columns` or an alias takes from another key.
    for ours in OWN_FIELDS {
        if !object.has(ours) && (columns.is_mapped(ours) || columns.alias(ours).is_some_and(|alias| object.has(alias)))
        {
            object.push(Cow::Borrowed(ours), FieldValue::Absent);
        }
    }
    // A row with an ad of its own has its identity in its keys, so the query must not add an event id or a campaign.
    nginx_format::with_variables(object, &variables, columns, !has_own_ad)
}

fn variable(key: &str) -> &str {
    TRAEFIK_NAMES.iter().find(|(traefik, _)| *traefik == key).map_or(key, |(_, nginx)| nginx)
}

/// The values that a plain log could have too.
fn texts<'a>(object: &'a Fields<'_>) -> impl Iterator<Item = (&'a str, &'a [u8])> {
    object.iter().filter_map(|(name, value)| match value {
        FieldValue::Absent => Some((name, &[][..])),
        FieldValue::Bytes(bytes) => Some((name, &bytes[..])),
        FieldValue::Float(number) => Some((name, number.as_bytes())),
        FieldValue::Fault(_) => None,
    })
}
