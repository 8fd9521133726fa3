//! Reports: what the clicks of a campaign, an ad or an advertiser sum up to, over time and by dimension.
//!
//! *Reads* the sums of days and hours, `reports.ad_minute`, and the local replicas for the minutes that they hold.
//! *Writes* nothing. *Promises*: a row counts each of its minutes once; an answer is made of one state of PostgreSQL;
//! and it says how final it is. What does not fit into an answer follows behind `next_cursor`.

pub mod breakdown;
pub mod cursor;
pub mod periods;
pub mod question;
pub mod sort;

mod impressions;
mod matched_clicks;

pub mod answer;
pub mod table_forms;

pub mod get_report;
pub mod publishers;
pub mod restatements;
