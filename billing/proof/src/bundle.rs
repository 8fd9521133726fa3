//! Everything that a third party needs to verify one invoice line, as JSON: a signed checkpoint, the daily records that
//! sum to the line, each with its proof, and their clicks.

use std::collections::HashSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chrono::NaiveDate;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::checkpoint::Checkpoint;
use crate::merkle::Hash;
use crate::note::{NoteError, PublicKey};
use crate::records::{ClickRecord, DayRecord, read_hash};
use crate::root_builder::RootBuilder;
use crate::verify::{ProofError, verify_inclusion};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProofBundle {
    /// A signed note (C2SP tlog-checkpoint).
    pub checkpoint: String,
    /// The proofs of the line's records, ordered by day, revision and line.
    pub days: Vec<DayProof>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DayProof {
    /// The text of a [`DayRecord`].
    pub record: String,
    /// The number of the record among all of the checkpoint, from 0.
    pub index: u64,
    /// Hashes in base64, from the record up to the root.
    pub proof: Vec<String>,
    /// The texts of the [`ClickRecord`]s, in the order of their arrival.
    pub clicks: Vec<String>,
}

/// The facts about an invoice line that a verified bundle proves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProvenLine {
    pub campaign: String,
    pub currency: String,
    pub price_micros: i64,
    pub first_day: NaiveDate,
    pub last_day: NaiveDate,
    /// The line's clicks. They and the amount are negative for a credit note.
    pub clicks: i64,
    pub amount_micros: i64,
}

/// Why a bundle fails verification.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BundleError {
    #[error("the file is not a proof as clicktally writes it: if an editor has reformatted it, get the original again")]
    Form,
    #[error("the checkpoint: {0}")]
    Checkpoint(#[from] NoteError),
    #[error("{0} is not among the days of the checkpoint: {1}")]
    Day(NaiveDate, ProofError),
    #[error("{0} is of another campaign, currency or price, or is out of order")]
    OtherLine(NaiveDate),
    #[error("click {1} of {0} is of another day or campaign, or is out of order")]
    Click(NaiveDate, usize),
    #[error("click {1} of {0} is billed twice")]
    Twice(NaiveDate, usize),
    #[error("the clicks of {0} are not those that were billed")]
    Clicks(NaiveDate),
    #[error("what was signed earlier was changed later: {0}")]
    Changed(ProofError),
    #[error("the amount is larger than any invoice")]
    Amount,
}

impl ProofBundle {
    /// # Errors
    /// `Form`, also for equivalent JSON that is formatted differently.
    pub fn read(text: &str) -> Result<ProofBundle, BundleError> {
        let bundle: ProofBundle = serde_json::from_str(text).map_err(|_| BundleError::Form)?;
        if bundle.written() == text { Ok(bundle) } else { Err(BundleError::Form) }
    }

    /// One line of JSON.
    pub fn written(&self) -> String {
        serde_json::to_string(self).expect("texts and numbers are JSON") + "\n"
    }

    /// Checks the signature, then each day and its clicks. `key` must be known from elsewhere.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify(&self, key: &PublicKey) -> Result<ProvenLine, BundleError> {
        let checkpoint = Checkpoint::open(&self.checkpoint, key)?;
        let days: Option<Vec<DayRecord>> = self.days.iter().map(|day| DayRecord::read(&day.record)).collect();
        let days = days.ok_or(BundleError::Form)?;
        let (Some(first), Some(last)) = (days.first(), days.last()) else { return Err(BundleError::Form) };
        let line = |day: &DayRecord| (day.campaign.clone(), day.currency.clone(), day.price_micros);
        let place = |day: &DayRecord| (day.day, day.revision, day.line);
        for pair in days.windows(2) {
            if line(&pair[1]) != line(first) || place(&pair[0]) >= place(&pair[1]) {
                return Err(BundleError::OtherLine(pair[1].day));
            }
        }
        // A revision has each click once. A later one repeats those of the earlier ones.
        let mut billed = HashSet::new();
        let mut revision = (first.day, first.revision);
        for (day, proof) in days.iter().zip(&self.days) {
            proof.verify_record(day, &checkpoint)?;
            if revision != (day.day, day.revision) {
                (revision, billed) = ((day.day, day.revision), HashSet::new());
            }
            proof.verify_clicks(day, &mut billed)?;
        }
        let clicks: i128 = days.iter().map(DayRecord::added_clicks).sum();
        let amount_micros = clicks.checked_mul(first.price_micros.into()).ok_or(BundleError::Amount)?;
        Ok(ProvenLine {
            campaign: first.campaign.clone(),
            currency: first.currency.clone(),
            price_micros: first.price_micros,
            first_day: first.day,
            last_day: last.day,
            clicks: i64::try_from(clicks).map_err(|_| BundleError::Amount)?,
            amount_micros: i64::try_from(amount_micros).map_err(|_| BundleError::Amount)?,
        })
    }
}

impl DayProof {
    /// `record` is the text of a [`DayRecord`], and `proof` leads from it to the root.
    pub fn new(record: String, index: u64, proof: &[Hash], clicks: &[ClickRecord]) -> DayProof {
        let proof = proof.iter().map(|hash| STANDARD.encode(hash)).collect();
        DayProof { record, index, proof, clicks: clicks.iter().map(ToString::to_string).collect() }
    }

    fn verify_record(&self, day: &DayRecord, checkpoint: &Checkpoint) -> Result<(), BundleError> {
        let hashes: Option<Vec<Hash>> = self.proof.iter().map(|hash| read_hash(hash)).collect();
        let hashes = hashes.ok_or(BundleError::Form)?;
        verify_inclusion(&day.leaf(), self.index, checkpoint.size, &hashes, &checkpoint.root)
            .map_err(|error| BundleError::Day(day.day, error))
    }

    fn verify_clicks(&self, day: &DayRecord, billed: &mut HashSet<(u64, Option<Hash>)>) -> Result<(), BundleError> {
        let (mut clicks, mut last) = (RootBuilder::default(), None);
        for (number, text) in self.clicks.iter().enumerate() {
            let click = ClickRecord::read(text).filter(|click| click.is_of(day));
            let click = click.filter(|click| last.is_none_or(|last| last < click.position()));
            let click = click.ok_or(BundleError::Click(day.day, number))?;
            if !billed.insert((click.click_id, click.event_hash)) {
                return Err(BundleError::Twice(day.day, number));
            }
            last = Some(click.position());
            clicks.add(click.leaf());
        }
        let is_shown = (clicks.leaves(), clicks.root()) == (day.clicks, day.clicks_root);
        if is_shown { Ok(()) } else { Err(BundleError::Clicks(day.day)) }
    }
}
