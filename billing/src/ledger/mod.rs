//! The ledger: double entry over every final document.

mod entries;

pub use entries::{
    Account, Entry, entries_of, entries_of_adjustment, entries_of_issue, entries_of_payment, is_balanced,
};
