//! Logs that other programs wrote, as files: how their rows are read, for a playback and for an import. Tables
//! and lists are opened in the same way.

mod ad_catalogue;
pub mod catalog_file;
mod encoding_option;
mod event_kinds;
mod given;
mod input;
mod list_file;
mod log_file;
mod log_options;
mod order_lines;
#[cfg(test)]
mod resaved_tests;
mod sent_click;
pub mod subjects_file;
mod table_file;
mod time_options;

pub use ad_catalogue::AdCatalogue;
pub use encoding_option::EncodingOption;
pub use given::Given;
pub use input::{Compression, Input, Rereadable};
pub use list_file::{Comments, ListFile, ListRow};
pub use log_file::LogFile;
pub use log_options::{CampaignIfNone, LogOptions};
pub(crate) use sent_click::CLICK_BYTES_MAX;
pub use sent_click::click_json;
pub use table_file::{LineFile, TableFile, TableRules};
pub use time_options::TimeOptions;
