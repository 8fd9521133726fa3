//! The batch waits until PostgreSQL holds every price that was in force.

use std::time::Duration;

use clicktally_database::Database;
use clicktally_database::catalog::{TermsExport, exports};
use clicktally_database::notifications::Channel;
use clicktally_proto::event_time::{EventTimeRules, UnixMillis};
use clicktally_proto::fault::is_broken;

use crate::error::BillingError;

/// Polling interval while waiting for a PostgreSQL notification, which may be lost.
const LOOK_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// What the cluster has reported about the terms that the batch bills by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExportedTerms {
    /// All changes of terms before this time are in PostgreSQL.
    pub complete_to_ms: UnixMillis,
    /// How far ahead of its arrival the stream lets a click be dated. All groups use the same bound.
    pub max_ahead_ms: u64,
}

impl ExportedTerms {
    /// Combines the groups' reports. `None` until each of the `groups` groups has reported.
    ///
    /// # Errors
    /// `OtherGroups`; `RulesDiffer`.
    pub fn of(groups: u16, exports: &[TermsExport]) -> Result<Option<ExportedTerms>, BillingError> {
        if exports.len() > usize::from(groups) {
            return Err(BillingError::OtherGroups { configured: groups, found: exports.len() });
        }
        let complete_to_ms = exports.iter().map(|export| export.complete_to_ms).min();
        let bounds: Vec<u64> = exports.iter().map(|export| export.max_ahead_ms).collect();
        let Some((&max_ahead_ms, others)) = bounds.split_first() else { return Ok(None) };
        if others.iter().any(|other| *other != max_ahead_ms) {
            return Err(BillingError::RulesDiffer(bounds));
        }
        let is_whole = exports.len() == usize::from(groups);
        let max_ahead_ms =
            if is_broken("ahead-bound-of-batch") { EventTimeRules::default().max_ahead_ms } else { max_ahead_ms };
        Ok(complete_to_ms.filter(|_| is_whole).map(|complete_to_ms| ExportedTerms { complete_to_ms, max_ahead_ms }))
    }

    /// Whether PostgreSQL has every price that was in force before `until_ms`.
    pub fn cover(&self, until_ms: UnixMillis) -> bool {
        self.complete_to_ms >= until_ms || is_broken("terms-not-awaited")
    }
}

/// What the groups have reported so far; `None` until each has.
///
/// # Errors
/// `OtherGroups` and `RulesDiffer` as [`wait_until_terms_exported`].
#[clicktally_proto::boxed]
pub async fn exported_terms(database: &Database, groups: u16) -> Result<Option<ExportedTerms>, BillingError> {
    ExportedTerms::of(groups, &exports(database).await?)
}

/// Waits until the terms of all groups are complete up to `until_ms`. Pass the time at which the run was requested,
/// whatever its day: a campaign's first terms price its earlier clicks too, even if they are accepted after the end of
/// the day.
///
/// # Errors
/// `TermsBehind` when the wait exceeds `deadline`; `OtherGroups` and `RulesDiffer` if the reports do not come from one
/// cluster with `groups` groups.
#[clicktally_proto::boxed]
pub async fn wait_until_terms_exported(
    database: &Database,
    groups: u16,
    until_ms: UnixMillis,
    deadline: Duration,
) -> Result<ExportedTerms, BillingError> {
    // Listen before the first query, so that no notification is missed in between.
    let mut announcements = database.listen(Channel::TermsExported).await?;
    let mut found = None;
    let waiting = async {
        loop {
            found = exported_terms(database, groups).await?;
            if let Some(terms) = found.filter(|terms| terms.cover(until_ms)) {
                return Ok(terms);
            }
            if let Ok(announced) = tokio::time::timeout(LOOK_AGAIN_AFTER, announcements.next()).await {
                announced?;
            }
        }
    };
    match tokio::time::timeout(deadline, waiting).await {
        Ok(outcome) => outcome,
        Err(_) => Err(BillingError::TermsBehind {
            waited_ms: u64::try_from(deadline.as_millis()).unwrap_or(u64::MAX),
            behind_ms: found.map(|terms| until_ms.saturating_sub(terms.complete_to_ms)),
        }),
    }
}
