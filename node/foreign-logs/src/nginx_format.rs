//! Lines that nginx writes by a `log_format` of one's own.
//!
//! Source: <https://nginx.org/en/docs/http/ngx_http_log_module.html>. nginx writes a quote, a backslash and control
//! characters of a value as `\xHH`, so the text between two variables ends the first one.

use std::borrow::Cow;

use thiserror::Error;

use crate::columns::Columns;
use crate::combined_row::{OWN_FIELDS, Request, parameters, unescaped};
use crate::fields::{FieldValue, Fields};
use crate::https_redirect;
use crate::request_fields::set;
use crate::request_target::{absolute_path, path_and_query};
use crate::skip::{Shown, SkipReason};

/// Our names of nginx's variables. Others keep their own name, for `--columns` and `--where`.
const NAMES: [(&str, &str); 11] = [
    ("remote_addr", "ip_address"),
    ("time_local", "timestamp"),
    ("time_iso8601", "timestamp"),
    ("msec", "timestamp"),
    ("request_method", "method"),
    ("uri", "path"),
    ("document_uri", "path"),
    ("http_referer", "referrer"),
    ("http_user_agent", "user_agent"),
    ("http_host", "host"),
    ("server_name", "host"),
];

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum NginxFormatFault {
    #[error("--log-format has no variable, such as $time_local")]
    NoVariable,
    #[error("--log-format: no text is between ${0} and the variable after it, so their values cannot be told apart")]
    NothingBetween(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NginxFormat {
    /// The text before the first variable.
    front: String,
    /// Each variable with the text behind it.
    variables: Vec<(String, String)>,
}

impl NginxFormat {
    /// Parses what stands in quotes after `log_format NAME`. Parts that are quoted one by one must be joined before.
    pub fn parse(format: &str) -> Result<NginxFormat, NginxFormatFault> {
        let format = format.replace("$uri$is_args$args", "$request_uri");
        let mut pieces = format.split('$');
        let front = pieces.next().unwrap_or_default().to_owned();
        let variables: Vec<(String, String)> = pieces.map(variable).collect();
        if variables.is_empty() {
            return Err(NginxFormatFault::NoVariable);
        }
        // `$request_uri` begins with a slash, which ends the `$host` in front of it.
        let is_unclear = |pair: &&[(String, String)]| pair[0].1.is_empty() && pair[1].0 != "request_uri";
        match variables.windows(2).find(is_unclear) {
            Some(pair) => Err(NginxFormatFault::NothingBetween(pair[0].0.clone())),
            None => Ok(NginxFormat { front, variables }),
        }
    }

    /// Parses one line without its end.
    pub fn fields(&self, line: &[u8], columns: &Columns) -> Result<Fields<'static>, SkipReason> {
        let variables: Vec<_> = self.variables.iter().map(|(name, _)| name).zip(self.values(line)?).collect();
        Ok(with_variables(Fields::default(), &variables, columns, true))
    }

    /// One value for each variable.
    fn values(&self, line: &[u8]) -> Result<Vec<Vec<u8>>, SkipReason> {
        let not = |text: &str| SkipReason::NotByFormat(Shown::of(text.as_bytes()));
        let mut rest = line.strip_prefix(self.front.as_bytes()).ok_or_else(|| not(&self.front))?;
        let mut values = Vec::with_capacity(self.variables.len());
        for (_, behind) in &self.variables {
            let end = match behind.as_bytes() {
                [] if values.len() + 1 == self.variables.len() => rest.len(),
                [] => memchr::memchr(b'/', rest).ok_or_else(|| not("/"))?,
                text => memchr::memmem::find(rest, text).ok_or_else(|| not(behind))?,
            };
            values.push(unescaped(&rest[..end]));
            rest = &rest[end + behind.len()..];
        }
        Ok(values)
    }
}

/// True for a variable that has the target of the request, or a part of it.
pub(crate) fn holds_target(variable: &str) -> bool {
    matches!(variable, "request" | "request_uri" | "uri" | "args" | "query_string") || variable.starts_with("arg_")
}

/// Adds the variables under our names, and then the parameters of the query if `takes_parameters`.
///
/// The query is that of `$args`, or else of `$request`. Parameters that it lacks come from `$request_uri` or
/// `$arg_NAME`, unless `columns` maps their name to another variable.
pub(crate) fn with_variables(
    mut fields: Fields<'static>,
    variables: &[(impl AsRef<str>, Vec<u8>)],
    columns: &Columns,
    takes_parameters: bool,
) -> Fields<'static> {
    let (mut args, mut requested, mut target) = (&[][..], &[][..], None);
    let mut single_args = Vec::new();
    for (name, value) in variables {
        match name.as_ref() {
            "request" => {
                let Request { method, target: logged, path, query } = Request::of(value);
                set(&mut fields, "method", method);
                set(&mut fields, "path", path);
                fields.absolute_path = absolute_path(logged);
                requested = query;
            }
            "args" | "query_string" => args = value,
            name => {
                let ours = NAMES.iter().find(|(theirs, _)| *theirs == name).map_or(name, |(_, ours)| ours);
                set(&mut fields, ours, value);
                if name == "request_uri" {
                    target = Some(value);
                } else if let Some(name) = name.strip_prefix("arg_").filter(|_| value != b"-") {
                    single_args.push([name.as_bytes(), &value[..]].join(&b'='));
                }
            }
        }
    }
    let query = if args.is_empty() || args == b"-" { requested } else { args };
    if fields.has("sent_http_location") {
        let asked = target.cloned().unwrap_or_else(|| [fields.bytes("path"), query].join(&b'?'));
        fields.objection = https_redirect::by_location(&fields, &asked, fields.bytes("sent_http_location"));
    }
    let target = target.map(|target| path_and_query(target));
    if let Some((path, _)) = target {
        set(&mut fields, "path", path);
    }
    let queries = [query, target.map_or(&[], |(_, query)| query), &single_args.join(&b'&')];
    fields.query = Some(queries.into_iter().find(|query| !query.is_empty()).unwrap_or_default().to_vec());
    for (rank, query) in queries.into_iter().enumerate().filter(|_| takes_parameters) {
        // The client chooses the parameters, so none takes the name of a variable.
        let is_from_server =
            |name: &str| OWN_FIELDS.contains(&name) || variables.iter().any(|(own, _)| own.as_ref() == name);
        let is_free = |name: &str| !(is_from_server(name) || (rank > 0 && columns.is_mapped(name)) || fields.has(name));
        let free: Vec<_> = parameters(query).filter(|(name, _)| is_free(name)).collect();
        for (name, value) in free {
            fields.push_once(Cow::Owned(name), FieldValue::of(Cow::Owned(value)));
        }
    }
    fields
}

