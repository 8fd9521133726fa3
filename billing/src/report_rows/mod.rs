//! The rows of reports within tasks: from files to records, and back. Reconciliation and recalculation share it.

mod record;

mod read;
mod task_files;

use clicktally_archive::work::Stage;

pub(crate) use read::{Reading, ShownRows, late_clicks, take_late_click, unreadable_files};
pub(crate) use record::{RowRecord, Tag, Texts};
pub(crate) use task_files::TaskFiles;

pub(crate) const STAGES: [Stage; 2] = [Stage::of::<read::CheckRows>(), Stage::of::<read::ReadRows>()];
