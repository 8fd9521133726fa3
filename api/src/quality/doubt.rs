//! What was wrong with the URL of a tracker, a link or a pixel. Nobody reads the answers to those, so data quality and
//! `link check` show it. Pure.

use clicktally_proto::click::shared_id::is_placeholder;

use crate::request::pasted_query::{decoded, is_macro, is_unfilled};

const NAME_BYTES_MAX: usize = 24;
const EXAMPLE_CHARS_MAX: usize = 40;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkKind {
    Link,
    Tracker,
    /// Also a pixel.
    Postback,
    /// The pixel of an ad.
    Impression,
}

impl LinkKind {
    pub fn as_str(self) -> &'static str {
        match self {
            LinkKind::Link => "link",
            LinkKind::Tracker => "tracker",
            LinkKind::Postback => "postback",
            LinkKind::Impression => "impression",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    BadToken,
    Expired,
    UrlNotSigned,
    RateLimited,
    NotStored,
    Refused,
    Undated,
    Unfilled,
    Invalid,
    NoCurrency,
    Unknown,
    AfterOpenUrl,
    SharedEventId,
    AllowedUser,
    TallyFull,
    Prerendered,
    UnknownCampaign,
    UndeclaredProxy,
    MissingAddress,
    ForgedAddress,
}

/// Each cause with its stored name, whether nothing is counted, and what a user is told.
const CAUSES: [(Cause, &str, bool, &str); 20] = [
    (Cause::BadToken, "bad_token", true, "is cut short, changed, revoked or of another cluster: make a new URL"),
    (Cause::Expired, "expired", true, "has expired: make a new URL"),
    (Cause::UrlNotSigned, "url_not_signed", true, "leads to a host that is not signed: make the tracker with --host"),
    (Cause::RateLimited, "rate_limited", true, "came too often: behind a proxy, set [capture] trusted_proxies"),
    (Cause::NotStored, "not_stored", true, "could not be stored: see whether Kafka answers"),
    (Cause::Refused, "refused", true, "is missing or not valid, and is required"),
    (Cause::Undated, "undated", true, "is missing, and the ad has changed its advertiser: sign it, or campaign_id"),
    (Cause::Unfilled, "unfilled", false, "is a macro or a placeholder, and is left out: let the sender fill it in"),
    (Cause::Invalid, "invalid", false, "is not valid, and is left out"),
    (Cause::NoCurrency, "no_currency", false, "has no currency, and is left out: send currency too"),
    (Cause::Unknown, "unknown", false, "is unknown, and is ignored: check its spelling, or give a tracker --pass"),
    (
        Cause::AfterOpenUrl,
        "after_open_url",
        false,
        "follows an unencoded url, and may be the shop's: put it before url",
    ),
    (Cause::SharedEventId, "shared_event_id", false, "is the same for many visitors, who each count once a minute"),
    (Cause::AllowedUser, "allowed_user", false, "is on an allow list, which no URL may claim, and is left out"),
    (Cause::TallyFull, "tally_full", true, "found no room: see whether the node reaches the archive and PostgreSQL"),
    (Cause::Prerendered, "prerendered", true, "came from a page that was not shown yet: load the pixel once it is"),
    (
        Cause::UnknownCampaign,
        "unknown_campaign",
        false,
        "names no campaign that exists: create it, or make a new pixel",
    ),
    (
        Cause::UndeclaredProxy,
        "undeclared_proxy",
        false,
        "was forwarded by a public address, which counts as the visitor: if it is your CDN, raise [capture] trusted_proxies",
    ),
    (
        Cause::MissingAddress,
        "missing_address",
        false,
        "may not name its visitor: let each proxy add to X-Forwarded-For, and set [capture] trusted_proxies to their number",
    ),
    (
        Cause::ForgedAddress,
        "forged_address",
        true,
        "names different visitors in two headers, and is invalid: let each proxy add to X-Forwarded-For, then set [capture] trusted_proxies",
    ),
];

impl Cause {
    pub fn as_str(self) -> &'static str {
        CAUSES[self as usize].1
    }

    /// `None` for a cause of a later release.
    pub(crate) fn named(name: &str) -> Option<Cause> {
        CAUSES.into_iter().find(|known| known.1 == name).map(|known| known.0)
    }

