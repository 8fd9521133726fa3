//! When nightly runs are due. Pure.

use chrono::DateTime;
use chrono_tz::Tz;
use clicktally_proto::event_time::UnixMillis;
use croner::Cron;
use thiserror::Error;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum NotASchedule {
    #[error("'{0}' is not a valid cron expression: write minute, hour, day, month and weekday, such as '0 3 * * *'")]
    Cron(String),
    #[error("'{0}' is not a valid time zone: write an IANA name, such as Europe/Lisbon")]
    TimeZone(String),
}

/// A cron expression in a time zone.
#[derive(Debug, Clone)]
pub struct Schedule {
    cron: Cron,
    time_zone: Tz,
}

impl Schedule {
    /// # Errors
    /// Names the part that is wrong.
    pub fn new(cron: &str, time_zone: &str) -> Result<Schedule, NotASchedule> {
        let time_zone = time_zone.parse().map_err(|_| NotASchedule::TimeZone(time_zone.to_owned()))?;
        let parsed = cron.parse().map_err(|_| NotASchedule::Cron(cron.to_owned()))?;
        Ok(Schedule { cron: parsed, time_zone })
    }

    /// The newest time of the schedule up to now. `None`: there is none for years.
    pub fn due(&self, now_ms: UnixMillis) -> Option<UnixMillis> {
        let now = DateTime::from_timestamp_millis(i64::try_from(now_ms).ok()?)?.with_timezone(&self.time_zone);
        let due = self.cron.find_previous_occurrence(&now, true).ok()?;
        u64::try_from(due.timestamp_millis()).ok()
    }
}
