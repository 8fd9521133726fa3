//! Schema `billing`: which raw bytes a bill is computed from, the batch's results, documents, ledger and
//! reconciliation.
//!
//! In data-path order.

pub mod archive_identity;
pub mod archived_stream;
pub mod archivers;
pub mod followed_links;
pub mod imports;
pub mod known_files;
pub mod log_gap;
pub mod log_generation;
pub mod manifest;
pub mod nightly_verdicts;
pub mod regions;

pub mod compaction;
pub mod conversion_files;
pub mod expired_files;
pub mod rewrites;

mod day_rows;

pub mod account_statement;
mod activity;
pub mod adjustments;
pub mod click_facts;
pub mod closing;
mod cuts;
mod day_budgets;
pub mod day_results;
pub mod deferral;
pub mod deposits;
pub mod documents;
pub mod evidence;
pub mod finalisation;
pub mod issued;
pub mod issuing;
pub mod kept_proofs;
pub mod local_days;
pub mod nights;
pub mod past_usage;
mod payment_row;
pub mod payments;
pub mod proofs;
mod terms_timeline;
pub mod unknown_campaigns;
mod usage;

pub mod day_accounts;
pub mod imported_lines;
pub mod stored_bills;

pub mod amounts;
pub mod reconciled_amounts;
pub mod reconciled_days;
pub mod reconciliation;
pub mod statement;

pub mod attribution;

pub use adjustments::{Adjustment, AdjustmentFilter, AdjustmentState, adjustments_of};
pub use amounts::{Amounts, CampaignAmounts, CurrencyAmounts};
pub use archived_stream::ArchivedStream;
pub use click_facts::{ClickFacts, click_facts, number_of_document};
pub use closing::Decision;
pub use conversion_files::{conversion_days, conversion_files};
pub use cuts::{Cut, cuts_of_run};
pub use day_budgets::DayBudgets;
pub use day_results::{CampaignDay, DayReplacement, NewRun, SettledLine};
pub use deposits::{Deposit, Prepayment, deposit_of, no_longer_prepaid};
pub use documents::{NewDocument, NewLine};
pub use evidence::{BooksEvidence, DayEvidence, LogPartition};
pub use finalisation::{DraftDocument, Finalisation, NewEntry, NewestRun, OverriddenChecks, ReconciledRun};
pub use issued::{ClosedState, InvoiceState, IssuedInvoice, issued_invoice, issued_invoices};
pub use issuing::{CampaignActivity, Debtor, Issuing, NewInvoice, OpenLine};
pub use local_days::{LocalDayAmount, LocalDaySpan};
pub use log_gap::{LogGap, add_gaps, log_gaps};
pub use log_generation::{CountedTopic, IMPORTS, LogGenerations, NIGHTLY_VERDICTS, log_generations, take_generation};
pub use manifest::{
    ManifestFile, NewFile, all_files, archived_days, archived_offsets, files_arrived, files_between, files_for_day,
    files_of_newest_run, files_of_range, files_of_run, last_archived_file, old_offsets_behind_future,
};
pub use nights::{
    DueDay, Night, NightState, NightlyDay, SickExecutor, StageReport, begin_night, days_to_bill, due_before_issue,
    end_night, newest_billed_night, newest_done_night, newest_final_revision, newest_nights, note_stages, open_attempt,
    peek_days_to_bill, schedule_start, sick_executors,
};
pub use past_usage::{PastUsage, past_usage};
pub use payment_row::{Payment, payments_in_force};
pub use payments::payments_of;
pub use proofs::{
    BilledLine, FinalLine, IssuedLine, Leaf, ProofTree, final_lines, issued_lines, newest_lines, unproven_runs,
};
pub use reconciled_amounts::{
    BatchAmounts, ClicksAtPrice, PricedClicks, RunResults, amounts_by_currency, backdatings, newest_results,
};
pub use reconciled_days::{
    ReconciledDay, days_to_alert, differing_clicks, newest_reconciled_days, note_alerted, reconciled_before_loss,
};
pub use reconciliation::{
    CauseTotals, DayTotals, DayVerdict, DifferingWindow, NewDifference, Reconciliation, WindowSums,
    differences_by_cause, final_windows,
};
pub use regions::{DeliveringRegion, RegionTimes, delivering_regions, note_regions};
pub use statement::{CampaignRow, DifferenceRow, DocumentRow, LineRow, RunRow, Statement, statement};
pub use terms_timeline::{TermsInterval, TermsTimeline};
pub use usage::{BilledByCampaign, BilledElsewhere, ClickOrder, DayAccount, LineKey, Usage};
