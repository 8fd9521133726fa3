//! The rule of budgets that commands of level 9 follow, until a group's first `HandOver`. **It is frozen:** stored logs
//! must replay to the state that they gave in release 0.4.0, which also applies them during an upgrade.
//!
//! Only [`succession`] is free to change. Today's rule is in [`crate::accounts`].

mod account;
mod accounts;
mod billed_late;
mod charge;
mod charged_prices;
mod line;
mod set_billed;
mod succession;

pub(crate) use self::accounts::Accounts;
pub(crate) use self::billed_late::BilledLate;
pub(crate) use self::charged_prices::ChargedPrices;
