//! The client for ad servers.

mod budget_checks;
mod sending;
