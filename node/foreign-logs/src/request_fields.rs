//! The fields of one request in an access log: what the server wrote, and then the parameters of the query.

use std::borrow::Cow;

use crate::combined_row::{OWN_FIELDS, parameters};
use crate::fields::{FieldValue, Fields};
use crate::request_target::{absolute_path, path_and_query};

/// So many values of one line are read, apart from the parameters of its query.
pub(crate) const VALUES_MAX: usize = 256;

/// The first of two values with one meaning counts, such as `$time_local` and `$msec`. Servers write `-` for absence.
pub(crate) fn set(fields: &mut Fields<'static>, name: &str, value: &[u8]) {
    if !fields.has(name) {
        let value = if value == b"-" { &[] } else { value };
        fields.push(Cow::Owned(name.to_owned()), FieldValue::of(Cow::Owned(value.to_vec())));
    }
}

/// Call it last. The client chooses the parameters, so none replaces a value of the server.
pub(crate) fn add_query(fields: &mut Fields<'static>, query: &[u8]) {
    fields.query = Some(query.to_vec());
    let is_free = |name: &str| !OWN_FIELDS.contains(&name) && !fields.has(name);
    let free: Vec<_> = parameters(query).filter(|(name, _)| is_free(name)).collect();
    for (name, value) in free {
        fields.push_once(Cow::Owned(name), FieldValue::of(Cow::Owned(value)));
    }
}

/// Sets `path`, and adds the query.
pub(crate) fn add_target(fields: &mut Fields<'static>, target: &[u8]) {
    let (path, query) = path_and_query(target);
    set(fields, "path", path);
    fields.absolute_path = absolute_path(target);
    add_query(fields, query);
}

/// `203.0.113.5:40000`, `[2001:db8::1]:443` and `2001:db8::1:443` without the port.
pub(crate) fn without_port(peer: &[u8]) -> &[u8] {
    let address = memchr::memrchr(b':', peer).map_or(peer, |at| &peer[..at]);
    address.strip_prefix(b"[").and_then(|address| address.strip_suffix(b"]")).unwrap_or(address)
}
