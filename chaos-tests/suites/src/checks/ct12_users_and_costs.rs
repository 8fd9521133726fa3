//! CT-12: each row's unique users are within the sketch's bound of the exact number, and its costs are exact.

use std::collections::{BTreeMap, BTreeSet};

use super::{Invariant, Violation};
use crate::database::{AdMinute, ShownCosts};
use crate::oracle::{Measures, RowKey};

/// Five standard errors (1.04 / √4096 each) never occur in practice. Two more users are allowed either way, because a
/// collision among few users exceeds that.
const ERROR_PER_MILLE_MAX: u64 = 5 * 16 + 2;
const ERROR_USERS_MIN: u64 = 2;

pub fn check(exact: &BTreeMap<RowKey, Measures>, rows: &[AdMinute]) -> Vec<Violation> {
    let stored: BTreeMap<RowKey, &AdMinute> = rows.iter().map(|row| (row.key(), row)).collect();
    let keys: BTreeSet<&RowKey> = exact.keys().chain(stored.keys()).collect();
    let none = (Measures::default(), AdMinute { unique_users: Some(0), ..AdMinute::default() });
    let details = keys.into_iter().flat_map(|key| {
        let exact = exact.get(key).unwrap_or(&none.0);
        let row = stored.get(key).copied().unwrap_or(&none.1);
        let (minute, ad, campaign, labels) = key;
        check_row(exact, row)
            .into_iter()
            .map(move |detail| format!("ad {ad} of campaign {campaign}, minute {minute}, {labels}: {detail}"))
    });
    details.map(|detail| Violation { invariant: Invariant::UsersAndCosts, detail }).collect()
}

pub fn is_within_bound(estimate: u64, exact: u64) -> bool {
    estimate.abs_diff(exact) <= ERROR_USERS_MIN + exact * ERROR_PER_MILLE_MAX / 1_000
}

fn check_row(exact: &Measures, row: &AdMinute) -> Vec<String> {
    let mut details = Vec::new();
    match row.unique_users {
        Some(users) if is_within_bound(users.unsigned_abs(), exact.users) => {}
        // Answers give no figure for clicks without user ids.
        None if exact.users == 0 => {}
        users => details.push(format!("{users:?} unique users, {} exactly", exact.users)),
    }
    let costs = (row.cost_sum_micros, row.cost_count.unsigned_abs());
    let expected = (exact.cost_sum_micros, exact.cost_count);
    match row.shown_costs {
        ShownCosts::SumAndCount if costs != expected => {
            details.push(format!("cost sum and count {costs:?}, {expected:?} expected"));
        }
        ShownCosts::Average(average)
            if average != exact.cost_sum_micros.checked_div(exact.cost_count.cast_signed()) =>
        {
            details.push(format!("average cost {average:?}, where sum and count are {expected:?}"));
        }
        _ => {}
    }
    details
}
