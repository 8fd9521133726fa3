//! An ad server's last answer about each campaign, in bounded memory.

use std::collections::HashMap;
use std::time::Duration;

use clicktally_proto::identity::ids::CampaignId;

use crate::KeptAnswer;

/// Maximum number of cached answers, about ten megabytes. A campaign that is not cached is checked again.
const KEPT_MAX: usize = 100_000;

#[derive(Debug, Default)]
pub struct KeptAnswers(HashMap<CampaignId, KeptAnswer>);

impl KeptAnswers {
    pub fn last(&self, campaign: CampaignId) -> Option<KeptAnswer> {
        self.0.get(&campaign).copied()
    }

    /// Caches the answers. A full cache first evicts the answers that no longer permit serving. If that frees no room,
    /// new campaigns are not cached.
    pub fn keep(&mut self, campaigns: &[CampaignId], answers: &[KeptAnswer], now: Duration) {
        let kept = &mut self.0;
        if kept.len() + campaigns.len() > KEPT_MAX {
            kept.retain(|_, answer| answer.unreached_at(now).is_positive());
        }
        for (campaign, answer) in campaigns.iter().zip(answers) {
            if kept.len() < KEPT_MAX || kept.contains_key(campaign) {
                kept.insert(*campaign, *answer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BudgetDecision;

    #[test]
    fn memory_is_bounded_and_answers_that_are_over_give_way() {
        let answer = |asked_at| KeptAnswer {
            decision: BudgetDecision::Serve,
            asked_at,
            valid_for: Duration::from_secs(1),
            grace: Duration::ZERO,
        };
        let mut answers = KeptAnswers::default();
        let mut keep = |campaigns: std::ops::Range<u64>, now| {
            let campaigns: Vec<CampaignId> = campaigns.collect();
            answers.keep(&campaigns, &vec![answer(now); campaigns.len()], now);
            (answers.0.len(), answers.last(100_005))
        };
        keep(0..100_000, Duration::ZERO);
        assert_eq!(keep(100_000..100_010, Duration::ZERO), (KEPT_MAX, None));
        let later = Duration::from_secs(2);
        assert_eq!(keep(100_000..100_010, later), (10, Some(answer(later))));
    }
}
