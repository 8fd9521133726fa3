//! How many records the subjects of a request match, and which subjects match none.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::subject::SubjectHash;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Matched {
    /// Clicks, conversions, verdicts and malformed records, with duplicates.
    pub records: u64,
    pub unmatched_subjects: u64,
    /// Their positions among the request's different subjects, from 1. A list of requests has only the first ones.
    pub unmatched: Vec<u32>,
}

/// Counts records for many requests in one pass.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// Records by subject, and by the smaller subjects of the same record. So a request counts a record only once.
    records: BTreeMap<SubjectHash, BTreeMap<Vec<SubjectHash>, u64>>,
}

impl Tally {
    /// Adds one record that matches these subjects.
    pub fn add(&mut self, mut subjects: Vec<SubjectHash>) {
        subjects.sort_unstable();
        subjects.dedup();
        for (place, subject) in subjects.iter().enumerate() {
            *self.records.entry(*subject).or_default().entry(subjects[..place].to_vec()).or_default() += 1;
        }
    }

    pub fn merge(&mut self, other: Tally) {
        for (subject, counts) in other.records {
            let own = self.records.entry(subject).or_default();
            counts.into_iter().for_each(|(smaller, count)| *own.entry(smaller).or_default() += count);
        }
    }

    /// `request`: its different subjects, in its order.
    pub fn matched(&self, request: &[SubjectHash]) -> Matched {
        let own: BTreeSet<&SubjectHash> = request.iter().collect();
        let counts = request.iter().filter_map(|subject| self.records.get(subject)).flatten();
        let counts = counts.filter(|(smaller, _)| !smaller.iter().any(|other| own.contains(other)));
        let unmatched = (1..).zip(request).filter(|(_, subject)| !self.records.contains_key(*subject));
        let unmatched: Vec<u32> = unmatched.map(|(position, _)| position).collect();
        Matched { records: counts.map(|(_, count)| count).sum(), unmatched_subjects: unmatched.len() as u64, unmatched }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_request_counts_a_record_once_and_names_its_unmatched_subjects() {
        let [user, address, unknown] = [1, 2, 3].map(|byte| SubjectHash([byte; 16]));
        let mut tally = Tally::default();
        [vec![address, user], vec![user, user], vec![address], vec![]].into_iter().for_each(|found| tally.add(found));
        let both = Matched { records: 3, unmatched_subjects: 1, unmatched: vec![2] };
        assert_eq!(tally.matched(&[address, unknown, user]), both);
        assert_eq!([user, address, unknown].map(|subject| tally.matched(&[subject]).records), [2, 2, 0]);
    }
}
