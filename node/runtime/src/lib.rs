//! What every background task of a node needs: the job actor, halts, retries, and the threads of actors.

pub mod actor_threads;
pub mod halts;
pub mod job;
pub mod retry;

pub mod cpu_time;
pub mod private;
pub mod stop_signal;
pub mod whole_file;
