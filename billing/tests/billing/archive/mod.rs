//! The archive's store, its files and its tasks.

mod catalogue_journal;
mod copy;
mod manifest;
mod parquet_rows;
mod report_files;
mod sample_file;
mod slow_down;
mod spill;
mod store;
mod sweep;
mod worker;
mod write;
