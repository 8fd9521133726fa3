//! The batch's SQL on other machines, by `datafusion-distributed`.
//!
//! The program that asks is the scheduler: it plans a query, and hands the parts of the plan to executors. They read
//! the archive, exchange rows by their hash, and send the result back.
//!
//! Reads: the archive. Writes: nothing but temporary files. Promises: the rows of the same SQL on one machine. On
//! restart: an executor remembers nothing, and the query that it was part of fails.

mod links;
mod scheduler;
mod service;

pub use links::ExecutorTls;
pub use scheduler::Executors;
pub use service::executor_service;
