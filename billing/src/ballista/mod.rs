//! Runs the tasks of the nightly run on other machines, with Apache DataFusion Ballista.
//!
//! Ballista's scheduler is embedded in the coordinator, and places, tracks and retries the tasks. Each stage is one of its
//! jobs, with a partition for each task. Records do not travel with it: tasks exchange them through the archive's store.
//!
//! Ballista's executors poll their scheduler. But any node may coordinate, and only executors have a listed address. So
//! the coordinator opens each connection, and the executor then polls through it.
//!
//! *Reads* and *writes* what the tasks do. *Promises*: the objects of the same tasks on one machine. A sick executor
//! costs only its own tasks. *On restart*: an executor remembers nothing, and its tasks go to the others.

mod plan;
mod stages;

mod executor;

mod connection;
mod fleet;
mod roster;
mod scheduler;

pub use connection::ExecutorTls;
pub use executor::executor_service;
pub use fleet::Fleet;
pub use stages::stages;
