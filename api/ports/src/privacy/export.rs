//! All that is stored about one person.

use clicktally_privacy::Subject;
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub struct Export {
    /// `user_id` or `ip_address`.
    pub subject_field: &'static str,
    pub subject: String,
    /// The source that the user id was limited to.
    pub source: Option<String>,
    pub exported_at: String,
    /// An erased subject has no clicks and no records.
    pub erased: bool,
    /// New clicks are stored without personal fields, after an opt-out or an erasure.
    pub opted_out: bool,
    pub purposes: Vec<Purpose>,
    /// Every stored copy, by `timestamp`. In an export by address, a click that has a user id may be another person's,
    /// so its `user_id`, `user_agent`, `impression_token` and `attributes` are empty, and its conversions are left out.
    pub clicks: Vec<ExportedClick>,
    /// Every stored copy of the conversions that name the subject or one of these clicks, in the order of arrival.
    pub conversions: Vec<ExportedConversion>,
    /// Records that are not valid clicks and mention the subject.
    pub malformed_records: Vec<ExportedRecord>,
}

/// Why some fields are stored, and for how long.
#[derive(Serialize, ToSchema)]
pub struct Purpose {
    pub fields: &'static str,
    pub purpose: &'static str,
    /// Null: there is no limit.
    pub retention_days: Option<u32>,
}

/// A field that the sender left out is empty.
#[derive(Clone, Default, Serialize, ToSchema)]
pub struct ExportedClick {
    pub click_id: String,
    pub event_id: String,
    /// The event time.
    pub timestamp: String,
    pub received_at: String,
    pub source: String,
    pub campaign_id: String,
    pub ad_id: String,
    pub user_id: String,
    pub ip_address: String,
    pub user_agent: String,
    pub device_type: String,
    pub country: String,
    pub region: String,
    pub ad_format: String,
    /// The cost that the sender reported, in millionths, as decimal digits.
    pub cost_per_click_micros: String,
    /// In hexadecimal.
    pub impression_token: String,
    /// A JSON object with the sender's other fields.
    pub attributes: String,
    /// The click was marked as invalid traffic when it was stored.
    pub invalid_at_capture: bool,
    /// Later decisions on whether the click is valid.
    pub verdicts: Vec<ExportedVerdict>,
}

/// A field that the sender left out is empty.
#[derive(Serialize, ToSchema)]
pub struct ExportedConversion {
    pub event_id: String,
    pub timestamp: String,
    pub received_at: String,
    pub advertiser_id: String,
    pub user_id: String,
    pub click_id: String,
    /// Such as `19.990000 USD`.
    pub value: String,
    pub goal: String,
}

#[derive(Clone, Serialize, ToSchema)]
pub struct ExportedVerdict {
    pub decided_at: String,
    pub class: &'static str,
    pub tier: &'static str,
    pub reason: String,
    pub judge: String,
}

#[derive(Serialize, ToSchema)]
pub struct ExportedRecord {
    pub received_at: String,
    /// Null unless the record is a JSON object with the subject as its `user_id`, or as its `ip_address` and
    /// without a `user_id`. Any other record may hold other people's data.
    pub content: Option<String>,
}

/// Why there is no export. Neither text holds the subject.
#[derive(Debug)]
pub enum Unexported {
    TooLarge(String),
    Unavailable(Box<dyn std::error::Error + Send + Sync>),
}

#[async_trait::async_trait]
pub trait PrivacyExport: Send + Sync {
    /// Knows every click that was readable in the log when it was called. It may take minutes, and may be cancelled.
    ///
    /// # Errors
    /// The subject has too many clicks; or PostgreSQL, the archive or the log cannot be read.
    async fn export(&self, subject: &Subject) -> Result<Export, Unexported>;
}
