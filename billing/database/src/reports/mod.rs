//! Schema `reports`: what was counted of each minute, and its sums. The life of a row:
//!
//! ```text
//! window ──write──▶ minute ──roll_up──▶ sums ──tiering──▶ files ──retention──▶ expired
//!                     └─────────────────┴──────read───────┘
//! ```
//!
//! A [`ReportStore`] reaches both PostgreSQL and the files. A function that takes a plain `Database` touches no file.

pub mod kept;
pub mod rules;
mod spans;

pub mod write;

pub mod roll_up;
pub mod sums;

pub mod files;
pub mod tiering;

pub mod retention;

pub mod read;

pub mod impressions;
pub mod publishers;

pub use crate::report_store::{Placement, ReportStore};
pub use kept::{Kept, RetentionDays, kept};
pub use read::bi_views::{BiRows, BiView, bi_views};
pub use read::report::{ReportPage, WrittenMinutes, report_page};
pub use read::report_snapshot::ReportSnapshot;
pub use read::restatement::{DayMovement, Restatement, RestatementCause, movements, restatements_of_window};
pub use read::window_row::{WindowRow, windows_of_day};
pub use retention::{delete_expired, expire};
pub use roll_up::{roll_up_day, roll_up_next};
pub use rules::question::{Breakdown, ReportQuestion, ReportSubject};
pub use rules::report_counts::{Billed, Marked, ReportCounts, ReportKey, Users};
pub use sums::advertiser_sums::{group_campaigns, sum_advertisers_next};
pub use write::batch_day::days_to_restate;
pub use write::billed::{CampaignBill, days_without_amounts};
pub use write::complete_before::{CompleteBefore, complete_before, note_complete};
pub use write::marks::{marks_time, marks_written, write_marks};
pub use write::recalculation::{ChangedAd, Decision, Purpose, Recalculated, Recount, reports_have_clicks};
pub use write::stream_rows::RefusedRow;
pub use write::window_batch::{
    BatchOutcome, TopicRange, WindowBatch, WriterProgress, skip_expired, write_batch, write_shared, writer_progress,
};
