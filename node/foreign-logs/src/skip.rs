//! Why a row is not played.

use std::fmt;

use clicktally_proto::identity::id_text::IdTextError;
use thiserror::Error;

use clicktally_proto::text::cell::CellFault;

use crate::time_format::TimeFault;

/// Characters of a field's value that a message shows.
const SHOWN_CHARACTERS_MAX: usize = 64;

/// A value in a message: quoted, without control characters, and cut.
#[derive(Clone, PartialEq, Eq)]
pub struct Shown(String);

impl Shown {
    pub fn of(value: &[u8]) -> Shown {
        let text = String::from_utf8_lossy(&value[..value.len().min(4 * SHOWN_CHARACTERS_MAX)]);
        let cut: String = text.chars().take(SHOWN_CHARACTERS_MAX).collect();
        let mark = if cut.len() < value.len() { "…" } else { "" };
        Shown(format!("{cut:?}{mark}"))
    }
}

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Why a row is no click of the play. The first eleven are as asked; all others are faults of the row
/// ([`SkipReason::is_fault`]).
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SkipReason {
    #[error("the line is blank")]
    Blank,
    #[error("the line is a header or a comment")]
    Header,
    #[error("the row is a total or a footer")]
    Total,
    #[error("{field} is {}, which --where does not ask for", shown(.value.as_ref()))]
    Filtered { field: String, value: Option<Shown> },
    #[error("{field} is {}, and only {clicks} is a click; --where can ask for others", shown(.value.as_ref()))]
    NoClick { field: &'static str, value: Option<Shown>, clicks: &'static str },
    #[error("the request names no ad_id")]
    NoAd,
    #[error("the line is a message of the server, and no request")]
    NoRequest,
    #[error("the request was made by a Worker or by Cloudflare itself, and not by a visitor")]
    Subrequest,
    #[error("the request was redirected to its own URL with https, and the request that follows is the click")]
    HttpsRedirect,
    #[error(
        "the proxy itself redirected a plain http request permanently, which is taken for a redirect to https; \
         --where status=301 or status=308 asks for it"
    )]
    LikelyHttpsRedirect,
    #[error("the visitor followed a redirect, and an earlier line is the same click")]
    FollowedRedirect,

    #[error("the server has cut off the request: {0}")]
    Cut(&'static str),
    #[error("the row is longer than {0} bytes")]
    TooLong(usize),
    #[error("the line is not in the Combined format: {0}")]
    NotCombined(&'static str),
    #[error("the line is not as --log-format says: {0} is missing")]
    NotByFormat(Shown),
    #[error("the line is not in the {format} format: {cause}")]
    NotInFormat { format: &'static str, cause: &'static str },
    #[error("the line is not a JSON object: {0}")]
    NotJson(String),
    #[error("the row is not valid CSV: {0}")]
    NotCsv(CsvFault),
    #[error("the row has {found} fields, and the header has {expected}")]
    FieldCount { found: usize, expected: usize },
    #[error(
        "{field} is {value}, and a row can only be one click or none: import a log of single clicks instead of a report, or \
         pass --columns '={field}' if the column means something else"
    )]
    NotOneClick { field: String, value: Shown },
    #[error("{0} is missing")]
    Missing(&'static str),
    #[error(
        "the row names no campaign, and none is known for ad {0}: add the ad to the catalogue, or pass --campaign-id"
    )]
    NoCampaign(Shown),
    #[error("{field} {fault}")]
    Field { field: String, fault: FieldFault },
    #[error("the row has both '{theirs}', which --columns maps to {ours}, and '{ours}': leave one out (={ours})")]
    BothNames { ours: &'static str, theirs: String },
}

fn shown(value: Option<&Shown>) -> &dyn fmt::Display {
    value.map_or(&"absent" as &dyn fmt::Display, |value| value)
}

