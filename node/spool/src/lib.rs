//! Clicks that are acknowledged and wait on this node's disk for the log.
//!
//! *Writes* files, and from them the topic `raw_clicks`. *Promises*: a record is synced before it is acknowledged, and
//! its file is deleted only after the log has it. Files go to the log oldest first. *On restart* the oldest file may
//! be written again; its clicks have their identities, so none counts twice.

mod drain;
mod frames;
mod group_commit;
mod reading;
mod segments;

pub use drain::drain;
pub use group_commit::Spool;
pub use reading::records_of;
