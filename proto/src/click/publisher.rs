//! The site or app that showed the ad. It is stored in the click's `attributes`.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::limits::LABEL_BYTES_MAX;

/// The publisher that the `attributes` of a click name: a string or a whole number, of at most [`LABEL_BYTES_MAX`] bytes
/// without control characters. Empty for any other value.
pub fn publisher_of(attributes: &str) -> Cow<'_, str> {
    #[derive(Deserialize)]
    struct Attributes<'a> {
        #[serde(borrow)]
        publisher: &'a RawValue,
    }
    let read = || publisher_in(serde_json::from_str::<Attributes<'_>>(attributes).ok()?.publisher.get());
    attributes.contains("\"publisher\"").then(read).flatten().unwrap_or_default()
}

/// The publisher that the JSON value of the attribute `publisher` names, if any.
pub fn publisher_in(raw: &str) -> Option<Cow<'_, str>> {
    let name = match raw.strip_prefix('"') {
        Some(_) if raw.contains('\\') => Cow::Owned(serde_json::from_str::<String>(raw).ok()?),
        Some(rest) => Cow::Borrowed(rest.strip_suffix('"')?),
        None => Cow::Borrowed(raw.bytes().all(|byte| byte.is_ascii_digit()).then_some(raw)?),
    };
    ((1..=LABEL_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)).then_some(name)
}
