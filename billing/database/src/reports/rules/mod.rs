//! What a report asks and counts, and which rows answer for which time. Pure.

pub(crate) mod question;
pub mod report_counts;
pub mod report_parts;
pub(crate) mod report_sql;
