//! Invalid traffic: verdicts on accepted clicks, the list of invalid clicks for advertisers, and rates for operators.
//!
//! *Reads* the archive, Kafka and `reports.fraud_rate`. *Writes* the topic `verdicts`. *Promises*: an accepted verdict
//! is durable in Kafka (acks=all), and the next run of its day bills by it. An advertiser gets only its own campaigns,
//! and only fixed words as reasons.

pub mod post_verdicts;

pub mod invalid_clicks;
pub mod rates;
