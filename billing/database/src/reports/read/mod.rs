//! Answers questions from the minutes and the sums, whether PostgreSQL or files have them.

pub mod report_snapshot;

mod advertiser_report;
mod cold_report;

pub mod report;

pub mod attribution;
pub(crate) mod bi_views;
pub mod restatement;
pub mod window_row;
