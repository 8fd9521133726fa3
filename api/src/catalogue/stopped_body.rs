//! Who has paused or archived a campaign, in answers. Pure.

use clicktally_proto::command::StateAuthor;
use clicktally_proto::delivery::CampaignState;
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use utoipa::ToSchema;

/// Who paused or archived the campaign, and when.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct StoppedBody {
    /// The name of the key, or the subject of the token. Null on a node without an access file.
    pub by: Option<String>,
    /// operator or advertiser. Only an operator can end an operator's pause.
    pub role: &'static str,
    pub at: String,
}

impl StoppedBody {
    /// `None` for an active campaign, and for one whose author is unknown.
    pub(super) fn of(state: CampaignState, author: Option<&StateAuthor>) -> Option<StoppedBody> {
        author.filter(|_| state != CampaignState::Active).map(|author| StoppedBody {
            by: Some(author.name.clone()).filter(|name| !name.is_empty()),
            role: if author.is_operator { "operator" } else { "advertiser" },
            at: format_time(author.at_ms),
        })
    }
}
