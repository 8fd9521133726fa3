//! The W3C extended log of CloudFront and IIS. A `#Fields:` line names the values of the lines after it.
//!
//! CloudFront separates values by tabs and percent-encodes them, also the `%` of a query.
//! IIS separates them by blanks, and writes a blank in a header as `+`. Times are UTC.

use percent_encoding::percent_decode;

use crate::fields::Fields;
use crate::request_fields::{VALUES_MAX, add_query, set};
use crate::request_target::path_and_query;
use crate::skip::SkipReason;

pub(crate) const FIELDS_DIRECTIVE: &[u8] = b"#Fields:";

/// Our names of the log's fields, the better source first. All fields also keep their own name.
const NAMES: [(&str, &str); 10] = [
    ("timestamp(ms)", "timestamp"),
    ("c-ip", "ip_address"),
    ("cs-method", "method"),
    ("cs-uri-stem", "path"),
    ("sc-status", "status"),
    ("cs(User-Agent)", "user_agent"),
    ("cs(Referer)", "referrer"),
    ("x-host-header", "host"),
    ("cs-host", "host"),
    ("cs(Host)", "host"),
];

#[derive(Debug, Default)]
pub(crate) struct W3cRows {
    /// Those of the newest `#Fields:` line. IIS writes another one after each restart or change of its settings.
    names: Vec<String>,
}

impl W3cRows {
    /// Parses one line without its end.
    pub(crate) fn parse(&mut self, line: &[u8]) -> Result<Fields<'static>, SkipReason> {
        let no = |cause| SkipReason::NotInFormat { format: "W3C", cause };
        if let Some(names) = line.strip_prefix(FIELDS_DIRECTIVE) {
            let names = String::from_utf8_lossy(names);
            self.names = names.split_whitespace().take(VALUES_MAX + 1).map(str::to_owned).collect();
        }
        if line.starts_with(b"#") {
            return Err(SkipReason::Header);
        }
        if self.names.is_empty() {
            return Err(no("no #Fields: line comes before it"));
        }
        if self.names.len() > VALUES_MAX {
            return Err(no("its #Fields: line has too many names"));
        }
        let has_tabs = line.contains(&b'\t');
        let values: Vec<&[u8]> = if has_tabs { line.split(|byte| *byte == b'\t').collect() } else { words(line) };
        if values.len() != self.names.len() {
            return Err(SkipReason::FieldCount { found: values.len(), expected: self.names.len() });
        }
        Ok(fields(&self.names, &values, has_tabs))
    }
}

/// One value for each name.
pub(crate) fn fields(names: &[String], values: &[&[u8]], is_cloudfront: bool) -> Fields<'static> {
    let value = |name: &str| names.iter().position(|known| known.eq_ignore_ascii_case(name)).map(|at| values[at]);
    let plain = |name: &str, value: &[u8]| -> Vec<u8> {
        if is_cloudfront {
            percent_decode(&encoded_once(value)).collect()
        } else if name.eq_ignore_ascii_case("cs(User-Agent)") {
            value.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect()
        } else {
            value.to_vec()
        }
    };
    let mut fields = Fields::default();
    if let (Some(date), Some(time)) = (value("date"), value("time")) {
        set(&mut fields, "timestamp", &[date, time].join(&b' '));
    }
    for (theirs, ours) in NAMES {
        if let Some(value) = value(theirs) {
            set(&mut fields, ours, &plain(theirs, value));
        }
    }
    for (name, value) in names.iter().zip(values) {
        set(&mut fields, name, &plain(name, value));
    }
    let (path, query) = path_and_query(value("cs-uri").unwrap_or_default());
    set(&mut fields, "path", path);
    let query = value("cs-uri-query").unwrap_or(query);
    // CloudFront has this result only for its own redirect. That of an ad server is a `Miss` or a `Hit`.
    if fields.bytes("x-edge-result-type") == b"Redirect" && fields.bytes("cs-protocol") != b"https" {
        fields.objection = Some(SkipReason::HttpsRedirect);
    }
    let query = if is_cloudfront { encoded_once(query) } else { query.to_vec() };
    add_query(&mut fields, &query);
    fields
}

/// Values between blanks. One in quotes may have blanks itself.
fn words(line: &[u8]) -> Vec<&[u8]> {
    let mut words = Vec::new();
    let mut rest = line.trim_ascii();
    let mut may_be_quoted = true;
    while !rest.is_empty() {
        let mut closing = None;
        if may_be_quoted && rest.starts_with(b"\"") {
            closing =
                memchr::memmem::find(&rest[1..], b"\" ").or_else(|| rest[1..].strip_suffix(b"\"").map(<[u8]>::len));
            // Otherwise each further quote would search the whole line again.
            may_be_quoted = closing.is_some();
        }
        let (word, after) = match closing {
            Some(length) => (&rest[1..=length], &rest[length + 2..]),
            None => rest.split_at(memchr::memchr(b' ', rest).unwrap_or(rest.len())),
        };
        words.push(word);
        rest = after.trim_ascii_start();
    }
    words
}

/// `%2520` as `%20`.
fn encoded_once(value: &[u8]) -> Vec<u8> {
    let mut once = Vec::with_capacity(value.len());
    let mut rest = value;
    while let [byte, after @ ..] = rest {
        once.push(*byte);
        rest = match after {
            [b'2', b'5', high, low, ..] if *byte == b'%' && high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                &after[2..]
            }
            _ => after,
        };
    }
    once
}
