//! The rows of reports.

mod cold_files;
mod cube;
mod impressions;
mod publisher_ranking;
mod report_counts;
mod report_parts;
mod stream_rows;
