//! Why an optional value of a click is left out. A visitor may control it, so it never costs the click.

use std::net::IpAddr;

use thiserror::Error;

use super::json_object::{OTHER_BYTES_MAX, OTHER_FIELDS_MAX};
use super::shared_id::{holds_macro, is_no_value, is_placeholder, is_unfilled_name};
use crate::limits::{
    IMPRESSION_TOKEN_BYTES_MAX, LABEL_BYTES_MAX, PRICE_MICROS_MAX, PUBLISHER_BYTES_MAX, USER_AGENT_BYTES_MAX,
    USER_ID_BYTES_MAX,
};
use crate::money::Micros;

/// Each message follows the name of the field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Unusable {
    #[error("is not valid, and is left out")]
    Invalid,
    #[error("is too long, and is left out")]
    TooLong,
    #[error("holds a macro that was not filled in, and is left out")]
    Macro,
    #[error("is a word for no value, and is left out")]
    NoValue,
    #[error("is a list, of which only the last public address counts")]
    List,
    #[error("is cut to {USER_AGENT_BYTES_MAX} bytes")]
    Cut,
    #[error("are left out beyond {OTHER_FIELDS_MAX} fields or {OTHER_BYTES_MAX} bytes")]
    NoRoom,
    #[error("is neither true nor false, and counts as a refusal")]
    NoAnswer,
}

impl Unusable {
    /// Judges the text of an optional field for every way in. A field that is not named here is a label.
    #[inline]
    pub fn of_text(field: &str, text: &str) -> Option<Unusable> {
        let (bytes_max, bytes) = match field {
            _ if text.is_empty() => return None,
            _ if is_no_value(text.as_bytes()) => return Some(Unusable::NoValue),
            "ip_address" => return text.parse::<IpAddr>().is_err().then_some(Unusable::Invalid),
            "impression_token" => return (text.len() > IMPRESSION_TOKEN_BYTES_MAX).then_some(Unusable::TooLong),
            "user_id" => (USER_ID_BYTES_MAX, text.as_bytes()),
            "publisher" => (PUBLISHER_BYTES_MAX, text.as_bytes()),
            _ => (LABEL_BYTES_MAX, text.as_bytes()),
        };
        if bytes.len() > bytes_max {
            return Some(Unusable::TooLong);
        }
        // A whole placeholder stays as a user id: every rule knows it as no user, and data quality counts it.
        let is_unfilled =
            if field == "user_id" { holds_macro(bytes) && !is_placeholder(bytes) } else { is_unfilled_name(bytes) };
        is_unfilled.then_some(Unusable::Macro)
    }

    /// Judges an `event_id`. All clicks with an unusable one would be copies of one click.
    #[inline]
    pub fn of_event_id(id: &str) -> Option<Unusable> {
        let no_value = is_no_value(id.as_bytes()).then_some(Unusable::NoValue);
        no_value.or_else(|| holds_macro(id.as_bytes()).then_some(Unusable::Macro))
    }

    /// Judges the informative `cost_per_click`.
    #[inline]
    pub fn of_cost(micros: Micros) -> Option<Unusable> {
        (!(0..=PRICE_MICROS_MAX).contains(&micros)).then_some(Unusable::Invalid)
    }
}
