//! The jars, ports and log files of the embedded services, and their starts.

mod kafka_jars;
mod log_file;
mod port;
mod services;
