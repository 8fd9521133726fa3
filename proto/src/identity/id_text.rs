//! Ids as users write them: text. The cluster counts by numbers of 64 bits, and every producer derives the same number
//! from a text without asking anybody.
//!
//! 1. A whole number from 1 to 2^62 − 1 in its usual form is its own id.
//! 2. Any other text has the id 2^62 plus the first 62 bits of its SHA-256.
//!
//! So an id tells by its size whether a text belongs to it. Two texts may have one id, if only once in 2^62 pairs.
//! Shards therefore compare the texts, too (docs/decisions/037-text-ids.md).

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use thiserror::Error;

use crate::event_time::Minute;
use crate::text::ascii;

/// The longest text of an id, in UTF-8 bytes.
pub const ID_TEXT_BYTES_MAX: usize = 64;

/// The smallest id of a text that is not a number.
pub const TEXT_IDS_FROM: u64 = 1 << 62;

/// Two texts with one id, for tests of collisions. Three thousand million hashes were searched for them.
pub const TWINS: [&str; 2] = ["ad_2784cbe3c49cbe97", "ad_16f254fe37f839cc"];

/// Why a text cannot name an ad, a campaign or an advertiser.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum IdTextError {
    #[error("must not be empty")]
    Empty,
    #[error("is longer than {ID_TEXT_BYTES_MAX} bytes")]
    TooLong,
    #[error("must be UTF-8")]
    NotUtf8,
    #[error("must not have control characters")]
    Control,
}

/// An id and its text. The text is empty if the id is that number itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TextId {
    pub id: u64,
    pub text: String,
}

impl TextId {
    /// A text that is owned is not copied.
    ///
    /// # Errors
    /// The text cannot name anything.
    pub fn of(text: impl AsRef<str> + Into<String>) -> Result<TextId, IdTextError> {
        let id = id_of(text.as_ref())?;
        Ok(TextId { id, text: if is_of_text(id) { text.into() } else { String::new() } })
    }

    /// As the user wrote it.
    pub fn written(&self) -> String {
        if self.text.is_empty() { self.id.to_string() } else { self.text.clone() }
    }
}

/// Minutes of event time for which replicas keep the texts of clicks together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TextSpan(pub u32);

impl TextSpan {
    /// Each node sends each text once for each span, so a longer span costs less and takes more memory.
    const MINUTES: u32 = 60;

    pub fn of(minute: Minute) -> TextSpan {
        TextSpan(minute.0 / TextSpan::MINUTES)
    }

    pub fn next(self) -> TextSpan {
        TextSpan(self.0 + 1)
    }

    /// The first minute behind it.
    pub fn end(self) -> Minute {
        Minute(self.0.saturating_add(1).saturating_mul(TextSpan::MINUTES))
    }
}

/// Whether the id was derived from a text, so that its digits mean nothing to a user.
pub fn is_of_text(id: u64) -> bool {
    id >= TEXT_IDS_FROM
}

/// # Errors
/// The text cannot name anything.
pub fn id_of(text: &str) -> Result<u64, IdTextError> {
    if let Some(number) = number_of(text.as_bytes()) {
        return Ok(number);
    }
    checked_text(text.as_bytes())?;
    Ok(id_of_text(text.as_bytes()))
}

/// # Errors
/// The text cannot name anything.
#[inline]
pub(super) fn checked_text(text: &[u8]) -> Result<(), IdTextError> {
    if text.is_empty() {
        return Err(IdTextError::Empty);
    }
    if text.len() > ID_TEXT_BYTES_MAX {
        return Err(IdTextError::TooLong);
    }
    if ascii::is_printable(text) { Ok(()) } else { check_characters(text) }
}

#[cold]
fn check_characters(text: &[u8]) -> Result<(), IdTextError> {
    let text = std::str::from_utf8(text).map_err(|_| IdTextError::NotUtf8)?;
    if text.chars().any(char::is_control) { Err(IdTextError::Control) } else { Ok(()) }
}

/// The id of a text that is no number.
pub(super) fn id_of_text(text: &[u8]) -> u64 {
    let digest = Sha256::digest(text);
    let mut head = [0_u8; 8];
    head.copy_from_slice(&digest[..8]);
    TEXT_IDS_FROM | u64::from_be_bytes(head) >> 2
}

/// The number that a text is, if it is one that needs no hash. Other forms of the same number, as `007`, are other
/// texts.
#[inline]
pub(super) fn number_of(text: &[u8]) -> Option<u64> {
    // 2^62 has nineteen digits, and nineteen digits fit 64 bits.
    if !matches!(text, [b'1'..=b'9', ..]) || text.len() > 19 || !text.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let number = text.iter().fold(0_u64, |number, digit| number * 10 + u64::from(digit - b'0'));
    (number < TEXT_IDS_FROM).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::id_key::MarkedId;

    #[test]
    fn a_number_is_its_own_id_and_every_other_text_is_hashed() {
        for number in [1, 7, 4_611_686_018_427_387_903] {
            assert_eq!(TextId::of(number.to_string()), Ok(TextId { id: number, text: String::new() }));
        }
        let others =
            ["0", "007", "+7", "7.0", " 7", "4611686018427387904", "18446744073709551616", "ad_456", "-1", "é"];
        for other in others {
            let found = TextId::of(other).unwrap();
            assert!(is_of_text(found.id) && found.id < 1 << 63, "{other}");
            assert_eq!(found.written(), other);
        }
    }

    #[test]
    fn a_text_that_cannot_be_shown_names_nothing() {
        assert_eq!(id_of(""), Err(IdTextError::Empty));
        assert_eq!(id_of(&"x".repeat(ID_TEXT_BYTES_MAX + 1)), Err(IdTextError::TooLong));
        assert!(id_of(&"x".repeat(ID_TEXT_BYTES_MAX)).is_ok());
        for control in ["a\0", "a\nb", "\u{85}"] {
            assert_eq!(id_of(control), Err(IdTextError::Control));
        }
        assert_eq!(MarkedId::of(b"\xff"), Err(IdTextError::NotUtf8));
    }
}
