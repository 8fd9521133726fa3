//! The figures of budgets that commands of level 9 keep, until a group's first `HandOver`. **Their rule is frozen:** stored
//! logs must replay to the state that they gave in release 0.4.0, which also applies them during an upgrade.
//!
//! `apply/level_9` changes them. Today's rule is in [`crate::accounts`].

mod account;
mod accounts;
mod billed_late;
mod line;

pub(crate) use self::account::{Account, Charged};
pub(crate) use self::accounts::{Accounts, Opening};
pub(crate) use self::billed_late::{AppliedCredit, BilledLate};
pub(crate) use self::line::{ClickPlace, Line, LineTerms};
