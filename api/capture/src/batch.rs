//! What the gate is told about a batch of clicks: how it came, and from whom.

use std::net::IpAddr;

use clicktally_proto::identity::ids::{CampaignId, ClickId};

use crate::arrival::Arrival;
use crate::click_fields::CampaignOf;
use crate::origin::Origin;
use crate::signatures::Signatures;

/// What the clicks of one batch have in common.
#[derive(Clone, Copy)]
pub struct Batch<'a> {
    pub origin: Origin,
    pub source: &'a str,
    pub arrival: Arrival<'a>,
    pub keys: &'a dyn Signatures,
    pub campaign_of: &'a CampaignOf<'a>,
    /// Whether the sender may send clicks of a campaign.
    pub may_send: &'a dyn Fn(CampaignId) -> bool,
    /// Makes the id of a click without an `event_id`. With `None`, that click is refused.
    pub mint: &'a dyn Fn() -> Option<ClickId>,
    /// The address of a sender that has no name, and so may claim any address.
    pub client: Option<IpAddr>,
    /// What the request tells of all its clicks.
    pub evidence: u32,
    /// The request has `Sec-GPC: 1`.
    pub refuses_consent: bool,
}

impl<'a> Batch<'a> {
    /// A batch of a trusted sender, in which each click names its campaign and has an `event_id`.
    pub fn new(origin: Origin, source: &'a str, arrival: Arrival<'a>, keys: &'a dyn Signatures) -> Batch<'a> {
        Batch {
            origin,
            source,
            arrival,
            keys,
            campaign_of: &|_, _| None,
            may_send: &|_| true,
            mint: &|| None,
            client: None,
            evidence: 0,
            refuses_consent: false,
        }
    }
}
