//! Marks the last invoice number of each series in the archive: after each transaction, an empty file is named after
//! its last number. PostgreSQL may fail over to a replica that lacks the newest invoices, and cannot detect that loss
//! itself.
//!
//! A second file announces the number before the commit. Only a restore trusts an announcement, because the commit may
//! have failed.

use std::collections::BTreeSet;

use clicktally_archive::ArchiveStore;
use clicktally_database::Database;
use clicktally_database::restoration::last_invoice_number;

use crate::error::BillingError;

const FOLDER: &str = "invoice-numbers";
const ANNOUNCED: &str = ".announced";

/// Treats every announced number as issued. Call it when PostgreSQL is restored from a backup, which cannot show
/// whether those commits succeeded.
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
    /// Reads the series' highest mark. Call it before reading the last number from PostgreSQL, or a concurrent issuer
    /// could make invoices look lost.
    pub(super) async fn read(store: &'a ArchiveStore, series: &'a str) -> Result<NumberMarks<'a>, BillingError> {
        let names = store.files(&folder_of(series)).await?;
        let highest = names.iter().filter_map(|name| name.rsplit('/').next()?.parse().ok()).max().unwrap_or(0);
        Ok(NumberMarks { store, series, highest })
    }

    /// Fails if the archive marks a higher number than `committed`, which is the last number in PostgreSQL, or 0.
    pub(super) fn require_none_lost(&self, committed: u64) -> Result<(), BillingError> {
        if committed < self.highest {
            return Err(BillingError::InvoicesLost { series: self.series.to_owned(), committed, issued: self.highest });
        }
        Ok(())
    }

    /// Announces the number `last`. Call it before committing the invoices up to that number.
    pub(super) async fn announce(&self, last: u64) -> Result<(), BillingError> {
        Ok(self.store.mark_with_copy(&format!("{}/{last}{ANNOUNCED}", folder_of(self.series))).await?)
    }

    /// Marks the last number that PostgreSQL has. Fails if the archive already marks a higher number.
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
