//! Signed links: a click that a browser reports by following it, and the place where it goes on.
//!
//! *Reads* `GET /v1/click`. *Writes* the topic `raw_clicks`, and `billing.followed_link`. *Promises*: a browser is sent
//! only where a signed token says, and following a link again counts nothing. *On restart* it forgets the links that
//! it could not note while PostgreSQL was unreachable.

pub mod follow_link;
mod followed;
