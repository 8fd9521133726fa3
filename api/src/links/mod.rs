//! Signed links and trackers: a click that a browser reports by following one, and the place where it goes on.
//!
//! *Reads* `/v1/click`. *Writes* the topic `raw_clicks`, and `billing.followed_link`. *Promises*: a browser is sent
//! only where a signed token allows, and following a link again counts nothing. *On restart* it forgets the links that
//! it could not note while PostgreSQL was unreachable.

pub mod check_link;
pub mod make_tracker;
pub mod tracker_url;

mod broken_page;
pub mod follow_link;
mod followed;
mod next_hop;
mod tracker;
mod writing;
