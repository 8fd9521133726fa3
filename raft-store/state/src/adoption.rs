//! The record of an operator's decision to replace the raw topic with another.

use clicktally_proto::command::Decision;
use clicktally_proto::identity::log_id::LogId;
use serde::{Deserialize, Serialize};

/// One change of the raw topic: the group counted `from` before it, and counts `to` after it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    pub from: LogId,
    pub to: LogId,
    pub decision: Decision,
}
