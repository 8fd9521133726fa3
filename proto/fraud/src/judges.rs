//! What a scorer and a review judge by, and what they hand back.

use std::sync::Arc;

use crate::features::FeatureRow;
use crate::finding::Finding;
use crate::lists::Lists;
use crate::model::Model;
use crate::settings::{Mode, Thresholds};
use crate::tally::Tally;

/// The judge of the verdicts that a scorer's rules write. Archived verdicts hold these names, so they never change.
pub const RULES_JUDGE: &str = "scorer";
const MODEL_JUDGE_PREFIX: &str = "model ";
const SHA256_DIGITS: usize = 64;

/// The judge of the verdicts that a scorer writes for this model.
pub fn model_judge(model: &Model) -> String {
    format!("{MODEL_JUDGE_PREFIX}{}", model.hash())
}

/// Whether the name is [`RULES_JUDGE`] or has the form of a [`model_judge`].
pub fn is_scorer_judge(judge: &str) -> bool {
    judge == RULES_JUDGE || judge.strip_prefix(MODEL_JUDGE_PREFIX).is_some_and(|hash| hash.len() == SHA256_DIGITS)
}

#[derive(Clone, Default)]
pub struct Judges {
    pub mode: Mode,
    pub thresholds: Thresholds,
    pub lists: Arc<Lists>,
    /// The model in force.
    pub model: Option<Arc<Model>>,
    /// A model that only observes.
    pub candidate: Option<Arc<Model>>,
}

/// What was decided since the last call.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Judged {
    /// Clicks that capture has marked are in the tallies only, because they need no verdict.
    pub findings: Vec<Finding>,
    pub tallies: Vec<Tally>,
    /// Empty unless a review was asked for them.
    pub rows: Vec<FeatureRow>,
    /// Distinct clicks that were judged.
    pub clicks: u64,
    /// Clicks that a scorer left to the review, because the stream does not count them: too late, or too far ahead.
    pub uncounted: u64,
    /// Clicks for which a full table had no room. A review has two tables, and counts a click for each.
    pub dropped: u64,
}

impl Judged {
    pub fn append(&mut self, later: Judged) {
        self.findings.extend(later.findings);
        self.tallies.extend(later.tallies);
        self.rows.extend(later.rows);
        self.clicks += later.clicks;
        self.uncounted += later.uncounted;
        self.dropped += later.dropped;
    }
}
