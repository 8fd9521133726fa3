//! Logs that other programs wrote, as files: how their rows are read, for a playback and for an import.

mod log_file;
mod log_options;

pub use log_file::LogFile;
pub use log_options::{CampaignIfNone, LogOptions};
