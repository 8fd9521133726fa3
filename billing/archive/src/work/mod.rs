//! The engine of the nightly run: stages of tasks, which hand records on through the archive's store.
//!
//! *Reads* files of the archive, and objects of earlier tasks. *Writes* objects under `work/`. *Promises*: a task is
//! named by a hash of the build, its settings and the content of its inputs. It is finished once its receipt exists, and
//! is not run again. So a failure costs one task, and new input costs the tasks whose records it changes. *On restart*:
//! repeat the work.
//!
//! Tasks of several stages may read the same input. One of them can then finish the others as *by-products*, under
//! their own names, so the input is decoded and sorted once. A stage whose inputs have changed since does not find those
//! names, and runs by itself.
//!
//! In data-path order.

mod job;
mod objects;
mod progress;
mod task;
mod thread_time;

mod context;
mod options;
mod worker;

mod session;
mod shuffle;

mod losses;
mod sweep;

pub use context::Context;
pub use job::{Dataset, Job, Piece, TaskHash, TaskName};
pub use losses::Losses;
pub use objects::{KEPT_BYTES_PER_CLICK, WORK_BYTES_PER_CLICK, WORK_FOLDER, disk_bytes};
pub use options::{Executors, ReadOptions, Verified};
pub use progress::{Progress, Step};
pub use session::{Wanted, Work};
pub(crate) use shuffle::{Divide, FoldTask};
pub use shuffle::{Fold, Part};
pub use sweep::{Listing, forget_rewritten, forget_until, tasks_to_keep};
pub use task::{Finished, Planned, Stage, Task, edition, pieces_of};
pub use worker::{ListSource, Worker, watched};
