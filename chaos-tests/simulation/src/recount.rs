//! Compares a cluster at rest with the naive recount of its log.

use std::collections::BTreeSet;

use clicktally_proto::counts::window_count::{WindowCount, WindowState};
use clicktally_proto::event_time::Minute;
use clicktally_state::group_state::GroupState;

use super::click_oracle::{Expected, Instance};
use clicktally_chaos::checks::{
    Violation, ct1_conservation, ct5_budget, ct10_read_once, ct12_users_and_costs, ct13_watermark_honest,
};
use clicktally_chaos::cluster_client::OutcomesView;
use clicktally_chaos::database::{AdMinute, ShownCosts};
use clicktally_chaos::stream_rows::counts_of;

/// Judges one group after the other.
pub struct RecountComparison<'a> {
    expected: &'a Expected,
    rows: Vec<AdMinute>,
    found: Vec<Violation>,
}

impl<'a> RecountComparison<'a> {
    pub fn new(expected: &'a Expected) -> RecountComparison<'a> {
        RecountComparison { expected, rows: Vec::new(), found: Vec::new() }
    }

    /// Takes what a group has counted: from its replicas as long as they hold a window, and after that from the rows
    /// `stored` of the group's campaigns.
    pub fn group<'r>(&mut self, state: &GroupState, stored: impl Iterator<Item = &'r WindowCount>) {
        for (minute, window) in state.windows() {
            let held = window.cells().map(|(id, cell)| AdMinute {
                minute: minute.0.into(),
                ad_id: id.ad_id.cast_signed(),
                campaign_id: id.campaign_id.cast_signed(),
                labels: labels(&WindowCount::default().with_dimensions(id.dimensions)),
                clicks: cell.clicks().cast_signed(),
                unique_users: Some(cell.users().estimate().cast_signed()),
                cost_sum_micros: cell.costs().sum_micros,
                cost_count: cell.costs().count.cast_signed(),
                ..AdMinute::default()
            });
            self.rows.extend(held);
        }
        self.rows.extend(stored.filter(|row| !state.windows().contains_key(&Minute(row.minute))).map(ad_minute));
        for (shard, entry) in state.shards() {
            let wanted = self.expected.outcomes.get(&shard.0).copied().unwrap_or_default();
            self.found.extend(ct10_read_once::check_outcomes(shard.0, &OutcomesView::from(&entry.outcomes), &wanted));
        }
        for (&id, campaign) in state.campaigns() {
            let counted = self.expected.counted_by_campaign.get(&id).into_iter().flatten();
            let cost = counted.map(|signed| ct5_budget::price(*signed, campaign.terms.cost_per_click_micros)).sum();
            self.found.extend(ct5_budget::check_spend(id, cost, state.given_back(id).micros, campaign.spend_micros));
        }
    }

    /// For a group that has handed days over from its start. Its accounts have every valid late click, also a repeat.
    pub fn accounts(&mut self, state: &GroupState) {
        for (&id, campaign) in state.campaigns() {
            let counted = self.expected.counted_by_campaign.get(&id).into_iter().flatten().copied();
            let late = self.expected.valid_late.iter().filter(|late| late.campaign_id == id);
            let prices = counted.chain(late.map(|late| late.signed_micros));
            let cost = prices.map(|signed| ct5_budget::price(signed, campaign.terms.cost_per_click_micros)).sum();
            let amounts = state.amounts(campaign);
            self.found.extend(ct5_budget::check_spend(id, cost, amounts.given_back_micros, amounts.gross_micros));
        }
    }

    /// `declared`: the clicks of the late topic.
    pub fn finish(self, declared: &BTreeSet<Instance>) -> Vec<Violation> {
        let mut found = ct1_conservation::check(&self.expected.counts, &counts_of(&self.rows));
        found.extend(ct13_watermark_honest::check_late(&self.expected.late, declared));
        found.extend(ct12_users_and_costs::check(&self.expected.measures, &self.rows));
        found.extend(self.found);
        found
    }
}

/// The row as it is stored in PostgreSQL.
pub fn ad_minute(row: &WindowCount) -> AdMinute {
    AdMinute {
        minute: row.minute.into(),
        ad_id: row.ad_id.cast_signed(),
        campaign_id: row.campaign_id.cast_signed(),
        clicks: row.clicks.cast_signed(),
        invalid_clicks: row.invalid_clicks.cast_signed(),
        revision: row.revision.cast_signed(),
        state: WindowState::try_from(row.state).unwrap_or(WindowState::Unspecified).as_str().to_owned(),
        unique_users: Some(row.unique_users.cast_signed()),
        cost_sum_micros: row.cost_sum_micros,
        cost_count: row.cost_count.cast_signed(),
        labels: labels(row),
        shown_costs: ShownCosts::SumAndCount,
    }
}

fn labels(row: &WindowCount) -> String {
    let WindowCount { device_type, country, region, ad_format, .. } = row;
    format!("{device_type}/{country}/{region}/{ad_format}")
}
