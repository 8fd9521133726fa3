//! Schema `reports`: what the stream said of each window, how far its writer has come, and sums for reports.

mod advertiser_report;
mod advertiser_sums;
pub mod attribution;
pub mod batch_day;
mod bi_views;
pub mod billed;
pub mod cold;
mod cold_report;
pub mod complete_before;
pub mod cube;
pub mod impressions;
pub mod kept;
pub mod publishers;
pub mod quarters;
mod question;
pub mod recalculation;
pub mod report;
pub mod report_counts;
pub mod report_parts;
pub mod report_snapshot;
mod report_sql;
pub mod restatement;
pub mod retention;
pub mod roll_up;
mod spans;
pub mod stream_rows;
pub mod sum_files;
mod sums;
pub mod switch;
pub mod top_ads;
pub mod window_batch;
pub mod window_row;

pub use advertiser_sums::{group_campaigns, sum_advertisers_next};
pub use batch_day::days_to_restate;
pub use bi_views::{BiRows, BiView, bi_views};
pub use billed::{CampaignBill, days_without_amounts};
pub use complete_before::{CompleteBefore, complete_before, note_complete};
pub use kept::{Kept, RetentionDays, kept};
pub use question::{Breakdown, ReportQuestion, ReportSubject};
pub use recalculation::{ChangedAd, Decision, Purpose, Recalculated, Recount, reports_have_clicks};
pub use report::{ReportPage, WrittenMinutes, report_page};
pub use report_counts::{Billed, ReportCounts, ReportKey, Users};
pub use report_snapshot::ReportSnapshot;
pub use restatement::{DayMovement, Restatement, RestatementCause, movements, restatements_of_window};
pub use retention::{delete_expired, expire};
pub use roll_up::{roll_up_day, roll_up_next};
pub use stream_rows::RefusedRow;
pub use window_batch::{
    BatchOutcome, TopicRange, WindowBatch, WriterProgress, skip_expired, write_batch, write_shared, writer_progress,
};
pub use window_row::{WindowRow, windows_of_day};
