//! User ids that many people share. Such an id is no person, in fraud, attribution and unique users alike.

use std::ops::Range;

use crate::counts::user_mark::UserMark;

/// The longest of the words, and the part of a hash that is compared.
const HEAD_BYTES: usize = 16;
/// A macro's name may have so many digits, as in `{email_sha256}`. A real id in brackets has more.
const NAME_DIGITS_MAX: usize = 3;
const MACRO_BYTES_MAX: usize = 128;
/// As in `[random]`.
const BRACKETED_NAME_BYTES_MIN: usize = 6;

/// Whether a sender wrote this in place of a user id: nothing, zeros, a word such as `null`, the hash of one of those,
/// or a macro that was not filled in. An ordinary id takes a few comparisons.
#[inline]
pub fn is_placeholder(user_id: &[u8]) -> bool {
    let is_plain = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    if is_plain(user_id.first()) && is_plain(user_id.last()) { is_known(user_id) } else { is_wrapped(user_id) }
}

/// Whether this is how a program or a database writes a missing value, such as `NULL`, `\N`, `undefined` or `<nil>`.
/// Such a value counts as absent in every field. `NA` is a value, because it is the code of Namibia.
#[inline]
pub fn is_no_value(value: &[u8]) -> bool {
    if value.len() > HEAD_BYTES {
        return false;
    }
    let word = unwrapped(value).map_or(&[][..], |inner| &value[inner]);
    let may_be_word = matches!(word.first(), Some(b'n' | b'N' | b'u' | b'U' | b'o'));
    may_be_word && (is_null_word(&lower_head(word)[..word.len()]) || matches!(value.trim_ascii(), b"\\N" | b"<NA>"))
}

/// Whether a macro that an ad server should have filled in stands anywhere in the value, as in `7-${AUCTION_ID}`.
#[inline]
pub fn holds_macro(value: &[u8]) -> bool {
    let has_mark =
        value.iter().any(|byte| matches!(byte, b'{' | b'[' | b'%')) || value.windows(2).any(|two| two == b"__");
    has_mark && (0..value.len()).any(|at| begins_with_macro(&value[at..]))
}

/// As [`holds_macro`], for a name that people write. There, words in square brackets are tags, as in `[DE] Sale [mobile]`,
/// unless the whole name is one such word.
#[inline]
pub fn is_unfilled_name(name: &[u8]) -> bool {
    let is_one_word = || name.starts_with(b"[") && name.iter().position(|byte| *byte == b']') == Some(name.len() - 1);
    holds_macro(name) && (is_one_word() || (0..name.len()).any(|at| name[at] != b'[' && begins_with_macro(&name[at..])))
}

fn begins_with_macro(text: &[u8]) -> bool {
    type IsMeant = fn(&[u8]) -> bool;
    // Base64 has underscores, and a short word in square brackets is a tag, such as `[DE]`.
    let (rest, close, is_meant): (_, &[u8], IsMeant) = match text {
        [b'{', rest @ ..] => (rest, b"}", |_| true),
        [b'%', b'%', rest @ ..] => (rest, b"%%", |_| true),
        [b'[', rest @ ..] => (rest, b"]", |name| name.len() >= BRACKETED_NAME_BYTES_MIN),
        [b'_', b'_', rest @ ..] => {
            (rest, b"__", |name| name.len() > 3 && name.iter().all(|byte| byte.is_ascii_uppercase() || *byte == b'_'))
        }
        _ => return false,
    };
    let end = rest.windows(close.len()).take(MACRO_BYTES_MAX).position(|mark| mark == close);
    end.map(|end| &rest[..end]).is_some_and(|name| {
        let is_plain = name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"_.:-".contains(byte));
        is_plain && is_name(name) && is_meant(name)
    })
}

/// What a click adds to unique users, in the stream and in the batch. `None` for a placeholder.
#[inline]
pub fn unique_user(user_id: &[u8]) -> Option<UserMark> {
    if is_placeholder(user_id) { None } else { UserMark::of(user_id) }
}

/// Whether the clicks of one id in a day behave like a crowd of addresses and agents.
pub fn is_crowd(clicks: usize, networks: usize, agents: usize) -> bool {
    // A large crowd has many people in each network.
    (agents >= 8 && networks >= 8 && clicks <= 3 * networks) || (agents >= 32 && networks >= 256)
}

fn is_known(id: &[u8]) -> bool {
    id.iter().all(|byte| matches!(byte, b'0' | b'-' | b'.'))
        || match id.len() {
            ..=HEAD_BYTES => id.last().is_some_and(u8::is_ascii_alphabetic) && is_word(&lower_head(id)[..id.len()]),
            32 | 40 | 64 => is_hash(&lower_head(id)),
            36 => id.iter().all(|byte| matches!(byte, b'f' | b'F' | b'-')),
            _ => false,
        }
}

