//! Why an optional value of a click is left out. A visitor may control it, so it never costs the click.

use thiserror::Error;

use super::json_object::{OTHER_BYTES_MAX, OTHER_FIELDS_MAX};
use super::shared_id::{holds_macro, is_placeholder};
use crate::limits::{USER_AGENT_BYTES_MAX, USER_ID_BYTES_MAX};

/// Each message follows the name of the field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Unusable {
    #[error("is not valid, and is left out")]
    Invalid,
    #[error("is too long, and is left out")]
    TooLong,
    #[error("holds a macro that was not filled in, and is left out")]
    Macro,
    #[error("is a list, of which only the last public address counts")]
    List,
    #[error("is cut to {USER_AGENT_BYTES_MAX} bytes")]
    Cut,
    #[error("are left out beyond {OTHER_FIELDS_MAX} fields or {OTHER_BYTES_MAX} bytes")]
    NoRoom,
}

impl Unusable {
    #[inline]
    pub fn of_text(text: &str, bytes_max: usize) -> Option<Unusable> {
        if text.len() > bytes_max {
            Some(Unusable::TooLong)
        } else {
            holds_macro(text.as_bytes()).then_some(Unusable::Macro)
        }
    }

    /// A whole placeholder stays, because every rule knows it as no user, and data quality counts it.
    #[inline]
    pub fn of_user_id(text: &str) -> Option<Unusable> {
        Unusable::of_text(text, USER_ID_BYTES_MAX)
            .filter(|why| *why != Unusable::Macro || !is_placeholder(text.as_bytes()))
    }
}
