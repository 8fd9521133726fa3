//! What every answer about counts says of itself: how final it is, how fresh, and where it comes from. Pure.

use std::collections::BTreeMap;
use std::ops::Range;

use clicktally_proto::counts::window_count::WindowState;
use clicktally_proto::event_time::Minute;
use clicktally_proto::region::RegionProgress;
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use utoipa::ToSchema;

use super::group_view::GroupView;
use super::minute_range::MinuteRange;
use crate::problem::{Problem, ProblemKind};
use crate::text_forms::query_parameters::Parameters;

#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct Finality {
    /// The state of the least final minute of the range: open, fired, corrected or final.
    pub state: &'static str,
    /// Grows with every change of what the stream has counted in one Raft group, such as the counts of a campaign. An
    /// answer about several groups has the highest of their revisions, which may stay while another group changes.
    pub revision: u64,
    /// How far each group of this answer has come, by the number of the group. Compare these if there are several: an
    /// answer is not older than another one if none of them is lower. With equal numbers, any two nodes give the same
    /// counts of the stream.
    pub group_revisions: BTreeMap<String, u64>,
    /// Below this event time no more on-time clicks are expected.
    pub watermark: String,
    /// Age of the oldest proof that a replica read here is current; null if one was never proven current.
    pub staleness_ms: Option<u64>,
    /// When the range is final at the earliest. From then on only verdicts and the batch change it.
    pub final_at: String,
    pub source: Source,
    pub statistics: Statistics,
    /// The secondary regions whose clicks this cluster counts. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<RegionCompleteness>,
}

#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct RegionCompleteness {
    pub name: String,
    /// The region has delivered the clicks that it accepted before this time. Null if it was never heard.
    pub complete_to: Option<String>,
    /// It has delivered the whole range, and its mirror skipped nothing there. Clicks that arrived beyond the allowed
    /// lateness are counted only once the day is restated.
    pub is_complete: bool,
}

