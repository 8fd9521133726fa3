//! How a record names the ad and the campaign of a click: by a number, or by a text that counts instead.

use crate::click::fields::{AD_TEXT, check_text};
use crate::click::malformed::Malformed;
use crate::identity::id_key::IdKey;
use crate::identity::id_text::is_of_text;

/// Which of the two ids of a click.
#[derive(Debug, Clone, Copy)]
pub(super) enum IdField {
    Ad,
    Campaign,
}

impl IdField {
    /// The key of a text in this field.
    #[inline(always)]
    pub(super) fn own(self, key: IdKey) -> IdKey {
        match self {
            IdField::Ad => key,
            IdField::Campaign => key.as_campaign(),
        }
    }

    fn name(self) -> &'static str {
        match self {
            IdField::Ad => "ad_id",
            IdField::Campaign => "campaign_id",
        }
    }
}

/// What a record says of one click. A missing number is 0, and a missing text is empty.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RecordIds<'a> {
    pub(super) ad: u64,
    pub(super) ad_text: &'a [u8],
    pub(super) campaign: u64,
    pub(super) campaign_text: &'a [u8],
}

impl<'a> RecordIds<'a> {
    /// The last text counts. Generated code refuses a record with a damaged one before it.
    #[inline]
    pub(super) fn name(&mut self, field: u64, text: &'a [u8]) -> Result<(), Malformed> {
        let held = if field == AD_TEXT { &mut self.ad_text } else { &mut self.campaign_text };
        check_text(field, std::mem::replace(held, text))
    }

    /// The keys of the ad and of the campaign; [`IdKey::NONE`] for one that is not named.
    #[inline(always)]
    pub(super) fn keys(&self) -> Result<(IdKey, IdKey), Malformed> {
        Ok((key_of(IdField::Ad, self.ad, self.ad_text)?, key_of(IdField::Campaign, self.campaign, self.campaign_text)?))
    }
}

#[inline(always)]
fn key_of(field: IdField, id: u64, text: &[u8]) -> Result<IdKey, Malformed> {
    if text.is_empty() { key_of_number(field, id) } else { key_of_text(field, text) }
}

#[inline(always)]
pub(super) fn key_of_text(field: IdField, text: &[u8]) -> Result<IdKey, Malformed> {
    IdKey::of(text).map(|key| field.own(key)).map_err(|error| Malformed::IdText { field: field.name(), error })
}

#[inline]
pub(super) fn key_of_number(field: IdField, id: u64) -> Result<IdKey, Malformed> {
    if is_of_text(id) { Err(Malformed::Textless(field.name())) } else { Ok(IdKey::of_number(id)) }
}
