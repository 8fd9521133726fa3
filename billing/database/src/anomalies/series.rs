//! Whose clicks are watched.

use clicktally_proto::identity::ids::CampaignId;

use crate::column::{from_bigint, to_bigint};
use crate::error::DatabaseError;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Series {
    Cluster,
    Source(String),
    Campaign(CampaignId),
}

impl Series {
    pub const SCOPES: [&'static str; 3] = ["cluster", "source", "campaign"];

    pub fn scope(&self) -> &'static str {
        match self {
            Series::Cluster => "cluster",
            Series::Source(_) => "source",
            Series::Campaign(_) => "campaign",
        }
    }

    /// The columns `campaign_id` and `source`.
    pub(super) fn columns(&self) -> Result<(i64, &str), DatabaseError> {
        Ok(match self {
            Series::Cluster => (0, ""),
            Series::Source(source) => (0, source.as_str()),
            Series::Campaign(id) => (to_bigint(*id, "campaign id")?, ""),
        })
    }

    pub(super) fn of(scope: &str, campaign_id: i64, source: String) -> Result<Series, DatabaseError> {
        Ok(match scope {
            "cluster" => Series::Cluster,
            "source" => Series::Source(source),
            _ => Series::Campaign(from_bigint(campaign_id, "campaign id")?),
        })
    }
}
