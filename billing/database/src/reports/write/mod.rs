//! Writes the minutes: first as the stream has counted them, and later as the batch has.

pub mod complete_before;
pub mod marks;
pub mod stream_rows;
pub mod window_batch;

pub mod batch_day;
pub mod billed;
pub mod recalculation;
pub mod switch;
