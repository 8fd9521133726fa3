//! Connects an ad server to a clicktally cluster. `docs/guides/clients.md` is its manual.
//!
//! ```no_run
//! # async fn show_an_ad() -> Result<(), Box<dyn std::error::Error>> {
//! use clicktally_client::{Client, Impression, json};
//!
//! let client = Client::new([std::env::var("CLICKTALLY_URL")?], std::env::var("CLICKTALLY_TOKEN").ok().as_deref())?;
//! client.prepare(["spring"]).await;
//! if client.may_serve("spring") {
//!     client.impressions(Impression { ad_id: "ad_1", campaign_id: Some("spring"), publisher: None }, 1);
//!     client.click(&json!({ "ad_id": "ad_1", "campaign_id": "spring", "country": "US" }));
//! }
//! client.close().await;
//! # Ok(())
//! # }
//! ```
//!
//! *Promises*: no answer about a budget is used after its end. Without a fresh answer nothing is served, except for as
//! long as the campaign's own tolerance covers a part. A retry counts once, and each item that is not counted is reported.
//!
//! [`Client`] does all of that in the background. [`BudgetClient`], [`ImpressionClient`] and [`ConversionClient`] each do
//! one part, for a caller that wants to await its outcome.

mod background;
mod client;
mod conversions;
mod impressions;
mod nodes;

pub use background::{Client, Options, Report, ReportKind, Subject};
pub use clicktally_budget::BudgetDecision;
pub use clicktally_proto::identity::id_text::IdTextError;

pub use clicktally_proto::money::{Currency, Money};
pub use client::{BudgetClient, ClientError};
pub use conversions::{Conversion, ConversionClient, RefusedConversion, SendError};
pub use impressions::{Impression, ImpressionClient, ImpressionError};
pub use serde_json::json;
