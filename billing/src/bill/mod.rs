//! Which clicks of a day are billed, at which terms, and within which budget. Pure.

mod budget_left;
mod budget_line;
mod rules;

pub use clicktally_database::billing::{
    BilledByCampaign, BilledElsewhere, DayAccount, TermsInterval, TermsTimeline, Usage,
};
pub use clicktally_database::catalog::Terms;
pub(crate) use rules::OpenBill;
pub use rules::{Bill, BilledUsage, UnbilledCause, bill, bill_by};

/// The edition of `docs/guides/billing.md`. Raise it when the same clicks and terms would be billed differently.
pub(crate) const METHODOLOGY: &str = "7";
