//! What was found invalid, and why: click by click for advertisers, and as rates for operators.
//!
//! *Reads* the archive, the log and `reports.fraud_rate`. *Writes* nothing. *Promises*: an advertiser gets only its own
//! campaigns, and only fixed words as reasons.

pub mod invalid_clicks;
pub mod rates;
