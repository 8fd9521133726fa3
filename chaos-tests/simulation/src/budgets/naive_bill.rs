//! What is right: a bill that takes clicks one by one, written from `docs/guides/billing.md`. It shares no code with the
//! batch or with the accounts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use clicktally_billing::bill::Terms;
use clicktally_chaos::checks::ct5_budget;
use clicktally_proto::delivery::LocalDay;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::money::Micros;
use clicktally_proto::signed_price::SignedPrice;

use super::clicks::Click;
use super::world::World;

/// A click that a bill charges.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Paid {
    /// A place in the list of terms.
    pub(super) terms: usize,
    pub(super) local_day: LocalDay,
    pub(super) micros: Micros,
}

/// The clicks of each UTC day, in the order of its bill.
pub(super) type PaidDays = BTreeMap<u32, Vec<Paid>>;

pub(super) fn sum<'a>(paid: impl IntoIterator<Item = &'a Paid>) -> Micros {
    paid.into_iter().map(|paid| paid.micros).sum()
}

impl World {
    /// The place of the newest terms that have begun by then, or else of the first ones.
    pub(super) fn terms_at(&self, at_ms: UnixMillis) -> usize {
        self.terms.iter().rposition(|terms| terms.effective_from_ms <= at_ms).unwrap_or(0)
    }

    pub(super) fn price_of(&self, click: &Click) -> Micros {
        let full_micros = self.terms[self.terms_at(click.at_ms)].cost_per_click_micros;
        ct5_budget::price(click.signed_price.map(SignedPrice::micros), full_micros)
    }

    pub(super) fn has_daily_budget(&self, paid: &Paid) -> bool {
        self.terms[paid.terms].daily_budget_micros().is_some()
    }

    /// What other days take from the daily budgets of this one: all earlier clicks, and later ones with a daily budget.
    pub(super) fn local_days_elsewhere(&self, day: u32, others: &PaidDays) -> BTreeMap<LocalDay, Micros> {
        let earlier = others.range(..day).flat_map(|(_, paid)| paid);
        let later = others.range(day + 1..).flat_map(|(_, paid)| paid).filter(|paid| self.has_daily_budget(paid));
        let mut local_days = BTreeMap::new();
        earlier.chain(later).for_each(|paid| *local_days.entry(paid.local_day).or_default() += paid.micros);
        local_days
    }

    /// The part of [`World::local_days_elsewhere`] that is on later days.
    pub(super) fn later_local_days(&self, day: u32, others: &PaidDays) -> BTreeMap<LocalDay, Micros> {
        self.local_days_elsewhere(day, &others.range(day + 1..).map(|(day, paid)| (*day, paid.clone())).collect())
    }

    /// Bills the day's clicks. The earlier days among `others` come first, and the later ones must still fit.
    pub(super) fn naive_bill(&self, day: u32, clicks: &[Click], others: &PaidDays) -> Vec<Paid> {
        let mut clicks = Vec::from_iter(clicks.iter().filter(|click| click.day() == day && click.is_billable()));
        clicks.sort_by_key(|own| (self.terms_at(own.at_ms), own.minute(), own.ad_id, Reverse(self.price_of(own))));
        let mut local_days = self.local_days_elsewhere(day, others);
        let later_days = self.later_local_days(day, others);
        let mut spent_micros = sum(others.range(..day).flat_map(|(_, paid)| paid));
        let (mut bill, mut closed) = (Vec::new(), BTreeSet::new());
        for click in clicks {
            let (place, micros) = (self.terms_at(click.at_ms), self.price_of(click));
            let (terms, local_day): (&Terms, _) = (&self.terms[place], self.zone.day(click.minute()));
            let paid = Paid { terms: place, local_day, micros };
            let mut so_far_micros = spent_micros;
            let fits = [&paid].into_iter().chain(others.range(day + 1..).flat_map(|(_, paid)| paid)).all(|paid| {
                so_far_micros += paid.micros;
                so_far_micros <= self.terms[paid.terms].budget_micros
            });
            let of_day_micros = local_days.entry(local_day).or_default();
            let mut so_far_micros = *of_day_micros - later_days.get(&local_day).copied().unwrap_or(0);
            let later = others.range(day + 1..).flat_map(|(_, paid)| paid);
            let later = later.filter(|later| later.local_day == local_day && self.has_daily_budget(later));
            let fits_day = !self.has_daily_budget(&paid)
                || [&paid].into_iter().chain(later).all(|paid| {
                    so_far_micros += paid.micros;
                    Some(so_far_micros) <= self.terms[paid.terms].daily_budget_micros()
                });
            let line = (place, terms.daily_budget_micros().map(|_| local_day));
            if fits && fits_day && !terms.is_stopped && !closed.contains(&line) {
                spent_micros += micros;
                *of_day_micros += micros;
                bill.push(paid);
            } else {
                closed.insert(line);
            }
        }
        bill
    }

    /// What all days are billed once those that are due have run, in their order. A draft of an open day is ignored.
    pub(super) fn next_bills(&self) -> PaidDays {
        let handed_over = self.runs.iter().filter(|(_, run)| run.is_handed_over);
        let mut bills = PaidDays::from_iter(handed_over.map(|(day, run)| (*day, run.paid.clone())));
        for day in self.due_days() {
            let bill = self.naive_bill(day, &self.clicks, &bills);
            bills.insert(day, bill);
        }
        bills
    }
}
