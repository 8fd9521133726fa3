//! Capture: takes clicks by HTTP, gives each an identity, and publishes records that many requests share.
//!
//! *Reads* `POST /v1/clicks`. *Writes* the topic `raw_clicks`. *Promises*: a click answered with a `click_id` is
//! durable in the log (acks=all), or with `ack=fast` in the node's spool; a click listed under `errors` was not
//! written. *On restart* nothing is lost, because no click is held in memory alone.

pub mod ack;
pub mod body_items;
pub mod capture_metrics;
mod keyed_request;
pub(crate) mod packing;
pub(crate) mod remarks;
pub(crate) mod shared_addresses;

pub mod post_clicks;

#[cfg(test)]
mod forms_agree_tests;
#[cfg(test)]
pub(crate) mod gate_tests;
