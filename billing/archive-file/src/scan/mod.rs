//! Counts the clicks of a shard in one pass over the columns of its files.
//!
//! The rules are those of the batch's SQL, written a third time for speed; a test holds the two together:
//!
//! * Records are copies of one click if they have the same click id, source and event id.
//! * The first record of a click in log order is the click, and later ones are duplicates.
//! * A click counts in the cell of its own ad, minute, dimensions, terms and signed price.
//! * Its verdict decides whether it is valid. Without one, the rules at capture do.
//!
//! Both steps are look-ups, and a table for a whole shard is larger than the processor's cache. So click ids are
//! divided into buckets by their hash ([`buckets`]), and cells are found minute by minute. The records stay where they
//! are, in the order of the log, which is nearly that of their minutes.
//!
//! Memory is bounded. A shard with more clicks than fit is counted in parts of its click ids ([`IdentityPart`]), and
//! each part reads the files again.

mod agents;
mod buckets;
mod cells;
mod copies;
mod identity_part;
mod labels;
mod rows;
mod texts;

pub use cells::{CellDetails, CountedCells, ScannedCell};
pub use copies::ScanMemory;
pub use identity_part::IdentityPart;
pub use rows::{Allowed, SetAside, ShardScan};
pub use texts::ArchivedText;
