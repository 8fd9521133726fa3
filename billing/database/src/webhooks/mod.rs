//! Webhooks: their endpoints, the announced conditions of campaigns, and the outbox of events.

pub mod conditions;
pub mod deliveries;
pub mod endpoints;
pub mod outbox;
pub mod outdated;
