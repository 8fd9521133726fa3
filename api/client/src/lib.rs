//! Asks a clicktally cluster, before an ad is shown, whether its campaign may still spend.
//!
//! ```no_run
//! # async fn show_an_ad() -> Result<(), Box<dyn std::error::Error>> {
//! use clicktally_client::{BudgetClient, BudgetDecision};
//!
//! let client = BudgetClient::new(["http://ads-1:8080", "http://ads-2:8080"])?;
//! if client.check("spring-sale").await? == BudgetDecision::Serve {
//!     // Show the ad.
//! }
//! # Ok(())
//! # }
//! ```
//!
//! *Promises*: no answer is used after its end. If no node answers in time, the answer is *pause*, except for as long
//! as the campaign's own tolerance covers a part. Questions that come together travel together, and an answer serves
//! all questions until its end, so an ad server may ask before every impression.
//!
//! [`ConversionClient`] sends conversions, and [`ImpressionClient`] adds up impressions and sends them.

mod client;
mod conversions;
mod impressions;
mod nodes;

pub use clicktally_budget::BudgetDecision;
pub use clicktally_proto::identity::id_text::IdTextError;

pub use clicktally_proto::money::{Currency, Money};
pub use client::{BudgetClient, ClientError};
pub use conversions::{Conversion, ConversionClient, RefusedConversion, SendError};
pub use impressions::{Impression, ImpressionClient, ImpressionError};
