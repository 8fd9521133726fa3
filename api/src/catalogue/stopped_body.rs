//! Who has paused or archived a campaign, in answers. Pure.

use clicktally_proto::command::StateAuthor;
use clicktally_proto::delivery::CampaignState;
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use utoipa::ToSchema;

/// Who paused or archived the campaign, and when. All fields are null if an earlier release did so.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct StoppedBody {
    /// The name of the key, or the subject of the token. Null on a node without an access file.
    pub by: Option<String>,
    /// operator or advertiser. Only an operator can end an operator's pause.
    pub role: Option<&'static str>,
    pub at: Option<String>,
}

impl StoppedBody {
    /// `None` for an active campaign.
    pub(super) fn of(state: CampaignState, author: Option<&StateAuthor>) -> Option<StoppedBody> {
        (state != CampaignState::Active).then(|| StoppedBody {
            by: author.map(|author| author.name.clone()).filter(|name| !name.is_empty()),
            role: author.map(|author| if author.is_operator { "operator" } else { "advertiser" }),
            at: author.map(|author| format_time(author.at_ms)),
        })
    }
}