/// Takes the `$` off, and the text behind the name: `time_local] "` and `{time_local}] "` give the same.
fn variable(piece: &str) -> (String, String) {
    if let Some((name, behind)) = piece.strip_prefix('{').and_then(|piece| piece.split_once('}')) {
        return (name.to_owned(), behind.to_owned());
    }
    let is_behind = |character: char| !character.is_ascii_alphanumeric() && character != '_';
    let (name, behind) = piece.split_at(piece.find(is_behind).unwrap_or(piece.len()));
    (name.to_owned(), behind.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMAT: &str =
        r#"$remote_addr [$time_iso8601] "$request" $status ${request_time}s "$http_user_agent" $http_x_country"#;

    fn value(format: &str, line: &[u8], name: &str) -> String {
        match NginxFormat::parse(format).unwrap().fields(line, &Columns::default()).unwrap().get(name) {
            FieldValue::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            FieldValue::Absent => "absent".to_owned(),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn a_line_gives_its_variables_under_our_names_and_the_parameters_of_its_request() {
        let line = br#"203.0.113.9 [2026-11-28T14:00:25+00:00] "GET /c?ad_id=7&status=9&http_x_country=XX HTTP/1.1" 302 0.003s "a \x22b\x22" PT"#;
        for (name, expected) in [
            ("ip_address", "203.0.113.9"),
            ("timestamp", "2026-11-28T14:00:25+00:00"),
            ("method", "GET"),
            ("path", "/c"),
            ("ad_id", "7"),
            ("status", "302"),
            ("request_time", "0.003"),
            ("user_agent", "a \"b\""),
            ("http_x_country", "PT"),
        ] {
            assert_eq!(value(FORMAT, line, name), expected, "{name}");
        }
        assert_eq!(value("$msec $args", b"1790000000.123 ad_id=8&user_id=a+b", "user_id"), "a b");
        assert_eq!(value("$status $host", b"200 -", "host"), "absent");
    }

    #[test]
    fn a_format_without_an_order_is_refused_and_so_is_a_line_of_another_format() {
        assert_eq!(NginxFormat::parse("combined"), Err(NginxFormatFault::NoVariable));
        assert_eq!(NginxFormat::parse("$status$host"), Err(NginxFormatFault::NothingBetween("status".into())));
        let format = NginxFormat::parse(FORMAT).unwrap();
        for line in [&b""[..], b"203.0.113.9", b"203.0.113.9 - - [x] \"y\""] {
            assert!(matches!(format.fields(line, &Columns::default()), Err(SkipReason::NotByFormat(_))));
        }
    }
}