impl RegionCompleteness {
    fn of(region: RegionProgress, range: MinuteRange) -> RegionCompleteness {
        let (from_ms, to_ms) = (range.from.start_ms(), range.to.start_ms());
        let has_gap = region.gaps.iter().any(|gap| gap.from_ms < to_ms && gap.to_ms >= from_ms);
        RegionCompleteness {
            complete_to: (region.complete_to_ms > 0).then(|| format_time(region.complete_to_ms)),
            is_complete: region.complete_to_ms >= to_ms && !has_gap,
            name: region.name,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Source {
    Batch,
    Stream,
    Mixed,
    /// The clicks themselves, one by one: the filter goes by more than is counted. Clicks that came too late for
    /// their minute are in this answer.
    Archive,
}

#[derive(Debug, Clone, Copy, Default, Serialize, ToSchema)]
pub struct Statistics {
    pub elapsed_ms: u64,
    /// Rows of PostgreSQL that were summed up.
    pub rows_read: u64,
}

/// What a handler has found out besides its counts.
#[derive(Debug, Clone, Copy)]
pub struct Counted {
    pub state: WindowState,
    pub revision: u64,
    pub source: Source,
    pub rows_read: u64,
}

impl Source {
    /// `has_batch`, `has_stream`: whether some minute is answered by that side.
    pub fn of(has_batch: bool, has_stream: bool) -> Source {
        match (has_batch, has_stream) {
            (true, false) => Source::Batch,
            (true, true) => Source::Mixed,
            (false, _) => Source::Stream,
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Source::Batch => "batch",
            Source::Stream => "stream",
            Source::Mixed => "mixed",
            Source::Archive => "archive",
        }
    }
}

impl Finality {
    /// `views`: those of the groups that the answer is about.
    pub fn of(views: &[GroupView], range: MinuteRange, counted: Counted, elapsed_ms: u64) -> Finality {
        Finality {
            state: counted.state.as_str(),
            revision: counted.revision,
            group_revisions: views.iter().map(|view| (view.group.0.to_string(), view.applied)).collect(),
            watermark: format_time(views.iter().map(|view| view.watermark_ms).min().unwrap_or(0)),
            staleness_ms: greatest_staleness_ms(views),
            final_at: final_at(views, range),
            source: counted.source,
            statistics: Statistics { elapsed_ms, rows_read: counted.rows_read },
            regions: regions(views).into_iter().map(|region| RegionCompleteness::of(region, range)).collect(),
        }
    }
}

fn regions(views: &[GroupView]) -> Vec<RegionProgress> {
    RegionProgress::of_groups(&views.iter().map(|view| view.regions.clone()).collect::<Vec<_>>())
}

/// A time of the archive, or that of the slowest region if it is earlier.
pub fn within_regions(as_of_ms: u64, views: &[GroupView]) -> u64 {
    views.iter().flat_map(|view| &view.regions).map(|region| region.complete_to_ms).fold(as_of_ms, u64::min)
}

fn final_at(views: &[GroupView], range: MinuteRange) -> String {
    let lateness_ms = |view: &GroupView| view.rules.out_of_orderness_ms.saturating_add(view.rules.allowed_lateness_ms);
    format_time(range.to.start_ms().saturating_add(views.iter().map(lateness_ms).max().unwrap_or(0)))
}

/// The state of the least final minute of the range, as the replicas know it.
pub fn least_final(views: &[GroupView], range: MinuteRange) -> WindowState {
    views.iter().map(|view| view.least_final(range)).min().unwrap_or(WindowState::Unspecified)
}

/// Minutes that PostgreSQL is known to lack are not final, because they will be counted again.
pub fn with_gaps(state: WindowState, gaps: &[Range<Minute>], range: MinuteRange) -> WindowState {
    if first_gap(gaps, range).is_some() { state.min(WindowState::Fired) } else { state }
}

/// # Errors
/// The range has such minutes.
pub fn require_no_gap(gaps: &[Range<Minute>], range: MinuteRange) -> Result<(), Problem> {
    let Some(gap) = first_gap(gaps, range) else { return Ok(()) };
    let (from, to) = (format_time(gap.start.start_ms()), format_time(gap.end.start_ms()));
    let detail = format!(
        "the counts from {from} to {to} may be too low, because Kafka deleted windows before PostgreSQL had them, or \
         because lost clicks are back in the archive: ask again when their day is over and has been counted again from the archive"
    );
    Err(Problem::new(ProblemKind::NotFinal, detail))
}

fn first_gap(gaps: &[Range<Minute>], range: MinuteRange) -> Option<&Range<Minute>> {
    gaps.iter().find(|gap| gap.start < range.to && range.from < gap.end)
}

/// Every click that arrived before this time of the log is counted.
pub fn complete_to_ms(views: &[GroupView]) -> u64 {
    views.iter().map(|view| view.complete_to_ms).min().unwrap_or(0)
}

/// `None` if any replica was never proven current.
pub fn greatest_staleness_ms(views: &[GroupView]) -> Option<u64> {
    let staleness: Option<Vec<_>> = views.iter().map(|view| view.staleness).collect();
    staleness?.into_iter().max().map(|longest| u64::try_from(longest.as_millis()).unwrap_or(u64::MAX))
}

/// Whether the question is to be refused before its range is final.
///
/// # Errors
/// Says what is wrong with the parameter `complete`.
pub fn only_complete(parameters: &Parameters) -> Result<bool, String> {
    match parameters.get("complete").map_or("", String::as_str) {
        "" => Ok(false),
        "only" => Ok(true),
        _ => Err("complete must be 'only', or absent".to_owned()),
    }
}

/// # Errors
/// The range is not final, or a region has not delivered it; names what it waits for.
pub fn require_final(state: WindowState, views: &[GroupView], range: MinuteRange) -> Result<(), Problem> {
    if let Some(region) = regions(views).iter().find(|region| region.complete_to_ms < range.to.start_ms()) {
        let (name, complete_to) = (&region.name, format_time(region.complete_to_ms));
        let detail = format!("region '{name}' has delivered its clicks only up to {complete_to}: ask again later");
        return Err(Problem::new(ProblemKind::NotFinal, detail));
    }
    if state == WindowState::Final {
        return Ok(());
    }
    let detail = format!("the range is {} and final at {} at the earliest", state.as_str(), final_at(views, range));
    Err(Problem::new(ProblemKind::NotFinal, detail))
}

#[cfg(test)]
mod tests {
    use clicktally_proto::event_time::{EventTimeRules, WINDOW_MS};
    use clicktally_proto::identity::shard_key::GroupId;
    use clicktally_proto::region::Gap;

    use super::*;

    #[test]
    fn only_a_range_that_overlaps_a_gap_loses_its_finality() {
        let gaps = [Minute(0)..Minute(5), Minute(10)..Minute(20)];
        for (from, to, state) in
            [(5, 10, WindowState::Final), (19, 21, WindowState::Fired), (20, 21, WindowState::Final)]
        {
            let range = MinuteRange { from: Minute(from), to: Minute(to) };
            assert_eq!(with_gaps(WindowState::Final, &gaps, range), state);
            assert_eq!(require_no_gap(&gaps, range).is_ok(), state == WindowState::Final);
        }
    }

    #[test]
    fn an_answer_is_complete_once_every_group_has_the_range_of_each_region() {
        let range = MinuteRange { from: Minute(1), to: Minute(2) };
        let view = |complete_to_ms, gaps: &[Gap]| GroupView {
            group: GroupId(0),
            applied: 0,
            rules: EventTimeRules::default(),
            watermark_ms: 0,
            complete_to_ms,
            regions: vec![RegionProgress { complete_to_ms, gaps: gaps.to_vec(), ..RegionProgress::default() }],
            staleness: None,
            windows: BTreeMap::new(),
            marks: BTreeMap::new(),
        };
        let told = |views: &[GroupView]| {
            let counted = Counted { state: WindowState::Final, revision: 0, source: Source::Stream, rows_read: 0 };
            let is_complete = Finality::of(views, range, counted, 0).regions[0].is_complete;
            (is_complete, require_final(WindowState::Final, views, range).is_ok())
        };
        let (end_ms, gap) = (2 * WINDOW_MS, Gap { from_ms: 0, to_ms: WINDOW_MS, noticed_ms: 0 });
        assert_eq!(told(&[view(end_ms, &[]), view(end_ms, &[])]), (true, true));
        assert_eq!(told(&[view(end_ms, &[]), view(end_ms - 1, &[])]), (false, false));
        assert_eq!(told(&[view(end_ms, &[gap])]), (false, true));
    }
}
