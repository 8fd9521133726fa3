//! The JSON access log of Caddy.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::fields::Fields;
use crate::https_redirect;
use crate::json_row::value_of;
use crate::request_fields::{VALUES_MAX, add_target, set, without_port};
use crate::skip::SkipReason;

/// Other loggers repeat a request, for example when it goes to an upstream server.
const ACCESS_LOGGER: &str = "http.log.access";

#[derive(Deserialize)]
struct Entry<'a> {
    #[serde(borrow)]
    ts: &'a RawValue,
    logger: Option<String>,
    msg: Option<String>,
    request: Option<Request>,
    status: Option<u16>,
    /// A filter of the log may have replaced any part of it.
    resp_headers: Option<Value>,
}

#[derive(Deserialize)]
struct Request {
    /// The address behind trusted proxies. Older versions have one of the next two.
    client_ip: Option<String>,
    remote_ip: Option<String>,
    remote_addr: Option<String>,
    method: Option<String>,
    host: Option<String>,
    uri: String,
    headers: Option<BTreeMap<String, Vec<String>>>,
}

/// Parses one line without its end. A header is a field under nginx's name for it, such as `http_cf_ipcountry`.
pub(crate) fn parse(line: &[u8]) -> Result<Fields<'static>, SkipReason> {
    let cause = "it is not a JSON object with the fields ts and request.uri";
    let no = || SkipReason::NotInFormat { format: "Caddy", cause };
    let entry: Entry<'_> = serde_json::from_slice(line).map_err(|_| no())?;
    let is_access = entry.logger.is_none_or(|logger| logger.starts_with(ACCESS_LOGGER));
    let Some(request) = entry.request.filter(|_| is_access) else {
        return Err(if entry.msg.is_some() { SkipReason::NoRequest } else { no() });
    };
    let mut fields = Fields::default();
    fields.push(Cow::Borrowed("timestamp"), value_of(entry.ts.get()));
    let peer = request.remote_addr.unwrap_or_default();
    let address = request.client_ip.or(request.remote_ip);
    set(&mut fields, "ip_address", address.as_ref().map_or(without_port(peer.as_bytes()), String::as_bytes));
    let status = entry.status.map(|status| status.to_string());
    for (name, value) in [("method", request.method), ("host", request.host), ("status", status)] {
        if let Some(value) = value {
            set(&mut fields, name, value.as_bytes());
        }
    }
    let headers = request.headers.unwrap_or_default();
    for (header, ours) in [("User-Agent", "user_agent"), ("Referer", "referrer")] {
        if let Some(value) = headers.get(header).and_then(|values| values.first()) {
            set(&mut fields, ours, value.as_bytes());
        }
    }
    for (header, values) in headers.iter().take(VALUES_MAX) {
        let name = format!("http_{}", header.to_ascii_lowercase().replace('-', "_"));
        set(&mut fields, &name, values.join(", ").as_bytes());
    }
    if let Some(location) = entry.resp_headers.as_ref().and_then(|headers| headers.pointer("/Location/0")?.as_str()) {
        fields.objection = https_redirect::by_location(&fields, request.uri.as_bytes(), location.as_bytes());
    }
    add_target(&mut fields, request.uri.as_bytes());
    Ok(fields)
}
