//! Gives a process the rules of money and deletion of its installation, in place of those of its own file.

use clicktally_billing::BillingError;
use clicktally_database::audit::node_rules::node_rules;
use clicktally_database::billing::schedule_start;
use clicktally_database::{Database, DatabaseError};

use crate::config::{Config, InstallationRules};

/// Jobs and commands call this or [`with_agreed_rules`] before they bill or delete. Capture and scorers judge by their
/// own node's file, because they must work without PostgreSQL.
#[clicktally_proto::boxed]
pub async fn with_rules(config: &Config, database: &Database) -> Result<Config, BillingError> {
    InstallationRules(node_rules(database).await?).over(config).map_err(unreadable)
}

/// For work that writes a bill.
///
/// # Errors
/// `NotAgreed` if the members differ in a rule of money, or if `config` names another value than they have.
#[clicktally_proto::boxed]
pub async fn with_agreed_rules(config: &Config, database: &Database) -> Result<Config, BillingError> {
    let rules = InstallationRules(node_rules(database).await?);
    match rules.refusal(config) {
        Some(refusal) => Err(BillingError::NotAgreed(refusal)),
        None => rules.over(config).map_err(unreadable),
    }
}

/// For a dry run, which shows what the rules that `config` names would change.
#[clicktally_proto::boxed]
pub async fn with_missing_rules(config: &Config, database: &Database) -> Result<Config, BillingError> {
    InstallationRules(node_rules(database).await?).under(config).map_err(unreadable)
}

fn unreadable(error: serde_json::Error) -> BillingError {
    BillingError::NotAgreed(format!(
        "a node has a rule that this release cannot read ({error}): run that node's release"
    ))
}

/// What an operator must decide before days are billed and deleted as the files say. It is no halt, because it also
/// holds in the middle of a rolling restart, which a halted part would stop.
pub(crate) async fn findings(
    rules: &InstallationRules,
    config: &Config,
    database: &Database,
) -> Result<Vec<String>, DatabaseError> {
    let has_schedule = config.nightly.schedule().is_some() && !config.region.is_secondary();
    let waits = has_schedule && schedule_start(database).await?.is_none();
    let waiting = "the nightly run waits, because it would finalise every past day for good: complete any import of \
                   history, and run `clicktally billing night` once";
    Ok(rules.findings().into_iter().chain(waits.then(|| waiting.to_owned())).collect())
}
