//! Whether PostgreSQL has the windows that it is asked for. A window may have left the replicas before the window
//! writer has brought it there, and a count without it would be too small.

use std::time::Duration;

use clicktally_database::reports::ReportStore;
use clicktally_database::reports::{CompleteBefore, ReportSnapshot};
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::shard_key::GroupId;

use super::group_view::GroupView;
use super::minute_range::MinuteRange;
use super::plan::Plan;
use crate::queries::history_error::HistoryError;

/// How often a question looks whether the window writer has come far enough. The writer is a fraction of a second
/// behind, so this is rarely more than once.
const LOOKS_MAX: u32 = 20;
const LOOK_PAUSE: Duration = Duration::from_millis(50);

/// A state of PostgreSQL that has all minutes which the plan leaves to it. Waits for the window writer, for at most
/// [`LOOKS_MAX`] pauses.
///
/// # Errors
/// `Unwritten`; `Database`.
pub async fn until_written(reports: &ReportStore, plan: &Plan) -> Result<ReportSnapshot, HistoryError> {
    let (minutes, range) = (plan.last_written(), plan.range());
    let mut looks = 0;
    loop {
        let snapshot = ReportSnapshot::take(reports, range.from..range.to).await?;
        let Some(missing) = unwritten(&minutes, plan.views(), &snapshot.complete_before) else { return Ok(snapshot) };
        drop(snapshot);
        looks += 1;
        if looks > LOOKS_MAX {
            return Err(HistoryError::Unwritten { from: missing.from, to: missing.to });
        }
        tokio::time::sleep(LOOK_PAUSE).await;
    }
}

/// From the first to the last minute that a group neither holds nor has in PostgreSQL. The index of a view is its
/// group.
fn unwritten(minutes: &[Minute], views: &[GroupView], complete: &CompleteBefore) -> Option<MinuteRange> {
    let is_missing = |minute: &&Minute| {
        let is_written = |group| complete.get(&GroupId(group)).is_some_and(|before| *minute < before);
        (0..).zip(views).any(|(group, view)| !view.covers(**minute) && !is_written(group))
    };
    let mut missing = minutes.iter().filter(is_missing);
    let first = *missing.next()?;
    let last = missing.next_back().copied().unwrap_or(first);
    Some(MinuteRange { from: first, to: Minute(last.0 + 1) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queries::plan::tests::view;

    #[test]
    fn a_minute_is_answered_only_if_each_group_holds_it_or_has_it_in_postgresql() {
        // Both groups have let go of everything before minute 1,085, but one of them still holds 1,002.
        let views = [view(1_100, &[]), view(1_100, &[1_002])];
        let minutes: Vec<Minute> = (1_000..1_005).map(Minute).collect();
        let missing = |complete: &[(u16, u32)]| {
            let complete = complete.iter().map(|&(group, minute)| (GroupId(group), Minute(minute))).collect();
            unwritten(&minutes, &views, &complete).map(|range| (range.from.0, range.to.0))
        };
        assert_eq!(missing(&[(0, 1_005), (1, 1_005)]), None);
        assert_eq!(missing(&[(0, 1_005), (1, 1_004)]), Some((1_004, 1_005)));
        assert_eq!(missing(&[(0, 1_005), (1, 1_002)]), Some((1_003, 1_005)), "group 1 holds 1,002");
        assert_eq!(missing(&[(0, 1_005)]), Some((1_000, 1_005)), "group 1 has reported nothing yet");
    }
}
