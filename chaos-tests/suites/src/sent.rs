//! What one or more loads have sent, and what must therefore be counted.

use std::collections::BTreeSet;

use clicktally_agent::load::LoadSummary;

use crate::oracle::Counts;

#[derive(Debug, Clone, Default)]
pub struct Sent {
    /// What the stream must count.
    pub counts: Counts,
    /// The producers' own ids of all clicks that the log must hold, with their campaigns.
    pub events: BTreeSet<(u64, String)>,
    /// Everything, repeats included.
    pub clicks: u64,
    pub unique_valid: u64,
    /// Valid clicks that are so late that the stream does not count them.
    pub late_beyond: u64,
    /// Records and HTTP clicks that cannot be read, with the records that were sent again.
    pub malformed: u64,
}

impl Sent {
    pub fn add(&mut self, summary: &LoadSummary) {
        for line in summary.tally.expected() {
            *self.counts.entry((line.ad_id, line.minute)).or_default() += line.clicks;
        }
        self.events.extend(summary.tally.events.iter().cloned());
        self.clicks += summary.sent;
        self.unique_valid += summary.unique_valid;
        self.late_beyond += summary.late_beyond;
        self.malformed += summary.malformed + summary.malformed_repeats;
    }

    /// A valid click that is on time.
    pub fn add_click(&mut self, campaign_id: u64, event_id: String, ad_id: u64, minute: u64) {
        *self.counts.entry((ad_id, minute)).or_default() += 1;
        self.events.insert((campaign_id, event_id));
        self.clicks += 1;
        self.unique_valid += 1;
    }

    pub fn merge(&mut self, other: &Sent) {
        for (key, clicks) in &other.counts {
            *self.counts.entry(*key).or_default() += clicks;
        }
        self.events.extend(other.events.iter().cloned());
        self.clicks += other.clicks;
        self.unique_valid += other.unique_valid;
        self.late_beyond += other.late_beyond;
        self.malformed += other.malformed;
    }

    /// The minutes that have counted clicks, once for each ad.
    pub fn minutes(&self) -> impl Iterator<Item = u64> {
        self.counts.keys().map(|(_, minute)| *minute)
    }

    pub fn counted(&self) -> u64 {
        self.counts.values().sum()
    }
}

impl From<&LoadSummary> for Sent {
    fn from(summary: &LoadSummary) -> Sent {
        let mut sent = Sent::default();
        sent.add(summary);
        sent
    }
}
