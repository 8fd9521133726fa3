//! Counts of clicks. The batch answers where a run is complete, then the replicated state, then the rows that the
//! stream wrote to PostgreSQL. A filter by address or user agent is answered from the archive instead.
//!
//! *Reads* the local replicas, `reports.ad_minute`, `billing.batch_ad_minute`, the archive. *Writes* nothing.
//! *Promises*: no answer mixes two views of one (campaign, minute), and each states how fresh it is. A query waits for
//! a window that has left the replicas and is not in PostgreSQL yet. If the wait ends without the window, the query is
//! refused.

pub mod filter;
pub mod minute_range;

pub mod ad_count;
pub mod finality;
pub mod group_view;
pub mod history;
pub mod minute_source;
pub mod written_minutes;

pub mod chosen_clicks;

pub mod aggregated_count;
pub mod ranking;
pub mod top_k;

pub mod short_forms;
