//! How a subcommand reports days whose archive files have expired.

use std::ops::RangeBounds;
use std::process::ExitCode;

use clicktally_database::billing::expired_files::expired_days;
use clicktally_database::{Database, DatabaseError, Day};

/// Exit code of what was done and needs an operator: a reconciliation that should page one, an advertiser who got no
/// invoice, a day without proof, or an expired day that was left out.
pub(super) const NEEDS_OPERATOR: u8 = 2;

pub(super) async fn expired_among(database: &Database, days: impl RangeBounds<Day>) -> Result<Vec<Day>, DatabaseError> {
    Ok(expired_days(database).await?.into_iter().filter(|day| days.contains(day)).collect())
}

/// `expired` is in order. `None`: it is empty.
pub(super) fn expiry_notice(expired: &[Day], consequence: &str) -> Option<String> {
    let days = match expired {
        [] => return None,
        [day] => day.to_string(),
        [first, .., last] => format!("{} days from {first} to {last}", expired.len()),
    };
    Some(format!("the archive files of {days} have expired ([privacy] archive_days), so {consequence}"))
}

/// Warns of the days, if there are any, and returns the exit code.
pub(super) fn report_expired(expired: &[Day], consequence: &str) -> ExitCode {
    let Some(notice) = expiry_notice(expired, consequence) else { return ExitCode::SUCCESS };
    tracing::warn!("{notice}");
    ExitCode::from(NEEDS_OPERATOR)
}