fn lower_head(id: &[u8]) -> [u8; HEAD_BYTES] {
    let mut head = [0; HEAD_BYTES];
    head.iter_mut().zip(id).for_each(|(lower, byte)| *lower = byte.to_ascii_lowercase());
    head
}

fn is_null_word(lower: &[u8]) -> bool {
    matches!(lower, b"null" | b"nil" | b"none" | b"undefined" | b"nan" | b"n/a" | b"object object")
}

#[rustfmt::skip]
fn is_word(lower: &[u8]) -> bool {
    is_null_word(lower) || matches!(
        lower,
        b"true" | b"false" | b"unknown" | b"anonymous" | b"anon" | b"guest" | b"default" | b"empty" | b"missing" | b"redacted"
            | b"unset" | b"not set" | b"not_set" | b"notset" | b"not provided" | b"unavailable"
            | b"optout" | b"opt_out" | b"opt-out" | b"user_id" | b"userid"
    )
}

/// The first 16 digits of the MD5, the SHA-1 and the SHA-256 of a placeholder.
#[rustfmt::skip]
fn is_hash(lower: &[u8; HEAD_BYTES]) -> bool {
    matches!(
        lower,
        b"d41d8cd98f00b204" | b"da39a3ee5e6b4b0d" | b"e3b0c44298fc1c14" // ""
            | b"9f89c84a559f5736" | b"b602d594afd2b0b3" | b"12b9377cbe7e5c94" // "00000000-0000-0000-0000-000000000000"
            | b"cd9e459ea708a948" | b"91d3d1f86024e49f" | b"84e0c0eafaa95a34" // "00000000000000000000000000000000"
            | b"cfcd208495d565ef" | b"b6589fc6ab0dc82c" | b"5feceb66ffc86f38" // "0"
            | b"6bb61e3b7bce0931" | b"7984b0a0e139caba" | b"1bad6b8cf97131fc" // "-1"
            | b"37a6259cc0c1dae2" | b"2be88ca4242c76e8" | b"74234e98afe7498f" // "null"
            | b"6c3e226b4d4795d5" | b"eef19c54306daa69" | b"fb329000228cc5a2" // "NULL"
            | b"6adf97f83acf6453" | b"6eef6648406c333a" | b"dc937b59892604f5" // "None"
            | b"334c4a4c42fdb79d" | b"71f8e7976e4cbc45" | b"140bedbf9c3f6d56" // "none"
            | b"5e543256c480ac57" | b"d5d4cd07616a5428" | b"eb045d78d2731073" // "undefined"
            | b"ad921d6048636625" | b"50d8b4a941c26b89" | b"b23a6a8439c0dde5" // "unknown"
            | b"294de3557d9d00b3" | b"0a92fab3230134cc" | b"2f183a4e64493af3" // "anonymous"
            | b"084e0343a0486ff0" | b"35675e68f4b5af7b" | b"84983c60f7daadc1" // "guest"
            | b"7ecfb3bf076a6a96" | b"f7fd9c68f804acda" | b"d5b592c05dc25b50" // "NaN"
            | b"a3d2de7675556553" | b"11e623a37e87cf79" | b"9b2d5b4678781e53" // "nan"
            | b"1441a7909c087dbb" | b"c1d44ff03aff1372" | b"b28c94b2195c8ed2" // "[object Object]"
    )
}

/// The place of the value without the punctuation and the spaces around it. `None` if it has nothing else.
fn unwrapped(value: &[u8]) -> Option<Range<usize>> {
    let is_inner = |byte: &u8| !byte.is_ascii_punctuation() && !byte.is_ascii_whitespace();
    Some(value.iter().position(is_inner)?..value.iter().rposition(is_inner)? + 1)
}

/// The id begins or ends with something other than a letter or a digit.
fn is_wrapped(id: &[u8]) -> bool {
    if id.is_empty() || id.len() > MACRO_BYTES_MAX {
        return id.is_empty();
    }
    if let Some(decoded) = url_decoded(id) {
        return is_wrapped(&decoded);
    }
    let Some(range) = unwrapped(id) else { return true };
    let (before, after, inner) = (&id[..range.start], &id[range.end..], &id[range]);
    // Base64 may begin and end with `-`, `_`, `+`, `/` or `=`, so those mark no macro.
    let has_mark = |side: &[u8]| side.starts_with(b"__") || side.iter().any(|byte| b"{}[]<>()%#@$*~|!^".contains(byte));
    let is_macro = match (before, after) {
        (b"$" | b"%" | b":", b"") => !inner.contains(&b'%'),
        (b"", [b'}', ..]) => inner.contains(&b'{') && !inner.iter().any(u8::is_ascii_digit),
        _ => has_mark(before) && has_mark(after),
    };
    id.trim_ascii() == b"-1" || is_known(inner) || is_no_value(id) || (is_macro && is_name(inner))
}

