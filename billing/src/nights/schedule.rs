//! When nights are due. Pure.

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

#[cfg(test)]
mod tests {
    use super::*;

    fn due(cron: &str, time_zone: &str, now: &str) -> String {
        let now = DateTime::parse_from_rfc3339(now).unwrap().timestamp_millis();
        let due = Schedule::new(cron, time_zone).unwrap().due(u64::try_from(now).unwrap()).unwrap();
        DateTime::from_timestamp_millis(i64::try_from(due).unwrap()).unwrap().to_rfc3339()
    }

    #[test]
    fn a_night_is_due_at_the_time_of_its_own_zone() {
        assert_eq!(due("0 3 * * *", "UTC", "2026-12-20T02:59:59Z"), "2026-12-19T03:00:00+00:00");
        assert_eq!(due("0 3 * * *", "UTC", "2026-12-20T03:00:00Z"), "2026-12-20T03:00:00+00:00");
        assert_eq!(due("0 3 * * *", "Asia/Tokyo", "2026-12-20T03:00:00Z"), "2026-12-19T18:00:00+00:00");
        assert_eq!(due("30 4 1 * *", "UTC", "2026-12-20T03:00:00Z"), "2026-12-01T04:30:00+00:00");
    }

    #[test]
    fn each_night_comes_once_when_clocks_change() {
        // In Berlin there is no 02:30 on 2026-03-29, and there are two on 2026-10-25.
        assert_eq!(due("30 2 * * *", "Europe/Berlin", "2026-03-29T12:00:00Z"), "2026-03-29T01:00:00+00:00");
        assert_eq!(due("30 2 * * *", "Europe/Berlin", "2026-10-25T12:00:00Z"), "2026-10-25T00:30:00+00:00");
    }

    #[test]
    fn what_is_no_schedule_is_named() {
        assert_eq!(Schedule::new("at night", "UTC").unwrap_err(), NotASchedule::Cron("at night".to_owned()));
        assert_eq!(Schedule::new("0 3 * * *", "Mars").unwrap_err(), NotASchedule::TimeZone("Mars".to_owned()));
    }
}
