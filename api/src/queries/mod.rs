//! Counts of clicks, and the one planner that reports use as well. The replicas answer for the youngest minutes, and the
//! schema `reports` for all before. A filter by address or user agent is answered from the archive instead.
//!
//! *Reads* the local replicas, the schema `reports`, the archive. *Writes* nothing.
//! *Promises*: no answer mixes two views of one (campaign, minute), and each states how fresh it is. A query waits for
//! a window that has left the replicas and is not in PostgreSQL yet. If the wait ends without the window, the query is
//! refused.

pub mod filter;
pub mod history_error;
pub mod minute_range;

pub mod finality;
pub mod group_view;
pub mod plan;
pub mod written_minutes;

pub mod chosen_clicks;
pub mod planned_rows;

pub mod aggregated_count;
pub mod ranking;
pub mod top_k;

pub mod short_forms;
