//! The one way to run a background job: implement [`Job`], and hand it to [`Jobs`].
//!
//! A job does one run at a time. Its actor adds the interval, the backoff, the halt and the metrics. A run
//! may be dropped at any await when the node stops, so it works in transactions.

mod job_actor;
mod plan;
mod work;

pub use job_actor::Jobs;
pub use plan::Plan;
pub use work::{Job, JobError, Progress};
