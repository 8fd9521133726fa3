//! The documents that are still to be written for a day. Pure: its bill and the amounts of existing documents go in.

use clicktally_database::billing::{Cut, DayAccount, LocalDayAmount, SettledLine};
use clicktally_database::{DatabaseError, Day};
use clicktally_proto::fault::is_broken;

use super::bill_hash::bill_hash;
use crate::bill::{Bill, BilledUsage, TermsTimeline};
use crate::error::BillingError;
use crate::invoice::{Document, InvoiceBuilder};

/// What the books have of a day before its run.
#[derive(Debug, Clone)]
pub struct UnbilledDay<'a> {
    pub day: Day,
    /// 1 for a day without finalised documents; it grows by one with each finalisation.
    pub revision: i32,
    pub manifest_sha256: &'a str,
    /// What final documents of this day bill.
    pub settled: Vec<SettledLine>,
    /// The bill of the newest final run, as a hash.
    pub settled_bill: Option<&'a str>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DayBill {
    pub billed: Vec<BilledUsage>,
    pub local_days: Vec<LocalDayAmount>,
    pub accounts: Vec<DayAccount>,
    pub cuts: Vec<Cut>,
    /// Draft documents for the difference between the bill and the day's final documents.
    pub documents: Vec<Document>,
    pub sha256: String,
    /// Whether the day is final with the same bill from the same files. If so, no new run is recorded.
    pub is_unchanged: bool,
}

impl UnbilledDay<'_> {
    /// # Errors
    /// `TermsRewritten`; `Overflow`; `Damaged` if the final documents do not match the bill that they were made from.
    pub fn settle(&self, bill: Bill, terms: &TermsTimeline) -> Result<DayBill, BillingError> {
        let Bill { billed, local_days, accounts, cuts } = bill;
        let documents =
            InvoiceBuilder::new(self.day, self.revision, terms).billed(&billed).settled(&self.settled).build()?;
        let sha256 = bill_hash(self.manifest_sha256, &billed, terms);
        let is_unchanged = self.settled_bill == Some(sha256.as_str()) && !is_broken("rerun-repeats");
        if let Some(document) = documents.first().filter(|_| is_unchanged) {
            let detail = format!(
                "final documents that differ from the bill they were made of: they need {}",
                document.invoice_id
            );
            return Err(DatabaseError::Damaged { table: "billing.invoice_line", detail }.into());
        }
        Ok(DayBill { billed, local_days, accounts, cuts, documents, sha256, is_unchanged })
    }
}
