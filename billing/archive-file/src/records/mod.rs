//! Keyed records: the intermediate data between the stages of the nightly run. Any build may change their encoding.
//!
//! A task writes its records sorted by key, in pieces. The next stage has one task for each range of keys, which reads
//! the pieces of that range from all earlier tasks.

mod fields;
mod keys;
mod sort;

mod buffer;
mod ranges;

pub use buffer::{Borders, Cursor, Extent, Label, Outputs, Records, each_in_piece};
pub use fields::{Put, Take};
pub use keys::{
    campaign_keys, campaign_keys_around, checksum, click_id_of, click_key, minute_of, spread_key, whole_campaigns,
    window_key,
};
pub use ranges::range_starts;
