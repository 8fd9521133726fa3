//! What an operator decides: whether findings change money, and where the rules begin.

use serde::{Deserialize, Serialize};

pub use clicktally_fraud_marks::mode::Mode;

/// The most that is still honest. A rule fires above its threshold, and 0 turns the rule off.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Thresholds {
    /// Clicks of one subject in any 60 seconds.
    pub clicks_per_minute: u32,
    /// Clicks of one subject in any second.
    pub clicks_per_second: u32,
    /// Clicks of one subject on one campaign in any 60 seconds.
    pub campaign_clicks_per_minute: u32,
    /// Clicks of one address or IPv6 /64 in any 60 seconds. The limits for clicks that are alike follow it.
    pub address_clicks_per_minute: u32,
    /// Countries of one user in any 60 seconds. It needs a second sign.
    pub countries_per_minute: u32,
    /// Clicks of one subject from data centres in any 60 seconds. People with a VPN come from there, too.
    pub data_centre_clicks_per_minute: u32,
    /// The reputation of an address, from 0 to 100 (worst).
    pub reputation: u8,
    /// The risk that a model gives to a subject's minute, from 0 to 1.
    pub risk: f32,
    /// Separate minutes of a day in which one subject clicks one campaign.
    pub campaign_minutes_per_day: u32,
    /// Networks (/24 or /48) of one user in a day.
    pub networks_per_day: u32,
    /// Subjects that appear once in a day, from one network on one campaign. It needs further signs.
    pub fresh_users_per_day: u32,
}

impl Default for Thresholds {
    fn default() -> Thresholds {
        Thresholds {
            clicks_per_minute: 100,
            clicks_per_second: 10,
            campaign_clicks_per_minute: 20,
            address_clicks_per_minute: 300,
            countries_per_minute: 2,
            data_centre_clicks_per_minute: 7,
            reputation: 80,
            risk: 0.9,
            campaign_minutes_per_day: 20,
            networks_per_day: 20,
            fresh_users_per_day: 50,
        }
    }
}