fn is_name(text: &[u8]) -> bool {
    let is_hexadecimal = text.len() >= 8 && text.iter().all(|byte| byte.is_ascii_hexdigit() || *byte == b'-');
    text.iter().all(|byte| (b' '..=b'~').contains(byte) && !b"\"@".contains(byte))
        && text.iter().any(u8::is_ascii_alphabetic)
        && text.iter().filter(|byte| byte.is_ascii_digit()).count() <= NAME_DIGITS_MAX
        && !is_hexadecimal
}

/// `None`: nothing is encoded. Only punctuation is decoded, because `%%ADID%%` has no escape.
fn url_decoded(id: &[u8]) -> Option<Vec<u8>> {
    let escaped = |at: usize| {
        let digits = std::str::from_utf8(id.get(at..at + 3)?.strip_prefix(b"%")?).ok()?;
        u8::from_str_radix(digits, 16).ok().filter(|byte| byte.is_ascii_punctuation() || *byte == b' ')
    };
    (0..id.len()).find_map(escaped)?;
    let (mut decoded, mut at) = (Vec::with_capacity(id.len()), 0);
    while let Some(&plain) = id.get(at) {
        let (byte, length) = escaped(at).map_or((plain, 1), |byte| (byte, 3));
        decoded.push(byte);
        at += length;
    }
    Some(decoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_macro_is_found_beside_a_part_that_was_filled_in() {
        for value in
            ["${AUCTION_ID}-1", "7-{random}", "a{{imp.id}}b", "9_%%CACHEBUSTER%%", "x[timestamp]", "1__CAMPAIGN_ID__"]
        {
            assert!(holds_macro(value.as_bytes()), "{value}");
        }
        for value in [
            "",
            "{3F2504E0-4F89-11D3-9A0C-0305E82C3301}",
            "a__bXc9__d",
            "shoes [DE]",
            "50%",
            "{}",
            "{\"a\":1}",
            "e[12]",
        ] {
            assert!(!holds_macro(value.as_bytes()), "{value}");
        }
    }

    #[test]
    fn a_word_for_no_value_is_known_in_each_spelling() {
        for value in r"NULL;null;\N;undefined;None;nil;<nil>;(null);NaN;N/A;#N/A;<NA>; NULL ;[object Object]".split(';')
        {
            assert!(is_no_value(value.as_bytes()) && is_placeholder(value.as_bytes()), "{value}");
        }
        for value in ["", "0", "-", "N", "NA", "nancy", "null-7", "unknown", "[DE]"] {
            assert!(!is_no_value(value.as_bytes()), "{value}");
        }
    }

    #[test]
    fn placeholders_and_unfilled_macros_are_no_person_but_real_ids_are() {
        let shared = ";0;-1; NULL ;\"null\";NaN;(not set);[object Object];%5Bobject%20Object%5D;\
            00000000-0000-0000-0000-000000000000;{00000000-0000-0000-0000-000000000000};\
            9f89c84a559f573636a47ff8daed0d33;DA39A3EE5E6B4B0D3255BFEF95601890AFD80709;\
            {x};${X};{{ user.id }};%%ADID%%;%x!;[X];__IDFA__;<x>;##X##;@X@;*|UID|*;$UID;<%= id %>;{email_sha256};\
            user_{id};%7Buid%7D;%24%7BUID%7D;%257Buid%257D";
        for id in shared.split(';') {
            assert!(is_placeholder(id.as_bytes()) && unique_user(id.as_bytes()).is_none(), "{id}");
        }
        let real = "1;10;-17;u;nancy;@ann;名前;user-42;<ann@example.com>;[U:1:22202];{\"id\":\"ann\"};_qWzRtYuIoPa-;\
            qWzRtYuIoPa=;{3F2504E0-4F89-11D3-9A0C-0305E82C3301};%7Baaaaaaaa-bbbb-cccc-dddd-eeeeeeeeeeee%7D;\
            5d41402abc4b2a76b9719d911017c592;%E5%BC%A0;u17_{sub}";
        for id in real.split(';') {
            assert!(!is_placeholder(id.as_bytes()), "{id}");
        }
    }
}
