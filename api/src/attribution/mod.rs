//! Attribution: which campaigns and ads earned an advertiser's conversions, and what their clicks cost.
//!
//! *Reads* the results of the nightly attribution and the sums of reports, from PostgreSQL. *Writes* an advertiser's
//! window there. *Promises*: for each model, the rows and `unattributed` sum exactly to `total`.

pub(crate) mod question;

pub mod answer;
mod table;

pub mod get_attribution;
pub mod paths;
pub mod window;
