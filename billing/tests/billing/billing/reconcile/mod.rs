//! Where stream and batch differ, and why.

mod amounts;
mod explain;
mod final_before;
