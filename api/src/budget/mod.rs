//! Budget checks by HTTP: "may I show this campaign?", asked before every impression. And leases: parts of a budget
//! that one ad server may spend.
//!
//! *Reads* the answers of a [`clicktally_ports::BudgetLane`]. *Promises*: an answer that is late, missing or expired is
//! sent as *pause*, by the one function [`clicktally_budget::close`].

pub mod campaign_budgets;
pub mod check_metrics;
pub mod leases;
pub mod post_check;
mod risk_body;
pub mod status;
pub mod top_risk;
