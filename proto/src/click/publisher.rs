//! The site or app that showed the ad. It is stored in the click's `attributes`.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};

use crate::click::json_object::JsonObject;
use crate::click::unusable::Unusable;
use crate::limits::{LABEL_BYTES_MAX, PUBLISHER_BYTES_MAX};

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
    sent_publisher(raw).filter(|name| name.len() <= LABEL_BYTES_MAX)
}

/// As [`publisher_in`], for a click that is not stored yet. The name may still have to be [`shortened`].
pub fn sent_publisher(raw: &str) -> Option<Cow<'_, str>> {
    let name = match raw.strip_prefix('"') {
        Some(_) if raw.contains('\\') => Cow::Owned(serde_json::from_str::<String>(raw).ok()?),
        Some(rest) => Cow::Borrowed(rest.strip_suffix('"')?),
        None => Cow::Borrowed(raw.bytes().all(|byte| byte.is_ascii_digit()).then_some(raw)?),
    };
    (!name.is_empty() && is_publisher(&name)).then_some(name)
}

pub fn is_publisher(name: &str) -> bool {
    name.len() <= PUBLISHER_BYTES_MAX && !name.contains(char::is_control)
}

/// The name under which a publisher is reported and paid: letter case and surrounding blanks do not split it.
pub fn payee(name: &str) -> Cow<'_, str> {
    let name = name.trim();
    let is_lower = name.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase());
    if is_lower { name.into() } else { name.to_lowercase().into() }
}

/// A name of at most [`LABEL_BYTES_MAX`] bytes. A longer one keeps its beginning, and a hash of all of it keeps it apart from
/// other names. Payouts go by the result, so it never changes.
pub fn shortened(name: Cow<'_, str>) -> Cow<'_, str> {
    if name.len() <= LABEL_BYTES_MAX {
        return name;
    }
    let name = payee(&name);
    if name.len() <= LABEL_BYTES_MAX {
        return name.into_owned().into();
    }
    let hash = u64::from_be_bytes(*Sha256::digest(&*name).first_chunk().expect("SHA-256 has 32 bytes"));
    let mark = format!("~{hash:016x}");
    format!("{}{mark}", &name[..name.floor_char_boundary(LABEL_BYTES_MAX - mark.len())]).into()
}

/// Removes a `publisher` that is an unfilled macro or a word for no value, and returns why.
pub fn drop_unusable_publisher(fields: &mut JsonObject<'_>) -> Option<Unusable> {
    let why = Unusable::of_text("publisher", &sent_publisher(fields.peek("publisher")?)?)?;
    fields.remove_all(|name| name == "publisher");
    Some(why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_stay_apart_and_their_letter_case_does_not_matter() {
        let name = |site: &str, end: &str| shortened(format!("https://{site}.example/{}{end}", "ä".repeat(40)).into());
        assert_eq!(name("News", "A"), name("news", "a"));
        assert_ne!(name("news", "a"), name("news", "b"));
        assert_eq!(name("news", "a"), format!("https://news.example/{}~b908d99136ec905b", "ä".repeat(13)));
    }
}
