//! Webhooks: where an advertiser's events about budgets, campaigns and invoices go (docs/guides/webhooks.md).

pub mod endpoint;
