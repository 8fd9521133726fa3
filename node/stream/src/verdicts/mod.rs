//! Verdicts give the price of invalid clicks back to budgets, and mark the clicks for reports, within seconds.
//! Invoices go by the nightly batch.
//!
//! *Reads* the topic `verdicts`. A scorer's verdict notes what its click is charged; the clicks of other verdicts are
//! read in the raw log, by position or by time. *Proposes* [`Command::JudgeCells`] in each group that this node leads.
//! *Promises*: the price of an invalid click comes back
//! once, whichever nodes lead meanwhile, and also if the verdict comes first. *On restart* it reads on at the offsets in
//! replicated state, and reads the recent verdicts again for those that wait for their clicks.
//!
//! [`Command::JudgeCells`]: clicktally_proto::command::Command::JudgeCells

mod click_reader;
pub mod click_search;
pub mod credit_keeper;
mod early_verdicts;
pub mod verdict_batch;
mod verdict_reader;
