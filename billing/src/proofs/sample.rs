//! An auditor's sample of what was billed.
//!
//! If none of its clicks is wrong, then with the given confidence less than the tolerable share of all clicks is.
//! Anybody can draw it again: billed clicks are numbered from 0 in the order of day, campaign id, terms and arrival,
//! and draw `i` is the number SHA-256(`seed/i`) modulo all clicks, from the first 8 bytes, big-endian. What was drawn
//! before is left out.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive::ArchiveStore;
use clicktally_database::billing::{BilledLine, FinalLine, newest_lines};
use clicktally_database::{Database, Day};
use clicktally_proof::RootBuilder;
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::audit::{AuditedClick, require_leaf};
use super::billed_clicks::{BilledRun, billed_clicks};
use crate::batch::BatchOptions;
use crate::error::BillingError;
use crate::period::Period;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Sample {
    pub period: String,
    pub seed: String,
    /// Number of clicks that are currently billed for the period.
    pub billed_clicks: u64,
    /// How many were drawn.
    pub size: usize,
    pub clicks: Vec<SampledClick>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SampledClick {
    /// The click's ordinal among all billed clicks.
    pub number: u64,
    pub day: Day,
    pub campaign: String,
    /// The leaf of the tree of proofs that covers it; none if the day is not proven yet.
    pub leaf: Option<u64>,
    #[serde(flatten)]
    pub click: AuditedClick,
}

/// The size of an attribute sample that expects no errors. `confidence` and the `tolerable` error rate are both between
/// 0 and 1.
pub fn sample_size(confidence: f64, tolerable: f64) -> u64 {
    assert!((0.0..1.0).contains(&confidence) && tolerable > 0.0, "both are shares");
    (-(1.0 - confidence).ln() / tolerable).ceil() as u64
}

/// The numbers of `size` different clicks among `all`, counted from 0. The same seed gives the same numbers.
pub fn draw(seed: &str, size: u64, all: u64) -> BTreeSet<u64> {
    let mut drawn = BTreeSet::new();
    for draw in 0_u64.. {
        if drawn.len() as u64 >= size.min(all) {
            break;
        }
        let hash = Sha256::digest(format!("{seed}/{draw}"));
        let number = hash.iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte));
        drawn.insert(number % all);
    }
    drawn
}

/// Draws clicks, and finds them in the archive. The whole line of each is counted again, and compared with its proof.
///
/// # Errors
/// `ClicksMissing`, `FileChanged` and `ProofDiffers` for an archive that is not as it was; `Regrouped`.
#[clicktally_proto::boxed]
pub async fn sample(
    database: &Database,
    store: &ArchiveStore,
    period: Period,
    (seed, size): (&str, u64),
    options: &BatchOptions,
) -> Result<Sample, BillingError> {
    let _held = database.hold_archive_files().await?;
    let mut all = 0;
    let mut numbered: Vec<(u64, BilledLine)> = Vec::new();
    for billed in newest_lines(database, period.first(), period.last()).await? {
        let clicks = billed_clicks(&billed.line)?;
        numbered.push((all, billed));
        all += clicks;
    }
    let drawn = draw(seed, size, all);
    let mut runs: BTreeMap<(Day, i32), Vec<(u64, BilledLine)>> = BTreeMap::new();
    for (first, billed) in numbered {
        if drawn.range(first..first + billed_clicks(&billed.line)?).next().is_some() {
            runs.entry((billed.line.day, billed.line.revision)).or_default().push((first, billed));
        }
    }
    let mut clicks = Vec::new();
    for (run, billed) in runs {
        let lines: Vec<FinalLine> = billed.iter().map(|(_, billed)| billed.line.clone()).collect();
        let mut trees: Vec<RootBuilder> = lines.iter().map(|_| RootBuilder::default()).collect();
        let archived = BilledRun::open(database, store, run, None, options).await?;
        let take = |place: usize, click: clicktally_proof::ClickRecord| {
            let (first, BilledLine { line, leaf }) = &billed[place];
            let number = first + trees[place].leaves();
            trees[place].add(click.leaf());
            if drawn.contains(&number) {
                let (campaign, leaf) = (line.campaign.clone(), leaf.as_ref().map(|(leaf, _)| *leaf));
                clicks.push(SampledClick { number, day: line.day, campaign, leaf, click: AuditedClick::of(&click) });
            }
        };
        archived.for_each(&lines, take).await?;
        for ((_, billed), tree) in billed.iter().zip(trees) {
            require_leaf(&billed.line, billed.leaf.as_ref(), tree)?;
        }
    }
    clicks.sort_by_key(|click| click.number);
    assert_eq!(clicks.len(), drawn.len(), "each number is that of one billed click");
    Ok(Sample { period: period.to_string(), seed: seed.to_owned(), billed_clicks: all, size: clicks.len(), clicks })
}
