//! Where the stream's and the batch's view of a day differ, and why.
//!
//! Reads: the stream's rows and late clicks, as files, the batch's results, the terms and the files of its run.
//! Writes: `billing.reconciliation` and `billing.reconciled_amount`, the day's rows replaced.
//! Promises: every click and every amount that differs has a cause, or is *unexplained* and pages. On restart: run it
//! again.

mod amounts;
mod compare;
mod day_evidence;
mod differing_clicks;
mod evidence;
mod explain;
mod figures;
mod final_before;
mod judgement;
mod run;
mod summary;
mod windows;

use clicktally_archive::work::Stage;

pub use compare::{ComparedCampaign, OneSided, Repriced};
pub(crate) use day_evidence::gaps_in;
pub use differing_clicks::{DifferingClick, LoggedClick, conflicting_copies, differing_clicks};
pub use explain::{Cause, ComparedWindow, explain};
pub use figures::{DAYS_SHOWN, ReconciliationFigures};
pub use final_before::FinalBefore;
pub use judgement::{ComparedDay, Judgement};
pub use run::reconcile;
pub(crate) use run::{count_with_evidence, reconcile_in};
pub use summary::ReconciliationSummary;

pub(crate) const STAGES: [Stage; 2] = [Stage::of::<evidence::EvidenceTask>(), Stage::of::<windows::Compare>()];
