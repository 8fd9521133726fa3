//! Answers questions from the minutes and the sums, whether PostgreSQL or files have them.

pub(crate) mod question;
pub mod report_counts;
pub mod report_parts;
pub mod report_snapshot;

mod advertiser_report;
mod cold_report;
mod report_sql;

pub mod report;

pub mod attribution;
pub(crate) mod bi_views;
pub mod restatement;
pub mod window_row;