    /// Whether the request counts nothing.
    pub fn is_loss(self) -> bool {
        CAUSES[self as usize].2
    }

    /// A sentence with the remedy.
    pub fn told(self, parameter: &str) -> String {
        format!("{} {}", if parameter.is_empty() { "the request" } else { parameter }, CAUSES[self as usize].3)
    }
}

/// Anybody can type a URL, and it may name a person. So neither text repeats more of it than a plain name or a macro.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Doubt {
    pub cause: Cause,
    /// Empty if it concerns the whole request.
    pub parameter: String,
    /// The form of the value: each letter is `a`, and each digit `9`.
    pub example: String,
}

impl Doubt {
    /// `value`: as it was sent.
    pub(crate) fn new(cause: Cause, parameter: &str, value: &str) -> Doubt {
        let is_plain = parameter.len() <= NAME_BYTES_MAX
            && parameter.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
            && parameter.bytes().filter(u8::is_ascii_digit).count() <= 2;
        let is_word = value.bytes().all(|byte| byte.is_ascii_alphabetic()) && is_placeholder(value.as_bytes());
        // The braces of a user id may hold the id itself. Every doubt is made here, so none can show it.
        let names_no_person = is_word || is_macro(value) && parameter != "user_id";
        let example = if names_no_person { value.to_owned() } else { form_of(&decoded(value)) };
        Doubt {
            cause,
            parameter: if is_plain { parameter.to_owned() } else { form_of(parameter) },
            example: example.chars().take(EXAMPLE_CHARS_MAX).collect(),
        }
    }

    /// A word without a value may be anything, such as a person's name, so only its form is kept.
    pub(crate) fn unknown(parameter: &str, value: &str) -> Doubt {
        let doubt = Doubt::new(Cause::Unknown, parameter, value);
        if value.is_empty() { Doubt { parameter: form_of(parameter), ..doubt } } else { doubt }
    }

    /// The example is the host that the tracker would have to sign.
    pub(crate) fn of_unsigned(url: &str) -> Doubt {
        let doubt = Doubt::new(Cause::UrlNotSigned, "url", url);
        let host =
            url::Url::parse(url).ok().and_then(|url| Some(url.domain()?.chars().take(EXAMPLE_CHARS_MAX).collect()));
        Doubt { example: host.unwrap_or(doubt.example), ..doubt }
    }

    pub(crate) fn of_request(cause: Cause) -> Doubt {
        Doubt::new(cause, "", "")
    }

    /// A value that cannot be used.
    pub(crate) fn unusable(parameter: &str, value: &str) -> Doubt {
        let is_unfilled = is_placeholder(value.as_bytes()) || is_unfilled(value);
        Doubt::new(if is_unfilled { Cause::Unfilled } else { Cause::Invalid }, parameter, value)
    }
}

fn form_of(text: &str) -> String {
    let form = |letter: char| match letter {
        '0'..='9' => '9',
        _ if letter == ' ' || letter.is_ascii_punctuation() => letter,
        _ => 'a',
    };
    text.chars().take(EXAMPLE_CHARS_MAX).map(form).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_doubt_shows_the_form_of_a_value_and_never_a_person() {
        let shown = |parameter, value| {
            let Doubt { cause, parameter, example } = Doubt::unusable(parameter, value);
            format!("{} {parameter}={example}", cause.as_str())
        };
        assert_eq!(shown("value", "1,299"), "invalid value=9,999");
        assert_eq!(shown("currency", "{currency}"), "unfilled currency={currency}");
        assert_eq!(shown("user_id", "{ann_lee}"), "unfilled user_id={aaa_aaa}");
        assert_eq!(shown("consent", "undefined"), "unfilled consent=undefined");
        assert_eq!(shown("ann@mail.example", "Zo%C3%AB%0A+1"), "invalid aaa@aaaa.aaaaaaa=aaaa 9");
        assert_eq!(shown("u4711", &"x".repeat(900)).len(), "invalid a9999=".len() + EXAMPLE_CHARS_MAX);
    }

    #[test]
    fn the_table_has_the_causes_in_their_order() {
        assert!(
            CAUSES
                .into_iter()
                .all(|(cause, name, ..)| Cause::named(cause.as_str()) == Some(cause) && cause.as_str() == name)
        );
    }
}
