//! Campaigns, their terms and their budgets; their ads; and the advertisers who pay for them.
//!
//! *Reads* the local replicas, and PostgreSQL for advertisers and orders. *Writes* campaigns and ads through Raft, and
//! the others to PostgreSQL. *Promises*: a change that names a revision is applied to that revision or not at all.
//! Concurrent raises by an advertiser never exceed its credit limit together.

pub mod ads;
pub mod advertiser_body;
mod advertiser_edit;
pub mod advertisers;
pub mod campaign_body;
mod campaign_edit;
pub mod campaign_history;
pub(crate) mod campaign_pages;
pub mod campaign_patch;
pub mod campaign_states;
#[cfg(test)]
mod campaign_tests;
pub(crate) mod campaign_view;
mod campaign_warnings;
pub mod campaigns;
pub(crate) mod credit_account;
mod credit_limit;
pub mod delivery_body;
mod etag;
pub(crate) mod fields;
pub mod orders;
mod plan_changes;
pub mod planned_terms;
mod postgres;
pub mod stopped_body;
pub(crate) mod time_zone;
