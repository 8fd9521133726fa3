//! A click as a script writes it into the log: JSON, with the aliases of fields. The oracle reads it here, because the
//! product's reader would agree with its own mistakes.

use clicktally_proto::click::record::Click;
use clicktally_proto::identity::id_text::TextId;
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ScriptClick {
    click_id: u64,
    event_id: String,
    /// `None`: the script knows only the ad.
    pub(super) campaign_id: Option<u64>,
    ad_id: String,
    event_time_ms: u64,
    user_id: String,
    user_agent: String,
    device: String,
    country: String,
    region: String,
    format: String,
    cost_per_click_micros: i64,
}

impl ScriptClick {
    /// A script holds no lease, so the token is left out.
    pub(super) fn of(click: Click) -> ScriptClick {
        ScriptClick {
            click_id: click.click_id,
            event_id: click.event_id,
            campaign_id: Some(click.campaign_id),
            ad_id: TextId { id: click.ad_id, text: click.ad_text }.written(),
            event_time_ms: click.event_time_ms,
            user_id: click.user_id,
            user_agent: click.user_agent,
            device: click.device_type,
            country: click.country,
            region: click.region,
            format: click.ad_format,
            cost_per_click_micros: click.cost_per_click_micros,
        }
    }

    /// `None`: the record belongs in quarantine.
    pub(super) fn read(record: &[u8]) -> Option<Click> {
        let sent: ScriptClick = serde_json::from_slice(record).ok()?;
        let ad = TextId::of(&sent.ad_id).ok()?;
        Some(Click {
            click_id: sent.click_id,
            event_id: sent.event_id,
            campaign_id: sent.campaign_id?,
            ad_id: ad.id,
            ad_text: ad.text,
            event_time_ms: sent.event_time_ms,
            user_id: sent.user_id,
            user_agent: sent.user_agent,
            device_type: sent.device,
            country: sent.country,
            region: sent.region,
            ad_format: sent.format,
            cost_per_click_micros: sent.cost_per_click_micros,
            ..Click::default()
        })
    }
}
