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

impl Judges {
    /// Whether both have the same models and threshold, so that remembered answers of the models stay valid.
    pub(crate) fn rates_risks_like(&self, other: &Judges) -> bool {
        let models = |judges: &Judges| [&judges.model, &judges.candidate].map(|model| model.as_ref().map(Arc::as_ptr));
        self.thresholds.risk == other.thresholds.risk && models(self) == models(other)
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remembered_risks_outlive_new_lists_but_no_new_model_or_threshold() {
        let model = |labels: [bool; 2]| Some(Arc::new(Model::train(&[[0.0; _], [1.0; _]], &labels).unwrap()));
        let judges = Judges { model: model([false, true]), ..Judges::default() };
        assert!(judges.rates_risks_like(&Judges { lists: Arc::default(), ..judges.clone() }));
        for changed in [
            Judges { model: model([true, false]), ..judges.clone() },
            Judges { candidate: model([true, false]), ..judges.clone() },
            Judges { thresholds: Thresholds { risk: 0.123, ..judges.thresholds }, ..judges.clone() },
        ] {
            assert!(!judges.rates_risks_like(&changed));
        }
    }
}
