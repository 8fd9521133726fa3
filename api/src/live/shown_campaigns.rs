//! Which campaigns a short list of budgets shows: running ones beyond their budget, those with the most at risk,
//! stopped ones beyond their budget, then those nearest to their end. Pure.

use std::cmp::Reverse;

use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::Micros;

/// How much of its budget a campaign has spent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Spent {
    pub campaign_id: CampaignId,
    pub spent_micros: Micros,
    pub budget_micros: Micros,
}

impl Spent {
    /// Thousandths of the budget. A campaign without a budget has spent all of it.
    fn permille(self) -> i128 {
        let budget = i128::from(self.budget_micros);
        if budget <= 0 { 1_000 } else { i128::from(self.spent_micros) * 1_000 / budget }
    }
}

/// At most `count` campaigns, none twice. Stopped campaigns stay beyond their budget for good, so they must not hide
/// money at risk.
pub fn shown(
    most_at_risk: Vec<CampaignId>,
    mut spent: Vec<Spent>,
    is_running: impl Fn(CampaignId) -> bool,
    count: usize,
) -> Vec<CampaignId> {
    spent.sort_by_key(|campaign| (Reverse(campaign.permille()), campaign.campaign_id));
    let beyond = spent.iter().filter(|campaign| campaign.spent_micros > campaign.budget_micros);
    let (running, stopped): (Vec<CampaignId>, Vec<CampaignId>) =
        beyond.map(|campaign| campaign.campaign_id).partition(|campaign| is_running(*campaign));
    let fullest = spent.iter().map(|campaign| campaign.campaign_id);
    let mut shown = Vec::new();
    for campaign_id in running.into_iter().chain(most_at_risk).chain(stopped).chain(fullest) {
        if shown.len() == count {
            break;
        }
        if !shown.contains(&campaign_id) {
            shown.push(campaign_id);
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overspending_comes_first_then_money_at_risk_and_then_the_fullest_budget() {
        let spent = |campaign_id, spent_micros, budget_micros| Spent { campaign_id, spent_micros, budget_micros };
        let mut all =
            vec![spent(1, 10, 100), spent(2, 99, 100), spent(3, 0, 100), spent(4, 500, 1_000), spent(5, 0, 0)];
        assert_eq!(shown(vec![3], all.clone(), |_| true, 4), [3, 5, 2, 4]);
        assert_eq!(shown(vec![3, 2, 1], all.clone(), |_| true, 2), [3, 2]);
        assert_eq!(shown(Vec::new(), all.clone(), |_| true, 9), [5, 2, 4, 1, 3]);
        all.extend([spent(6, 200, 100), spent(7, 10_001, 10_000)]);
        assert_eq!(shown(vec![3, 2], all, |campaign| campaign != 6, 5), [7, 3, 2, 6, 5]);
    }
}
