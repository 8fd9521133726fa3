//! Applies commands by the frozen rule of [`crate::level_9`]. Only [`succession`] is free to change.

mod charge;
mod set_billed;
mod succession;
