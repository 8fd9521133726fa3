//! The feed for demand-side platforms (DSPs): recent clicks of campaigns and ads, and whether they may be served.
//!
//! *Reads* this node's replicas, through [`crate::state::recent_counts`] and the budget lane. *Promises*: the counts are those
//! of reports, a DSP sees only the advertisers of its key, and no answer names an amount of money.

pub mod post_signals;
pub mod question;
mod spans;
