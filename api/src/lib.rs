//! The public interface by HTTP: capture of clicks, budget checks, queries, administration, and the dashboard.
//!
//! Handlers are thin shells around pure rules: each reads facts, asks a rule, and carries the answer out. Errors are
//! RFC 9457 problems with a stable `type`.
//!
//! No import goes round in a circle: rooms know [`state`], `state` knows its parts, the ports and [`access`], and
//! only [`routes`] knows all rooms. Modules are listed in data-path order.

pub mod document;
pub mod router;
pub mod routes;
pub mod state;

pub mod access;
pub mod quality;

pub mod capture;

pub mod queries;
pub mod reports;

pub mod anomalies;
pub mod attribution;
pub mod budget;

pub mod catalogue;
pub mod cluster;
pub mod conversions;
pub mod dsp;
pub mod finance;
pub mod fraud;
pub mod impressions;
pub mod privacy;
pub mod regions;
pub mod webhooks;

pub mod links;
pub mod live;

pub mod dashboard;
pub mod operations;

pub mod problem;
pub mod request;
pub mod text_forms;

pub use router::{public_and_admin_routers, router};
pub use state::{ApiState, Roles};
