//! Judges clicks within seconds, beside the counting and without ever holding it back.
//!
//! *Reads* all partitions of the raw log, on one node with the role `score`; the others stand by. *Writes* the topic
//! `verdicts`, the rates of fraud, and how far each slice is judged. *Promises*: verdicts depend on the log and the
//! judges, not on the node, its threads or how fast it reads. So two scorers only repeat each other, and none needs
//! fencing. *On restart*: the next scorer reads the last minutes again, and may repeat their verdicts.

mod lane;
mod ordered_log;
mod sweep;

pub mod metrics;
pub mod scorer_job;
