//! Computes a day's bill, and the documents that are still to be written for it. Pure: the usage and the amounts of
//! existing documents go in.

use clicktally_database::billing::{BilledByCampaign, LocalDayAmount, SettledLine, Usage};
use clicktally_database::{DatabaseError, Day};
use clicktally_proto::fault::is_broken;

use super::bill_hash::bill_hash;
use crate::bill::{Bill, BilledUsage, TermsTimeline, bill};
use crate::error::BillingError;
use crate::invoice::{Document, InvoiceBuilder};

/// The inputs for billing one day.
#[derive(Debug, Clone)]
pub struct UnbilledDay<'a> {
    pub day: Day,
    /// 1 for a day without finalised documents; it grows by one with each finalisation.
    pub revision: i32,
    pub manifest_sha256: &'a str,
    pub usages: Vec<Usage>,
    /// What the documents of all other days bill, including drafts.
    pub billed_elsewhere: BilledByCampaign,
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
    /// Draft documents for the difference between the bill and the day's final documents.
    pub documents: Vec<Document>,
    pub sha256: String,
    /// Whether the day is final with the same bill from the same files. If so, no new run is recorded.
    pub is_unchanged: bool,
}

impl UnbilledDay<'_> {
    /// # Errors
    /// `TermsRewritten`; `Overflow`; `Damaged` if the final documents do not match the bill that they were made from.
    pub fn bill(&self, terms: &TermsTimeline) -> Result<DayBill, BillingError> {
        let Bill { billed, local_days } = bill(&self.usages, terms, &self.billed_elsewhere)?;
        let counted = |usages: &mut dyn Iterator<Item = &Usage>| usages.map(|usage| usage.clicks).sum::<u64>();
        let of_bill = counted(&mut billed.iter().map(|billed| &billed.usage));
        assert_eq!(of_bill, counted(&mut self.usages.iter()), "every click is billed or has a cause");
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
        Ok(DayBill { billed, local_days, documents, sha256, is_unchanged })
    }
}
