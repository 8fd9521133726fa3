//! A conversion as the topic `conversions` holds it: one JSON object in each record.
//!
//! A stored format, which only grows. The identity of a conversion is its advertiser and its event id.

use std::fmt;

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::AdvertiserId;
use clicktally_proto::money::{Micros, Money};
use serde::{Deserialize, Serialize};

use crate::goal::is_valid_goal;

pub const TOPIC: &str = "conversions";
/// A thousand million units of a currency.
pub const VALUE_MICROS_MAX: Micros = 1_000_000_000_000_000;

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conversion {
    pub advertiser_id: AdvertiserId,
    /// Empty if the id is that number itself.
    #[serde(default)]
    pub advertiser_text: String,
    pub event_id: String,
    pub event_time_ms: UnixMillis,
    /// Empty if none was sent, without consent, and after an erasure.
    #[serde(default)]
    pub user_id: String,
    pub click_id: Option<u64>,
    /// From 0 to [`VALUE_MICROS_MAX`].
    pub value: Option<Money>,
    /// The record takes back the conversion with its identity and its day.
    #[serde(default)]
    pub retracted: bool,
    /// Empty if none was sent.
    #[serde(default)]
    pub goal: String,
    /// The buyer has refused consent, so no later report of the order adds a click id.
    #[serde(default)]
    pub consent_refused: bool,
}

impl Conversion {
    /// `None`: the record is not a conversion.
    pub fn read(record: &[u8]) -> Option<Conversion> {
        let is_in_range = |value: Money| (0..=VALUE_MICROS_MAX).contains(&value.amount_micros);
        let read = serde_json::from_slice::<Conversion>(record).ok();
        read.filter(|read| read.value.is_none_or(is_in_range) && is_valid_goal(&read.goal))
    }

    pub fn record(&self) -> Vec<u8> {
        // Numbers and strings always serialise.
        serde_json::to_vec(self).unwrap_or_default()
    }
}

/// Leaves the user out.
impl fmt::Debug for Conversion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Conversion { advertiser_id, event_id, event_time_ms, value, retracted, goal, .. } = self;
        f.debug_tuple("Conversion").field(&(advertiser_id, event_id, event_time_ms, value, retracted, goal)).finish()
    }
}
