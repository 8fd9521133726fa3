//! The archive remembers how far each series of invoices has come: an empty file is named after the last number of each
//! transaction. PostgreSQL may fail over to a copy that lacks its newest invoices, and would not know that itself.

use clicktally_archive::ArchiveStore;
use clicktally_database::Database;
use clicktally_database::restoration::last_invoice_number;

use crate::error::BillingError;

/// # Errors
/// `InvoicesLost` if the series has come further than PostgreSQL knows; `Store`; `Database`.
#[clicktally_proto::boxed]
pub async fn require_no_lost_invoices(
    database: &Database,
    store: &ArchiveStore,
    series: &str,
) -> Result<(), BillingError> {
    NumberMarks::read(store, series).await?.require_none_lost(last_invoice_number(database, series).await?)
}

pub(super) struct NumberMarks<'a> {
    store: &'a ArchiveStore,
    series: &'a str,
    highest: u64,
}

impl<'a> NumberMarks<'a> {
    /// Read them before the last number of PostgreSQL, because another issuer may add to both.
    pub(super) async fn read(store: &'a ArchiveStore, series: &'a str) -> Result<NumberMarks<'a>, BillingError> {
        let names = store.files(&folder_of(series)).await?;
        let highest = names.iter().filter_map(|name| name.rsplit('/').next()?.parse().ok()).max().unwrap_or(0);
        Ok(NumberMarks { store, series, highest })
    }

    /// `committed`: the last number that PostgreSQL has, or 0.
    pub(super) fn require_none_lost(&self, committed: u64) -> Result<(), BillingError> {
        if committed < self.highest {
            return Err(BillingError::InvoicesLost { series: self.series.to_owned(), committed, issued: self.highest });
        }
        Ok(())
    }

    /// Marks the last number that PostgreSQL has, unless a higher one was issued.
    pub(super) async fn follow(&mut self, committed: u64) -> Result<(), BillingError> {
        self.require_none_lost(committed)?;
        if committed > self.highest {
            self.store.put(&format!("{}/{committed}", folder_of(self.series)), Vec::new()).await?;
            self.highest = committed;
        }
        Ok(())
    }
}

fn folder_of(series: &str) -> String {
    format!("invoice-numbers/{series}")
}
