//! The fields of a campaign's terms that a planned change sets. All other fields follow the terms before it.

use serde::{Deserialize, Serialize};

use super::catalogue::CampaignTerms;
use crate::delivery::Delivery;

/// One bit for each of [`TermsFields::NAMES`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermsFields(u16);

impl TermsFields {
    /// As a request names them. The order is part of the stored format, so append new names.
    pub const NAMES: [&str; 10] = [
        "name",
        "cost_per_click",
        "budget",
        "tolerance",
        "delivery.time_zone",
        "delivery.begins_at",
        "delivery.ends_at",
        "delivery.hours",
        "delivery.daily_budget",
        "delivery.pacing",
    ];

    pub fn of(is_set: impl Fn(&str) -> bool) -> TermsFields {
        TermsFields(TermsFields::NAMES.into_iter().rfold(0, |bits, name| bits << 1 | u16::from(is_set(name))))
    }

    pub fn names(self) -> impl Iterator<Item = &'static str> {
        (0..).zip(TermsFields::NAMES).filter(move |(bit, _)| self.0 >> bit & 1 == 1).map(|(_, name)| name)
    }

    pub fn has(self, name: &str) -> bool {
        self.names().any(|own| own == name)
    }

    pub fn has_delivery(self) -> bool {
        self.names().any(|name| name.starts_with("delivery."))
    }

    #[must_use]
    pub fn and(self, more: TermsFields) -> TermsFields {
        TermsFields(self.0 | more.0)
    }

    fn pick<T: Clone>(self, name: &str, before: &T, planned: &T) -> T {
        if self.has(name) { planned.clone() } else { before.clone() }
    }

    /// The `planned` terms, in which every field that is not set has its value from `before`.
    pub fn merge_terms(self, before: &CampaignTerms, planned: &CampaignTerms) -> CampaignTerms {
        CampaignTerms {
            name: self.pick("name", &before.name, &planned.name),
            cost_per_click_micros: self.pick(
                "cost_per_click",
                &before.cost_per_click_micros,
                &planned.cost_per_click_micros,
            ),
            budget_micros: self.pick("budget", &before.budget_micros, &planned.budget_micros),
            tolerance_micros: self.pick("tolerance", &before.tolerance_micros, &planned.tolerance_micros),
            ..*planned
        }
    }

    /// Merges deliveries in the same way. A flight that would end before it begins shrinks to the millisecond before its
    /// end, so the campaign serves neither earlier nor later than somebody has allowed.
    pub fn merge_delivery(self, before: &Delivery, planned: &Delivery) -> Delivery {
        let merged = Delivery {
            local_time: self.pick("delivery.time_zone", &before.local_time, &planned.local_time),
            begins_ms: self.pick("delivery.begins_at", &before.begins_ms, &planned.begins_ms),
            ends_ms: self.pick("delivery.ends_at", &before.ends_ms, &planned.ends_ms),
            hours: self.pick("delivery.hours", &before.hours, &planned.hours),
            daily_budget_micros: self.pick(
                "delivery.daily_budget",
                &before.daily_budget_micros,
                &planned.daily_budget_micros,
            ),
            pacing: self.pick("delivery.pacing", &before.pacing, &planned.pacing),
        };
        Delivery { begins_ms: merged.begins_ms.min(merged.ends_ms.saturating_sub(1)), ..merged }
    }
}
