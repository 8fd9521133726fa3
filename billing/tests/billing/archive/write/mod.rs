//! The rules by which the archive is written and repaired.

mod buffer;
mod compaction;
mod cursor;
mod file_life;
mod file_name;
mod gap;
mod share;
mod stalls;
