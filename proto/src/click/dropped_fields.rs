//! The personal fields that were moved out of a click, because they must not be stored.

/// Each field has the value that the click had before. `None`: the click keeps the field.
///
/// It has no `Debug`, because it holds personal data.
#[derive(Default)]
pub struct DroppedFields {
    pub user_id: Option<String>,
    /// Also present if the click keeps a truncated address.
    pub ip_address: Option<String>,
    pub user_agent: Option<String>,
}
