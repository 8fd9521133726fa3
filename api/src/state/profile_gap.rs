//! What this node's settings lack against the recommended profile.

use serde::Serialize;
use utoipa::ToSchema;

/// A setting of the recommended profile that this node lacks.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct ProfileGap {
    /// The configuration key, such as `fraud.mode`.
    pub key: String,
    /// What follows from the present value.
    pub consequence: String,
    /// The recommended setting, with its section.
    pub setting: String,
}
