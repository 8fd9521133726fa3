//! The billed clicks of a final run, read back from the archive in the order of their arrival.
//! An audit reads them so, by SQL, and shares no code with the tasks that made the roots.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_archive::ArchiveStore;
use clicktally_database::billing::{Cut, FinalLine, ManifestFile, cuts_of_run};
use clicktally_database::catalog::all_terms;
use clicktally_database::{Database, Day};
use clicktally_proof::{ClickRecord, DayRecord, Hash};
use clicktally_proto::assignment::Assignments;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_proto::money::Micros;
use futures::StreamExt;

use crate::batch::{BatchOptions, RunFiles, arrived_texts, verify_files};
use crate::bill::{TermsInterval, TermsTimeline};
use crate::engines::{BilledCount, DayVerdicts};
use crate::error::{BillingError, bigint, unsigned};

/// All clicks of the line's day, terms and price that are billed, as of its revision.
pub(super) fn billed_clicks(line: &FinalLine) -> Result<u64, BillingError> {
    unsigned(line.clicks.saturating_add(bigint(line.billed_before, "clicks")?), "clicks of a final document")
}

/// Builds the line's record for the tree of proofs. `clicks_root` is the Merkle root over the line's billed clicks.
pub(super) fn record_of(line: &FinalLine, clicks_root: Hash) -> Result<DayRecord, BillingError> {
    let number = |value: i32| u32::try_from(value).map_err(|_| BillingError::Overflow("a revision or a line"));
    Ok(DayRecord {
        day: line.day.date(),
        revision: number(line.revision)?,
        line: number(line.line)?,
        campaign: line.campaign.clone(),
        currency: line.currency.to_string(),
        price_micros: line.price_micros,
        clicks: billed_clicks(line)?,
        billed_before: line.billed_before,
        clicks_root,
    })
}

/// The files and terms of a final run.
pub(super) struct BilledRun<'a> {
    store: &'a ArchiveStore,
    options: &'a BatchOptions,
    day: Day,
    /// The run's click files.
    files: Vec<ManifestFile>,
    verdicts: Arc<DayVerdicts>,
    terms: Vec<TermsInterval>,
    assignments: Assignments,
    texts_without_id: Vec<(i64, String)>,
    cuts: Vec<Cut>,
}

impl BilledRun<'_> {
    /// Opens a final run. `only` limits it to one campaign, given with its group.
    ///
    /// # Errors
    /// `FileChanged`.
    pub(super) async fn open<'a>(
        database: &Database,
        store: &'a ArchiveStore,
        (day, revision): (Day, i32),
        only: Option<(CampaignId, GroupId)>,
        options: &'a BatchOptions,
    ) -> Result<BilledRun<'a>, BillingError> {
        let run = RunFiles::of_run(database, day, revision).await?;
        let verdicts = run.read_verdicts(store, options).await?;
        let RunFiles { clicks: mut files, assignments, .. } = run;
        if let Some((_, group)) = only.filter(|(campaign_id, _)| !assignments.has_foreign_clicks(*campaign_id)) {
            files.retain(|file| file.shard.group() == group);
        }
        verify_files(store, &files).await?;
        let texts_without_id = arrived_texts(store, day, &files, options).await?.without_id(database, false).await?;
        let terms = TermsTimeline::new(all_terms(database).await?).intervals();
        let cuts = cuts_of_run(database, day, revision, only.map(|(campaign_id, _)| campaign_id.cast_signed())).await?;
        Ok(BilledRun { store, options, day, files, verdicts, terms, assignments, texts_without_id, cuts })
    }

    /// Hands over the clicks of each line, one line after the other, with the line's place in `lines`.
    ///
    /// # Errors
    /// `ClicksMissing`; `Regrouped`.
    pub(super) async fn for_each(
        &self,
        lines: &[FinalLine],
        mut take: impl FnMut(usize, ClickRecord),
    ) -> Result<(), BillingError> {
        let count = |line: &FinalLine| {
            let FinalLine { campaign_id, terms_revision, price_micros, .. } = *line;
            Ok(BilledCount { campaign_id, terms_revision, price_micros, clicks: billed_clicks(line)? })
        };
        let counts: Vec<BilledCount> = lines.iter().map(count).collect::<Result<_, BillingError>>()?;
        let places: BTreeMap<(i64, i64, Micros), usize> = counts
            .iter()
            .enumerate()
            .map(|(place, count)| ((count.campaign_id, count.terms_revision, count.price_micros), place))
            .collect();
        let mut found = vec![0_u64; lines.len()];
        let (mut groups, mut open) = (vec![None; lines.len()], None);
        let spans_groups =
            lines.iter().any(|line| self.assignments.has_foreign_clicks(line.campaign_id.cast_unsigned()));
        for files in self.files.chunk_by(|a, b| spans_groups || a.shard.group() == b.shard.group()) {
            let group = files[0].shard.group();
            let files: Vec<&ManifestFile> = files.iter().collect();
            let span = self.day.start_ms()..self.day.end_ms();
            let mut query = self.options.query(self.store, &files, span).await?;
            query.leave_out(&self.texts_without_id);
            query.judge_by(&self.verdicts).await?;
            let mut pieces = query.billed(&self.terms, &self.assignments, &counts, &self.cuts).await?;
            while let Some(piece) = pieces.next().await {
                for (key, mut click) in piece? {
                    let unasked = || BillingError::Worker(format!("the query gave a click of no line: {key:?}"));
                    let place = *places.get(&key).ok_or_else(unasked)?;
                    // Each group is sorted separately, so clicks of two groups would not be in the order that a proof
                    // needs.
                    if *groups[place].get_or_insert(group) != group {
                        return Err(BillingError::Regrouped { day: self.day, campaign: lines[place].campaign.clone() });
                    }
                    let is_continued = open.replace(place) == Some(place);
                    assert!(is_continued || found[place] == 0, "a line's clicks come together, so it gets one root");
                    click.campaign.clone_from(&lines[place].campaign);
                    found[place] += 1;
                    take(place, click);
                }
            }
        }
        for ((line, count), found) in lines.iter().zip(&counts).zip(found) {
            if found != count.clicks {
                return Err(BillingError::ClicksMissing {
                    day: self.day,
                    campaign: line.campaign.clone(),
                    terms_revision: line.terms_revision,
                    billed: count.clicks,
                    found,
                });
            }
        }
        Ok(())
    }
}
