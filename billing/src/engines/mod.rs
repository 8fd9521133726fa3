//! What billing asks of its two heavy libraries: DataFusion for SQL over the archive, and Ballista for executors.
//!
//! Each library has a leaf crate, `billing/sql` and `billing/ballista`, so that a program without them builds quickly.
//! A program that links one calls its `link` once, at its start.

mod ad_hoc;
mod day_verdicts;
mod evidence;
mod executors;
mod sql;
mod verdict_index;

pub use ad_hoc::{AnswerForm, QueryOptions, RowProgress, STACK_BYTES};
pub use day_verdicts::DayVerdicts;
pub use evidence::{Evidence, EvidentClick, FurtherEvidence};
pub use executors::{EXECUTOR_ENGINE, ExecutorEngine, ExecutorTls, executor_engine, fleet};
pub use sql::{BilledCount, KeyedClick, Pieces, SQL_ENGINE, ShardQuery, SqlEngine, sql_engine};
pub use verdict_index::{VerdictIndex, VerdictPages};
