//! The query string of a URL that was pasted into another system, which fills its macros and adds parameters.

use std::borrow::Cow;

use clicktally_proto::click::shared_id::is_placeholder;
use url::form_urlencoded;

/// Names, and values as they were sent. Parameters may be joined with `&amp;`, and follow the token after a `?`.
pub(crate) fn pairs(query: &str) -> impl Iterator<Item = (&str, &str)> {
    query.split('&').filter_map(|pair| {
        let pair = pair.strip_prefix("amp;").unwrap_or(pair);
        let pair = if pair.starts_with("t=") { pair.split_once('?').map_or(pair, |(_, rest)| rest) } else { pair };
        (!pair.is_empty()).then(|| pair.split_once('=').unwrap_or((pair, "")))
    })
}

pub(crate) fn decoded(value: &str) -> Cow<'_, str> {
    match form_urlencoded::parse(value.as_bytes()).next() {
        None => Cow::Borrowed(""),
        Some((whole, _)) if !value.contains('=') => whole,
        Some((before, after)) => format!("{before}={after}").into(),
    }
}

/// `None` for nothing, a placeholder, or a macro that was not filled in.
pub(crate) fn filled(value: &str) -> Option<Cow<'_, str>> {
    // Decoding garbles `%%CACHEBUSTER%%`, so the value is judged before and after.
    Some(decoded(value)).filter(|text| !is_placeholder(value.as_bytes()) && !is_placeholder(text.as_bytes()))
}

/// Narrower than [`filled`]: `none` and `0` are values.
pub(crate) fn is_macro(value: &str) -> bool {
    value.contains(['{', '[', '%', '$', '_']) && filled(value).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_found_however_they_are_joined_and_a_macro_is_no_value() {
        let found = Vec::from_iter(pairs("t=a.b.c?gclid=1&amp;x&&user_id=YQ=="));
        assert_eq!(found, [("gclid", "1"), ("x", ""), ("user_id", "YQ==")]);
        assert_eq!(filled("Y%51+=%3D").as_deref(), Some("YQ =="));
        for unfilled in ["%%CACHEBUSTER%%", "%25%25SITE%25%25", "{random}", "%7B%7Buser.key%7D%7D", "${A_ID}-${B_ID}"] {
            assert!(filled(unfilled).is_none() && is_macro(unfilled), "{unfilled}");
        }
        assert!(filled("none").is_none() && !is_macro("none"));
    }
}
