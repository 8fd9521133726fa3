//! `clicktally up --sample`: fictional advertisers with their history, invoices and some live traffic.
//!
//! *Reads* `cast.toml`. *Writes* only through HTTP and the subcommands of this program, as an operator would.
//! *Promises*: the same date gives the same history, and the sample never shares a folder with other data.
//! *On restart* it skips the steps that `sample.toml` lists as done.

pub mod cast;
pub mod clicks;
mod conversions;
mod folder;
mod impressions;
mod load;
mod program;
mod traffic;

pub use folder::Sample;
pub use load::load;
pub use traffic::send_traffic;
