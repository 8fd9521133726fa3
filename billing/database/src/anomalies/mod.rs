//! What the detection of anomalies reads and writes. Times are Unix seconds, as in the rule.

mod series;

pub mod counts;
pub mod episodes;
pub mod explanation;
pub mod listing;
pub mod outages;
pub mod posts;

pub use series::Series;
