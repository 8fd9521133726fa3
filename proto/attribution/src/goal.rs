//! The kind of a conversion, such as `purchase`, and which kinds have results of their own.

use std::cmp::Reverse;
use std::collections::BTreeSet;

const GOAL_BYTES_MAX: usize = 64;
/// For an advertiser and a day, besides [`OTHER_GOAL`]. A shop's visitors can send any goal.
pub const GOALS_MAX: usize = 20;

/// Holds the conversions of the goals that [`KeptGoals`] leaves out.
pub const OTHER_GOAL: &str = "other";
/// Follows the name of a field that fails [`is_valid_goal`].
pub const GOAL_RULE: &str = "must have at most 64 bytes, and no control character";

/// An empty text is valid, and means no goal.
pub fn is_valid_goal(text: &str) -> bool {
    text.len() <= GOAL_BYTES_MAX && !text.contains(char::is_control)
}

/// The most frequent goals of an advertiser's day. Byte order breaks ties.
#[derive(Debug, Default)]
pub struct KeptGoals(BTreeSet<(Reverse<u64>, String)>);

impl KeptGoals {
    /// Takes each goal once, with all its conversions.
    pub fn add(&mut self, goal: String, conversions: u64) {
        if !goal.is_empty() && goal != OTHER_GOAL {
            self.0.insert((Reverse(conversions), goal));
        }
        if self.0.len() > GOALS_MAX {
            self.0.pop_last();
        }
    }

    /// The most frequent first.
    pub fn into_goals(self) -> impl Iterator<Item = String> {
        self.0.into_iter().map(|(_, goal)| goal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_frequent_goals_are_kept_and_names_break_ties() {
        let rare = Vec::from_iter((10..40).map(|number| format!("goal-{number}")));
        let mut kept = KeptGoals::default();
        rare.iter().rev().for_each(|goal| kept.add(goal.clone(), 1));
        ["signup", "", OTHER_GOAL].into_iter().for_each(|goal| kept.add(goal.to_owned(), 2));
        let expected = ["signup"].into_iter().chain(rare[..GOALS_MAX - 1].iter().map(String::as_str));
        assert_eq!(Vec::from_iter(kept.into_goals()), Vec::from_iter(expected));
    }
}
