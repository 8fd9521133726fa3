//! Verdicts give the price of invalid clicks back to budgets, within seconds. Invoices go by the nightly batch.
//!
//! *Reads* the topic `verdicts`, and the raw log from the time of the judged clicks on. *Proposes*
//! [`Command::JudgeClicks`] in each group that this node leads. *Promises*: the price of an invalid click comes back
//! once, whichever nodes lead meanwhile. *On restart* it reads on at the offsets in replicated state.
//!
//! [`Command::JudgeClicks`]: clicktally_proto::command::Command::JudgeClicks

pub mod click_search;
pub mod credit_keeper;
pub mod verdict_batch;
mod verdict_reader;
