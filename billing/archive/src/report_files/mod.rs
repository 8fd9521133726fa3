//! The copies of finished report days, the figures by publisher and the batches of impressions, as Parquet.
//! `clicktally_database::reports` decides what they hold, and when.

mod parquet_rows;
mod stored;

pub use parquet_rows::encode as encode_rows;
pub use stored::ReportFiles;
