//! The query string of a URL that was pasted into another system, which fills its macros and adds parameters. Such
//! systems replace and append text, and seldom encode it.

use std::borrow::Cow;

use clicktally_proto::click::consent::is_consent_name;
use clicktally_proto::click::shared_id::{holds_macro, is_placeholder, is_unfilled_name};
use percent_encoding::percent_decode_str;

/// How ad servers open and close a macro. Longer marks come first.
const MACRO_MARKS: [(&str, &str); 6] = [("{{", "}}"), ("${", "}"), ("{", "}"), ("%%", "%%"), ("__", "__"), ("[", "]")];

/// Names, and values as they were sent. Parameters may be joined with `&amp;`, and follow the token after a `?`.
pub(crate) fn pairs(query: &str) -> impl Iterator<Item = (&str, &str)> {
    query.split('&').filter_map(|pair| {
        let pair = pair.strip_prefix("amp;").unwrap_or(pair);
        let pair = if pair.starts_with("t=") { pair.split_once('?').map_or(pair, |(_, rest)| rest) } else { pair };
        (!pair.is_empty()).then(|| pair.split_once('=').unwrap_or((pair, "")))
    })
}

/// Whether a parameter is `consent`, in any spelling.
pub(crate) fn is_consent(name: &str) -> bool {
    name.len() >= "consent".len() && is_consent_name(&decoded(name))
}

/// For words, in which a `+` is a space.
pub(crate) fn decoded(value: &str) -> Cow<'_, str> {
    if value.contains('+') {
        return percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy().into_owned().into();
    }
    percent_decode_str(value).decode_utf8_lossy()
}

/// For ids, which may be in Base64. A `+` is a space only beside an escape, which shows that the sender encodes.
pub(crate) fn decoded_id(value: &str) -> Cow<'_, str> {
    if value.contains('%') { decoded(value) } else { value.into() }
}

/// `None` for nothing, a placeholder, or a value that still holds a macro.
pub(crate) fn filled<'a>(value: &'a str, decode: fn(&'a str) -> Cow<'a, str>) -> Option<Cow<'a, str>> {
    // Decoding garbles `%%CACHEBUSTER%%`, so the value is judged before and after.
    let is_missing = |text: &str| is_placeholder(text.as_bytes()) || holds_macro(text.as_bytes());
    Some(decode(value)).filter(|text| !is_missing(value) && !is_missing(text))
}

/// As [`filled`], for a name that people write, which may have tags in square brackets.
pub(crate) fn filled_name(value: &str) -> Option<Cow<'_, str>> {
    let name = decoded(value);
    let has_tags = name.trim_end_matches(']').contains(']');
    if has_tags { Some(name).filter(|_| !is_unfilled(value)) } else { filled(value, decoded) }
}

/// The macro with which a text begins.
pub(crate) fn leading_macro(text: &str) -> Option<&str> {
    MACRO_MARKS.into_iter().find_map(|(open, close)| {
        let (name, _) = text.strip_prefix(open)?.split_once(close)?;
        let is_name = name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.:-".contains(&byte));
        is_name.then(|| &text[..open.len() + name.len() + close.len()])
    })
}

/// Whether the value holds a macro anywhere. Narrower than [`filled`]: `none` and `0` are values.
pub(crate) fn is_unfilled(value: &str) -> bool {
    is_macro(value) || is_unfilled_name(value.as_bytes()) || is_unfilled_name(decoded(value).as_bytes())
}

/// Whether the whole value is a macro. A tag such as `[DE]` is none.
pub(crate) fn is_macro(value: &str) -> bool {
    let is_whole = |text: &str| !text.starts_with('[') && leading_macro(text) == Some(text);
    is_whole(value) || is_whole(&decoded(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_found_however_they_are_joined_and_a_macro_is_no_value() {
        let found = Vec::from_iter(pairs("t=a.b.c?gclid=1&amp;x&&user_id=YQ=="));
        assert_eq!(found, [("gclid", "1"), ("x", ""), ("user_id", "YQ==")]);
        assert_eq!(["Y%51+=%3D", "q8+v/A=="].map(decoded_id), ["YQ ==", "q8+v/A=="]);
        for unfilled in ["%%CACHEBUSTER%%", "%25%25SITE%25%25", "{random}", "%7B%7Buser.key%7D%7D", "${A_ID}"] {
            assert!(filled(unfilled, decoded).is_none() && is_macro(unfilled), "{unfilled}");
        }
        assert!(filled("${A_ID}-${B_ID}", decoded_id).is_none() && filled("none", decoded).is_none());
        assert!(!["none", "[DE]", "[DE]%20Winter%20[mobile]", "{1}", "50%%20off%%"].into_iter().any(is_macro));
    }
}
