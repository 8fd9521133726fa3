//! Lets attribution follow deferred late clicks once a week.
//!
//! A weekly run changes the inputs of every later day, and one such run happens each night. So a day is not attributed
//! again until its own week ends, unless another input changes too.

use std::collections::BTreeMap;

use clicktally_attribution::WINDOW_DAYS_MAX;
use clicktally_database::billing::deferral::{PromptInputs, prompt_inputs, stamp_attribution};
use clicktally_database::{Database, DatabaseError, Day};
use clicktally_proto::event_time::DAY_MS;

use crate::deferral::weeks_after;

pub(super) struct WeeklyStamps {
    today: Day,
    inputs: BTreeMap<Day, PromptInputs>,
}

impl WeeklyStamps {
    /// Call it before any input is read, so that a change in between makes the day due again.
    pub(super) async fn read(database: &Database, days: &[Day], today: Day) -> Result<WeeklyStamps, DatabaseError> {
        let inputs = prompt_inputs(database, days, WINDOW_DAYS_MAX).await?;
        Ok(WeeklyStamps { today, inputs: inputs.into_iter().map(|inputs| (inputs.day, inputs)).collect() })
    }

    /// The day's new stamp, or `None` if the stored stamp is current.
    fn new_stamp(&self, day: Day) -> Option<String> {
        let inputs = self.inputs.get(&day)?;
        // Attribution also reads the next day's clicks, so its week ends with the week of that day.
        let week = weeks_after(day, self.today.start_ms().saturating_sub(DAY_MS));
        Some(format!("{week} {}", inputs.sha256)).filter(|stamp| inputs.stamp.as_ref() != Some(stamp))
    }

    pub(super) fn may_wait(&self, day: Day) -> bool {
        self.inputs.get(&day).is_some_and(|inputs| inputs.has_weekly_run) && self.new_stamp(day).is_none()
    }

    /// Records that the day's stored result follows all its inputs.
    pub(super) async fn note_current(&self, database: &Database, day: Day) -> Result<(), DatabaseError> {
        match self.new_stamp(day) {
            Some(stamp) => stamp_attribution(database, day, &stamp).await,
            None => Ok(()),
        }
    }
}
