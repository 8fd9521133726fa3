//! What every answer about counts says of itself: how final it is, how fresh, and where it comes from. Pure.

use std::collections::BTreeMap;

use clicktally_proto::counts::window_count::WindowState;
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
    /// When the range is final at the earliest. From then on only the batch changes it: see /v1/restatements.
    pub final_at: String,
    pub source: Source,
    pub statistics: Statistics,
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
        }
    }
}

fn final_at(views: &[GroupView], range: MinuteRange) -> String {
    let lateness_ms = |view: &GroupView| view.rules.out_of_orderness_ms.saturating_add(view.rules.allowed_lateness_ms);
    format_time(range.to.start_ms().saturating_add(views.iter().map(lateness_ms).max().unwrap_or(0)))
}

/// The state of the least final minute of the range, as the replicas know it.
pub fn least_final(views: &[GroupView], range: MinuteRange) -> WindowState {
    views.iter().map(|view| view.least_final(range)).min().unwrap_or(WindowState::Unspecified)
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
/// The range is not final; names when it will be.
pub fn require_final(state: WindowState, views: &[GroupView], range: MinuteRange) -> Result<(), Problem> {
    if state == WindowState::Final {
        return Ok(());
    }
    let detail = format!("the range is {} and final at {} at the earliest", state.as_str(), final_at(views, range));
    Err(Problem::new(ProblemKind::NotFinal, detail))
}
