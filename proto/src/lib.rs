//! What every part of clicktally agrees on: identities, the partitioner, the click schema, the merge law, replicated
//! commands, money and time.
//!
//! This crate does no I/O and has no runtime: it has rules, data types, and the seams Clock and Log. The modules are in
//! data-path order.

pub mod clock;
pub mod event_time;
pub mod horizon;

pub mod charge;
pub mod click;
pub mod identity;
pub mod judged_clicks;
pub mod region;
pub mod verdict;

pub mod anomaly;
pub mod checkpoint;
pub mod counts;

pub mod account;
pub mod ad_history;
pub mod assignment;
pub mod command;
pub mod delivery;
pub mod impression_token;
pub mod lease;
pub mod limits;
pub mod signed_price;

pub mod codec;
pub mod money;
pub mod number_set;
pub mod radix_sort;
pub mod text;
pub mod varint;

pub mod click_log;
pub mod log_time;
pub mod next_move;

pub mod fault;

#[cfg(test)]
mod tests;

pub use clicktally_boxed::boxed;
