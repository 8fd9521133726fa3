//! What a program gives the client to send.

use clicktally_proto::money::Money;
use serde::Serialize;

/// What was shown, and where.
#[derive(Debug, Clone, Copy, Default)]
pub struct Impression<'a> {
    /// `None`: the campaign that the catalogue has for the ad.
    pub campaign_id: Option<&'a str>,
    pub ad_id: &'a str,
    pub publisher: Option<&'a str>,
}

/// The fields of `POST /v1/conversions`. Set `user_id`, `click_id` or both.
#[derive(Clone, Default, Serialize)]
pub struct Conversion {
    pub event_id: String,
    /// RFC 3339 or epoch seconds.
    pub timestamp: String,
    pub advertiser_id: String,
    pub user_id: Option<String>,
    pub click_id: Option<String>,
    pub value: Option<Money>,
    /// With `Some(false)`, neither `user_id` nor `click_id` is stored. `None` is not sent, because `null` is a refusal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consent: Option<bool>,
    /// Takes back the conversion with this `event_id` and `timestamp`.
    pub retracted: bool,
}