/// What is wrong with a field that the play needs.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum FieldFault {
    #[error("is given more than once")]
    Repeated,
    #[error("is {0}, which {1}")]
    Cell(Shown, CellFault),
    #[error("is in the row, and --ad-id is for a file without ads: remove the option")]
    BesideOption,
    #[error("is an object or an array")]
    Nested,
    #[error("is not valid UTF-8 text: if the file has another encoding, name it by --encoding")]
    NotUtf8,
    #[error("is the number {0}, which is not whole: write an identity as text or in plain digits")]
    NotExact(String),
    #[error("is {0}, which is not a label: write valid, invalid, 0 or 1, or leave it empty")]
    NotALabel(Shown),
    #[error("is longer than {0} bytes")]
    TooLong(usize),
    #[error("is {0}, which {1}")]
    NotAnId(Shown, IdTextError),
    #[error("is {0}, to which --ad-id-offset cannot be added: it needs whole numbers up to 9223372036854775807")]
    OffsetOut(Shown),
    #[error("is {0}, which {1}")]
    Time(Shown, TimeFault),
}

/// What is wrong with the quotes of a CSV row. The row ends with its line, so that a stray quote costs one line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum CsvFault {
    #[error(
        "text follows the closing quote in column {0}: a quote inside quotes is written twice \
             (logs with backslashes need --csv-quotes backslash)"
    )]
    AfterQuote(usize),
    #[error("the quote in column {0} is not closed")]
    Unclosed(usize),
}

impl SkipReason {
    /// True if the row should perhaps have been played. False if it was left out as asked.
    pub fn is_fault(&self) -> bool {
        !matches!(
            self,
            SkipReason::Blank
                | SkipReason::Header
                | SkipReason::Total
                | SkipReason::Filtered { .. }
                | SkipReason::NoClick { .. }
                | SkipReason::NoAd
                | SkipReason::NoRequest
                | SkipReason::Subrequest
                | SkipReason::HttpsRedirect
                | SkipReason::LikelyHttpsRedirect
                | SkipReason::FollowedRedirect
        )
    }

    /// The line of the totals that the row belongs to. Only names of fields vary, so there are few of them.
    pub fn group(&self) -> String {
        match self {
            SkipReason::Blank => "blank line".to_owned(),
            SkipReason::Header => "header or comment".to_owned(),
            SkipReason::Total => "total or footer".to_owned(),
            SkipReason::Filtered { .. } => "filtered out by --where".to_owned(),
            SkipReason::NoClick { field, .. } => format!("no click by its {field}"),
            SkipReason::NoAd => "request without an ad_id".to_owned(),
            SkipReason::NoRequest => "message of the server".to_owned(),
            SkipReason::Subrequest => "subrequest".to_owned(),
            SkipReason::HttpsRedirect | SkipReason::LikelyHttpsRedirect => "redirect to https".to_owned(),
            SkipReason::FollowedRedirect => "second line of a redirect".to_owned(),
            SkipReason::Cut(_) => "request cut off".to_owned(),
            SkipReason::NotInFormat { format, .. } => format!("not in the {format} format"),
            SkipReason::TooLong(_) => "row too long".to_owned(),
            SkipReason::NotCombined(_) => "not in the Combined format".to_owned(),
            SkipReason::NotByFormat(_) => "not as --log-format says".to_owned(),
            SkipReason::NotJson(_) => "not a JSON object".to_owned(),
            SkipReason::NotCsv(_) => "not valid CSV".to_owned(),
            SkipReason::FieldCount { .. } => "wrong number of fields".to_owned(),
            SkipReason::NotOneClick { .. } => "not one click".to_owned(),
            SkipReason::Missing(field) => format!("{field} missing"),
            SkipReason::NoCampaign(_) => "no campaign".to_owned(),
            SkipReason::Field { field, .. } => format!("{field} unusable"),
            SkipReason::BothNames { ours, .. } => format!("{ours} under two names"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_shows_a_bounded_part_of_a_value_and_no_control_characters() {
        assert_eq!(Shown::of(b"7\x1b[2J").to_string(), r#""7\u{1b}[2J""#);
        let long = Shown::of("ä".repeat(10_000).as_bytes()).to_string();
        assert!(long.chars().count() < 80 && long.ends_with('…'), "{long}");
    }
}
