//! Where a tracker sends the browser: its signed destination, or a `url` on a signed host. Pure.

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode, utf8_percent_encode};
use url::Url;

use crate::access::host_pattern::HostPattern;
use crate::access::signed_link::destination;
use crate::request::pasted_query::{leading_macro, pairs};

/// Stands for the id of the click in a destination.
pub(super) const CLICK_ID: &str = "{click_id}";
/// The parameter `to1` fills the first macro of the destination, `to2` the second, and so on.
pub(super) const FILL: &str = "to";

/// What no URL may hold.
const ILLEGAL: &AsciiSet = &CONTROLS.add(b' ');
/// What would end a macro's place: in a path, in a query, or in the fields of an `intent:` link.
const DELIMITERS: &AsciiSet = &ILLEGAL.add(b'?').add(b'#').add(b'&').add(b';').add(b'\\');

/// The different macros of a destination, in order. None is in its host, so no value can lead to another.
pub(super) fn macros_of(to: &str) -> Vec<&str> {
    let after_scheme = to.split_once(':').map_or("", |(_, rest)| rest);
    let mut rest = match after_scheme.strip_prefix("//") {
        Some(from_host) => from_host.trim_start_matches(|letter| !"/?#".contains(letter)),
        // A value at the start could add a host.
        None => after_scheme.trim_start_matches(|letter| !"?#".contains(letter)),
    };
    let (mut macros, mut previous) = (Vec::new(), ':');
    while let Some(letter) = rest.chars().next() {
        // Brackets and underscores are also part of names, as in `filter[colour]=red`.
        let found = leading_macro(rest).filter(|_| previous == '=' || !"[_".contains(letter));
        macros.extend(found.filter(|found| *found != CLICK_ID && !macros.contains(found)));
        (rest, previous) = (&rest[found.map_or(letter.len_utf8(), str::len)..], letter);
    }
    macros
}

/// The signed destination with the values that the ad server has given its macros, by their numbers from 1.
pub(super) fn filled_in(to: &str, values: &[(usize, &str)]) -> String {
    if values.is_empty() {
        return to.to_owned();
    }
    let fill = |filled: String, (found, number): (&str, usize)| match values.iter().rfind(|(own, _)| *own == number) {
        Some((_, value)) => {
            // The host is before the first macro, and may look like one.
            let (head, rest) =
                filled.split_at(to.find(':').filter(|at| to[*at..].starts_with("://")).map_or(0, |at| at + 3));
            let (host, rest) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
            [head, host, &rest.replace(found, &utf8_percent_encode(value, DELIMITERS).to_string())].concat()
        }
        None => filled,
    };
    macros_of(to).into_iter().zip(1..).fold(to.to_owned(), fill)
}

/// An encoded `url` as a URL. Its text need not be UTF-8.
pub(super) fn unwrapped(value: &str) -> String {
    percent_encode(&Vec::from_iter(percent_decode_str(value)), ILLEGAL).to_string()
}

/// A browser does not send the fragment of an unencoded `url`, in which an `intent:` link has its fields.
pub(super) fn is_signed(url: &str, signed_to: &str) -> bool {
    // The tracker's own `url` has a `+` for each space.
    let with_pluses = || signed_to.bytes().map(|byte| if byte == b' ' { b'+' } else { byte });
    let is_same =
        |url: &str| url == signed_to || Some(url) == signed_to.split('#').next() || url.bytes().eq(with_pluses());
    is_same(url) || destination(url).is_some_and(|url| is_same(&url))
}

/// The browser gets the URL as it was parsed here, so it cannot read another host in it.
pub(super) fn on_signed_host(url: &str, hosts: &[String]) -> Option<String> {
    let url = Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    HostPattern::any_matches(hosts, &url).then(|| url.into())
}

/// Appends parameters as they were sent. One that the destination has itself stays as it is.
pub(super) fn with_passed(to: &str, passed: &[(&str, &str)]) -> String {
    let (address, fragment) = to.split_at(to.find('#').unwrap_or(to.len()));
    let own = address.split_once('?').map(|(_, query)| query);
    let is_new = |name: &str| !pairs(own.unwrap_or_default()).any(|(own, _)| own == name);
    let mut joint = own.map_or("?", |own| if own.is_empty() { "" } else { "&" });
    let mut whole = address.to_owned();
    // A link such as `tel:` has no query for them.
    for (name, value) in passed.iter().filter(|(name, _)| address.contains(":/") && is_new(name)) {
        whole.extend([std::mem::replace(&mut joint, "&"), name, "=", value]);
    }
    whole + fragment
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_stays_in_the_place_of_its_macro() {
        let to = "https://shop.example/{zone}?a=%%SITE%%&f[x]=[ID]&ct={click_id}&b=${A}-{zone}";
        assert_eq!(macros_of(to), ["{zone}", "%%SITE%%", "[ID]", "${A}"]);
        let filled = filled_in(to, &[(1, "7"), (2, "K%E4se+1"), (4, ""), (9, "x")]);
        assert_eq!(filled, "https://shop.example/7?a=K%E4se+1&f[x]=[ID]&ct={click_id}&b=-7");
        let app = filled_in("intent://shoes/#Intent;S.zone={zone};end", &[(1, "7;S.browser_fallback_url=x")]);
        assert_eq!(app, "intent://shoes/#Intent;S.zone=7%3BS.browser_fallback_url=x;end");
        assert_eq!(
            filled_in("intent:#Intent;S.z={z};S.u=https://a/", &[(1, "7")]),
            "intent:#Intent;S.z=7;S.u=https://a/"
        );
        assert!(is_signed(&unwrapped("tel%3A%2B1+555"), "tel:+1 555"));
        assert_eq!(filled_in("shop://{a}/{a}", &[(1, "evil.example")]), "shop://{a}/evil.example");
        assert!(macros_of("https://shop.example{path}").is_empty() && macros_of("shop:{rest}").is_empty());
    }
}
