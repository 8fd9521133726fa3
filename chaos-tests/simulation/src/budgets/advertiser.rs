//! What the advertiser does: edits, plans and pauses.

use clicktally_chaos::checks::Violation;
use clicktally_chaos::checks::ct33_spent_is_billed::check;
use clicktally_proto::command::{CampaignTerms, Command, StateAuthor, TermsFields};
use clicktally_proto::delivery::{CampaignState, Delivery};

use super::world::{CAMPAIGN, CENT, HOUR_MS, PRICE_CENTS_MAX, World};

impl World {
    pub(super) fn edit(&mut self) -> Result<(), Violation> {
        let (terms, delivery, _) = self.edited();
        let (before_micros, budget_micros) = (self.in_force().0.budget_micros, terms.budget_micros);
        self.commit(&Command::agree(terms, delivery));
        let is_undone = self.state.planned_terms(CAMPAIGN).iter().any(|plan| plan.budget_micros > budget_micros);
        let is_cut = budget_micros < before_micros && self.state.hands_over_days();
        check("whether a plan raises a budget that was cut later", is_cut && is_undone, false)
    }

    pub(super) fn cents(&mut self, low: u64, high: u64) -> i64 {
        CENT * self.random.between(low, high).cast_signed()
    }

    /// The terms in force with one field changed, and that field.
    fn edited(&mut self) -> (CampaignTerms, Option<Delivery>, TermsFields) {
        let (mut terms, delivery) = self.in_force();
        let mut delivery = delivery.unwrap_or_else(|| Delivery::always(self.zone.clone()));
        // Only a group that keeps accounts follows flights.
        let field = match self.random.below(if self.opened_ms.is_some() { 12 } else { 10 }) {
            0..5 => {
                terms.budget_micros = (self.spent_micros() + self.cents(0, 80) - self.cents(0, 15)).max(0);
                "budget"
            }
            5..7 => {
                terms.cost_per_click_micros = self.cents(2, PRICE_CENTS_MAX);
                "cost_per_click"
            }
            7..10 => {
                delivery.daily_budget_micros = Some(self.cents(5, 50)).filter(|_| self.random.permille(600));
                "delivery.daily_budget"
            }
            10 => {
                delivery.begins_ms = (self.now_ms + self.random.below(4 * HOUR_MS)).min(delivery.ends_ms - 1);
                "delivery.begins_at"
            }
            _ => {
                let ends_ms = (self.now_ms - HOUR_MS + self.random.below(9 * HOUR_MS)).max(delivery.begins_ms + 1);
                delivery.ends_ms = if delivery.ends_ms == u64::MAX { ends_ms } else { u64::MAX };
                "delivery.ends_at"
            }
        };
        let fields = TermsFields::of(|name| name == field);
        (terms, fields.has_delivery().then_some(delivery), fields)
    }

    pub(super) fn plan(&mut self) {
        let (terms, delivery, fields) = self.edited();
        // A planned delivery starts from UTC, and the story keeps to one zone.
        if self.opened_ms.is_some() && (delivery.is_none() || self.in_force().1.is_some()) {
            // Whole hours, so that plans meet.
            let effective_from_ms = (self.now_ms / HOUR_MS + self.random.between(1, 8)) * HOUR_MS;
            self.commit(&Command::plan(CampaignTerms { effective_from_ms, ..terms }, delivery, Some(fields)));
        }
    }

    pub(super) fn pause_or_resume(&mut self) {
        let state = if self.random.permille(300) { CampaignState::Paused } else { CampaignState::Active };
        let author = StateAuthor { name: "ann".to_owned(), is_operator: true, at_ms: self.now_ms };
        self.commit(&Command::SetCampaignState { campaign_id: CAMPAIGN, state, author: Some(author) });
    }
}
