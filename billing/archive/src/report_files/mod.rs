//! The copies of finished report days, as Parquet below `reports/`. `clicktally_database::reports::cold` decides what
//! they hold, and when.

mod parquet_rows;
mod stored;

pub use parquet_rows::encode as encode_rows;
pub use stored::ReportFiles;
