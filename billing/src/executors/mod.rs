//! The tasks of the nightly run on other machines, by `datafusion-distributed`.
//!
//! The coordinator hands each executor some tasks at a time, as a query with one leaf. Records do not travel with it:
//! tasks exchange them through the archive's store.
//!
//! Reads and writes what the tasks do. Promises: the objects of the same tasks on one machine. On restart: an executor
//! remembers nothing, and its unfinished tasks go to the others.

mod fleet;
mod leaf;
mod links;
mod service;
mod stages;

pub use fleet::Fleet;
pub use links::ExecutorTls;
pub use service::executor_service;
pub use stages::stages;
