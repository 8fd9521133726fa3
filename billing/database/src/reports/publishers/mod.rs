//! Clicks, billed amounts and impressions by publisher, for each billed day
//! (docs/decisions/097-impressions-and-publishers.md).
//!
//! Tasks write the rows as files, and PostgreSQL only lists those. A day's files of clicks are replaced after each
//! final run. Its files of impressions accumulate, because each batch is filed once.

mod ranking;

mod filing;
mod report;

pub use filing::{
    DueDay, PublisherBill, Recount, days_to_file, due_of, file_clicks, file_impressions, publisher_bills,
};
pub use ranking::{ALL_CAMPAIGNS, Figures, OTHER, Ranking};
pub use report::{PublisherReport, publisher_report};
