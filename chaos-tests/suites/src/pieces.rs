//! A long soak in pieces. Each piece is a whole run with a report of its own, so a soak that was stopped goes on after
//! its last piece that held.

use std::path::{Path, PathBuf};

use clicktally_chaos_report::{Outcome, Tally, grouped, read_record};

/// What the pieces in a folder come to, up to the first that has not held.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Pieces {
    pub held: u64,
    /// In the pieces that held.
    pub clicks: u64,
    pub faults: u64,
    /// The next piece has broken a promise. It is not repeated, so that its report stays.
    pub is_broken: bool,
}

impl Pieces {
    pub fn read(folder: &Path) -> Pieces {
        let mut pieces = Pieces::default();
        // A piece without a whole record is run again.
        while let Ok(record) = read_record(&pieces.next_folder(folder)) {
            let tally = Tally::of(&record);
            pieces.is_broken = tally.outcome() == Outcome::Broken;
            if tally.outcome() != Outcome::Held {
                break;
            }
            pieces.held += 1;
            pieces.clicks += record.samples.last().map_or(0, |sample| sample.clicks_sent);
            pieces.faults += tally.injected();
        }
        pieces
    }

    pub fn next_folder(&self, folder: &Path) -> PathBuf {
        folder.join(format!("piece-{}", self.held + 1))
    }

    pub fn sentence(&self) -> String {
        let (clicks, faults) = (grouped(self.clicks), grouped(self.faults));
        format!("Pieces that held: {}, with {clicks} clicks under {faults} faults.", self.held)
    }
}
