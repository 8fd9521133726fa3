//! The kind of a conversion, such as `purchase`, and which kinds have results of their own.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const GOAL_BYTES_MAX: usize = 64;
/// For an advertiser and a day, besides [`OTHER_GOAL`]. A shop's visitors can send any goal.
const GOALS_MAX: usize = 20;

/// Holds the conversions of the goals that [`kept_goals`] leaves out.
pub const OTHER_GOAL: &str = "other";
/// Follows the name of a field that fails [`is_valid_goal`].
pub const GOAL_RULE: &str = "must have at most 64 bytes, and no control character";

/// An empty text is valid, and means no goal.
pub fn is_valid_goal(text: &str) -> bool {
    text.len() <= GOAL_BYTES_MAX && !text.contains(char::is_control)
}

/// Takes the goal of each conversion of an advertiser's day, and returns the most frequent ones. Byte order breaks ties.
pub fn kept_goals<'a>(goals: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for goal in goals.filter(|goal| !goal.is_empty() && *goal != OTHER_GOAL) {
        *counts.entry(goal).or_default() += 1;
    }
    let mut ranked = Vec::from_iter(counts);
    ranked.sort_by_key(|(_, conversions)| Reverse(*conversions));
    ranked.into_iter().take(GOALS_MAX).map(|(goal, _)| goal).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_frequent_goals_are_kept_and_names_break_ties() {
        let rare = Vec::from_iter((10..40).map(|number| format!("goal-{number}")));
        let sent = rare.iter().rev().map(String::as_str).chain(["signup", "", OTHER_GOAL].repeat(2));
        let expected = rare[..GOALS_MAX - 1].iter().map(String::as_str).chain(["signup"]);
        assert_eq!(kept_goals(sent), BTreeSet::from_iter(expected));
    }
}
