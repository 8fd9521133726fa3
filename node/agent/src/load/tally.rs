//! What should be counted, by the generator's own knowledge. Deliberately naive, and free of the system's counting
//! code.

use std::collections::{BTreeMap, HashSet};
use std::io::Write;
use std::path::Path;

use anyhow::Context;
use clicktally_proto::identity::id_text::id_of;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::plan::{Fate, PlannedClick};

/// How often an ad is to be counted in a minute since the Unix epoch: distinct, valid, in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExpectedCount {
    pub ad_id: u64,
    pub minute: u64,
    pub clicks: u64,
}

/// The same as a line of the expectation.
#[derive(Debug, Serialize, Deserialize)]
struct WrittenCount {
    /// A number, or a text.
    ad_id: Value,
    minute: u64,
    clicks: u64,
}

#[derive(Debug, Clone, Default)]
pub struct Tally {
    counts: BTreeMap<(u64, u64), u64>,
    /// The texts of the ads that have one.
    texts: BTreeMap<u64, String>,
    /// Everything sent, repeats and malformed ones included.
    pub sent: u64,
    /// Distinct valid clicks, those beyond the horizon included: what an invoice holds.
    pub unique_valid: u64,
    pub duplicates: u64,
    pub invalid: u64,
    pub malformed: u64,
    /// The unique valid clicks that are late but counted.
    pub late_counted: u64,
    /// The unique valid clicks that are beyond the horizon: in no stream count.
    pub late_beyond: u64,
    /// Every click that the log must hold once all is acknowledged: by its campaign and its producer's own id, at
    /// either door. Empty in a tally [without events](Tally::without_events).
    pub events: HashSet<(u64, String)>,
    /// `events` stays empty, and only the planned fate marks a duplicate.
    skips_events: bool,
    /// `counts` and `texts` stay empty.
    skips_counts: bool,
}

impl Tally {
    /// A tally of generated clicks that keeps no ids, because the plan marks each duplicate. The counts by ad and
    /// minute are kept only if `keeps_counts`.
    pub fn without_events(keeps_counts: bool) -> Tally {
        Tally { skips_events: true, skips_counts: !keeps_counts, ..Tally::default() }
    }

    pub fn add(&mut self, click: &PlannedClick) {
        if !click.ad_text.is_empty() && !self.skips_counts {
            self.texts.entry(click.ad_id).or_insert_with(|| click.ad_text.clone());
        }
        self.add_click(click.fate, click.campaign_id, &click.event_id, click.ad_id, click.event_time_ms);
    }

    pub fn add_click(&mut self, fate: Fate, campaign_id: u64, event_id: &str, ad_id: u64, event_time_ms: u64) {
        self.sent += 1;
        if fate != Fate::Malformed && !self.skips_events {
            // The first click of an event is the one that is judged, as in the product.
            if !self.events.insert((campaign_id, event_id.to_owned())) {
                self.duplicates += 1;
                return;
            }
        }
        match fate {
            Fate::Malformed => self.malformed += 1,
            Fate::Duplicate => self.duplicates += 1,
            Fate::Invalid => self.invalid += 1,
            Fate::BeyondHorizon => {
                self.unique_valid += 1;
                self.late_beyond += 1;
            }
            Fate::Counted | Fate::LateCounted => {
                self.unique_valid += 1;
                self.late_counted += u64::from(fate == Fate::LateCounted);
                if !self.skips_counts {
                    *self.counts.entry((ad_id, event_time_ms / 60_000)).or_default() += 1;
                }
            }
        }
    }

    /// Sum of all expected counts.
    pub fn counted(&self) -> u64 {
        self.unique_valid - self.late_beyond
    }

    /// In order of ad and minute.
    pub fn expected(&self) -> impl Iterator<Item = ExpectedCount> {
        self.counts.iter().map(|(&(ad_id, minute), &clicks)| ExpectedCount { ad_id, minute, clicks })
    }

    /// Writes the expectation as JSON lines.
    pub fn write(&self, path: &Path) -> anyhow::Result<()> {
        let write = || -> anyhow::Result<()> {
            let mut file = std::io::BufWriter::new(std::fs::File::create(path)?);
            for ExpectedCount { ad_id, minute, clicks } in self.expected() {
                let ad_id = self.texts.get(&ad_id).map_or_else(|| ad_id.into(), |text| text.as_str().into());
                serde_json::to_writer(&mut file, &WrittenCount { ad_id, minute, clicks })?;
                file.write_all(b"\n")?;
            }
            file.flush()?;
            Ok(())
        };
        write().with_context(|| format!("cannot write the expectation to {}", path.display()))
    }
}

/// Reads what [`Tally::write`] wrote.
pub fn read_expected(path: &Path) -> anyhow::Result<Vec<ExpectedCount>> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    let read = |line: &str| {
        let WrittenCount { ad_id, minute, clicks } = serde_json::from_str(line)?;
        let written = ad_id.as_str().map_or_else(|| ad_id.to_string(), str::to_owned);
        Ok(ExpectedCount { ad_id: id_of(&written)?, minute, clicks })
    };
    text.lines().map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::super::plan::DoorKind;
    use super::*;

    #[test]
    fn a_repeated_event_id_counts_once_whatever_its_second_click_says() {
        let click = |event_id: &str, fate, ad_id| PlannedClick {
            door: DoorKind::Http,
            fate,
            event_id: event_id.to_owned(),
            ad_id,
            campaign_id: 1,
            ad_text: String::new(),
            campaign_text: String::new(),
            event_time_ms: 60_000,
            user_agent: "".into(),
            country: "".into(),
            device_type: "".into(),
            region: String::new(),
            ad_format: String::new(),
            impression_token: String::new(),
            publisher: String::new(),
            consent: String::new(),
            ip_address: String::new(),
            user_id: String::new(),
            cost_per_click_micros: 0,
        };
        let mut tally = Tally::default();
        for click in [
            click("a", Fate::Counted, 1),
            click("a", Fate::Counted, 2),
            click("b", Fate::Invalid, 1),
            click("b", Fate::Counted, 1),
        ] {
            tally.add(&click);
        }
        let expected: Vec<_> = tally.expected().map(|count| (count.ad_id, count.clicks)).collect();
        assert_eq!(expected, [(1, 1)]);
        assert_eq!((tally.sent, tally.unique_valid, tally.invalid, tally.duplicates), (4, 1, 1, 2));
    }
}
