//! Logs that other programs wrote, as files: how their rows are read, for a playback and for an import.

mod ad_catalogue;
mod log_file;
mod log_options;

pub use ad_catalogue::AdCatalogue;
pub use log_file::LogFile;
pub use log_options::{CampaignIfNone, LogOptions};
