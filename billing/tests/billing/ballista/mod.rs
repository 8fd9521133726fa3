//! Which executors get tasks, and how their failures arrive.

mod roster;
mod task_failure;
