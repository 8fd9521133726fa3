//! Finds out how far PostgreSQL has the final windows, so that a question about windows which have left the replicas is
//! not answered too early. Pure.
//!
//! 1. Read from the replicas the minute before which every window of a group is final and published to the topic.
//! 2. Fetch the topic's end offsets. All rows of those windows are below these offsets.
//! 3. Once the writer has passed these ends, PostgreSQL has the rows.

use clicktally_database::reports::CompleteBefore;
use clicktally_proto::fault::is_broken;

use super::window_rows::OutProgress;

#[derive(Debug, Default)]
pub struct WindowCoverage {
    /// How far the tables are known to be complete.
    written: CompleteBefore,
    /// How far the tables will be complete once the writer has passed these offsets.
    due: Option<(CompleteBefore, OutProgress)>,
}

impl WindowCoverage {
    /// Whether the caller should fetch the topic's end offsets. `published` comes from the replicas, and can move
    /// backwards after a clock was ahead.
    pub fn is_behind(&self, published: &CompleteBefore) -> bool {
        self.due.is_none() && published.iter().any(|(group, minute)| self.written.get(group) != Some(minute))
    }

    /// Waits for the writer to pass `ends`, which must have been fetched after `published` was read from the replicas.
    pub fn expect(&mut self, published: CompleteBefore, ends: OutProgress) {
        self.due = Some((published, ends));
    }

    /// Returns how far the tables are complete, once `progress` has passed the expected end offsets. `progress` holds
    /// the offsets committed with the rows.
    pub fn reached(&mut self, progress: &OutProgress) -> Option<CompleteBefore> {
        let is_passed = |(at, end): (&(&'static str, i32), &i64)| progress.get(at).is_some_and(|next| next >= end);
        let (published, _) =
            self.due.take_if(|(_, ends)| ends.iter().all(is_passed) || is_broken("complete-unwritten"))?;
        self.written.clone_from(&published);
        Some(published)
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::click_log::WINDOW_COUNTS;
    use clicktally_proto::event_time::Minute;
    use clicktally_proto::identity::shard_key::GroupId;

    use super::*;

    #[test]
    fn windows_are_complete_once_the_writer_has_passed_the_ends_that_the_topic_had() {
        let mut coverage = WindowCoverage::default();
        let before = |minute| CompleteBefore::from([(GroupId(0), Minute(minute))]);
        let offsets =
            |offsets: [i64; 2]| OutProgress::from([0, 1].map(|at| ((WINDOW_COUNTS, at), offsets[at as usize])));
        assert!(!coverage.is_behind(&CompleteBefore::new()));
        assert!(coverage.is_behind(&before(5)));
        coverage.expect(before(5), offsets([10, 3]));
        assert!(!coverage.is_behind(&before(6)), "one question at a time");
        assert_eq!(coverage.reached(&OutProgress::new()), None);
        assert_eq!(coverage.reached(&offsets([10, 2])), None);
        assert_eq!(coverage.reached(&offsets([12, 3])), Some(before(5)));
        assert_eq!(coverage.reached(&offsets([12, 3])), None, "it is recorded once");
        assert!(!coverage.is_behind(&before(5)) && coverage.is_behind(&before(6)));
    }
}
