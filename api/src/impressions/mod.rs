//! Impressions: batches of counts, imports of an ad server's export, and the pixel.
//!
//! *Writes* the archive and PostgreSQL, and neither Kafka nor Raft. *Promises*: an acknowledged batch is durable, and
//! counts once on whichever nodes it is repeated. Nothing about a person is stored.

pub mod items;

pub mod pixel;
pub mod post_impressions;
pub mod put_import;
