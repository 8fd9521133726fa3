//! Many small days in a few minutes, on a real PostgreSQL and a folder, with a clock that is told the time.
//!
//! The harness takes the place of Kafka and the stream: it writes each day's archive files and window rows itself. All
//! that follows is the product's code, called as its jobs call it.

mod traffic;

mod installation;

mod figures;

pub use figures::{YearOptions, measure};
pub use installation::{AllWritten, Installation};
pub use traffic::{CAMPAIGNS, first_ad_of, user_of};
