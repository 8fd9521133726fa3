//! What every background task of a node needs.

mod actor_threads;
mod cpu_time;
mod halt_reports;
mod halts;
mod job;
mod retry;
