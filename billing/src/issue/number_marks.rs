//! The archive remembers how far each series of invoices has come: an empty file is named after the last number of each
//! transaction. PostgreSQL may fail over to a copy that lacks its newest invoices, and would not know that itself.
//!
//! A second file announces that number before the commit. Only a restore believes it, because the commit may have failed.

use std::collections::BTreeSet;

use clicktally_archive::ArchiveStore;
use clicktally_database::Database;
use clicktally_database::restoration::last_invoice_number;

use crate::error::BillingError;

const FOLDER: &str = "invoice-numbers";
const ANNOUNCED: &str = ".announced";

/// Counts every announced number as issued. Call it when PostgreSQL is loaded from a backup, and so cannot tell.
///
/// # Errors
/// `Store`.
#[clicktally_proto::boxed]
pub async fn keep_announced_numbers(store: &ArchiveStore) -> Result<(), BillingError> {
    let names = BTreeSet::from_iter(store.files(FOLDER).await?);
    for mark in names.iter().filter_map(|name| name.strip_suffix(ANNOUNCED)).filter(|mark| !names.contains(*mark)) {
        store.put(mark, Vec::new()).await?;
    }
    Ok(())
}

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

    /// Call it before the invoices up to this number are committed.
    pub(super) async fn announce(&self, last: u64) -> Result<(), BillingError> {
        Ok(self.store.mark_with_copy(&format!("{}/{last}{ANNOUNCED}", folder_of(self.series))).await?)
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
    format!("{FOLDER}/{series}")
}
