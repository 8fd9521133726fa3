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
//! [`Client`] never makes an ad's request wait. The packages for Python and Node.js have the same parts.

mod budgets;
mod client;
mod items;
mod nodes;
mod report;
mod sender;

pub use clicktally_proto::money::{Currency, Money};
pub use client::{Client, ClientError, Options};
pub use items::{Conversion, Impression};
pub use report::{Report, ReportKind, Subject};
pub use serde_json::json;
