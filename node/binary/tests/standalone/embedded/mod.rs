//! The ports and log files of the embedded services.

mod log_file;
mod port;
