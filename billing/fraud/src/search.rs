//! Runs the rules and models over each network and each subject of a day.
//!
//! Only clicks that are not billed can get a verdict. So only the networks and subjects that have such a click are
//! judged, each with its whole day.

use std::convert::identity;

use clicktally_archive::ArchiveError;
use clicktally_archive::day::label_of_day;
use clicktally_archive::work::{Context, Dataset, Finished, Part, Planned, Task, Work, pieces_of};
use clicktally_archive_file::records::{Label, Put, click_id_of, click_key};
use clicktally_database::Day;
use clicktally_database::billing::ManifestFile;
use clicktally_fraud::erased::Erased;
use clicktally_fraud::judges::{Judged, Judges};
use clicktally_fraud::review::{COUNTERS, KeyReview};
use clicktally_fraud::settings::Thresholds;
use serde::{Deserialize, Serialize};

use crate::error::FraudError;
use crate::models::{self, ChosenModels};
use crate::ruling::{Case, Found};
use crate::sight::{CaseFacts, DENIALS, ERASED, NETWORKS, POPULARITY, SUBJECTS, Sight, SightInput, SightSummary};
use crate::verdicts::load_verdicts;

/// A task's memory as a multiple of its input size. It covers the records, their index and the findings.
const MEMORY_FACTOR: u64 = 4;
// The inputs of both tasks.
const UNBILLED: usize = 0;
const BILLED: usize = 1;
/// A third input, which only the task for networks has.
const POOLED: usize = 2;

type Sighted = Finished<SightSummary>;

/// What the pass over the files has written of a day.
pub(crate) struct Sightings {
    pub(crate) day: Day,
    /// The tasks with a file that no final run has billed.
    unbilled: Vec<Sighted>,
    billed: Vec<Sighted>,
}

pub(crate) struct Findings {
    /// Findings keyed by click id: a campaign, a shard and a [`Found`]. A click may have two findings, one for its
    /// network and one for its subject.
    pub(crate) records: Dataset,
    /// Number of clicks that were not judged, because they did not fit into memory.
    pub(crate) unjudged_clicks: u64,
}

impl Sightings {
    /// Collects the day's records from chunks of files. It reuses a chunk's kept `strays` output if that covers the
    /// day, and decodes the chunk otherwise.
    pub(crate) async fn of(
        work: &Work,
        day: Day,
        mut chunks: Vec<Planned<SightInput>>,
        is_unbilled: &(dyn Fn(&ManifestFile) -> bool + Sync),
    ) -> Result<Sightings, ArchiveError> {
        let number = label_of_day(SUBJECTS, day).1;
        let is_of_day = |(_, other): Label| other == number;
        // Give a rescore's tasks their own place. Each place keeps only its newest task, and the nightly run still
        // needs its own strays.
        chunks.iter_mut().filter(|chunk| chunk.task.is_rescore).for_each(|chunk| chunk.place.push_str("-rescore"));
        let names = chunks.iter().map(|chunk| chunk.kept_name("strays")).collect::<Result<Vec<_>, _>>()?;
        let mut kept = work.find::<SightSummary>(&names, &is_of_day).await?;
        let files = Vec::from_iter(chunks.iter().map(|chunk| chunk.task.pack.files.clone()));
        let mut due = Vec::new();
        for ((chunk, strays), kept) in chunks.into_iter().zip(names).zip(&mut kept) {
            kept.take_if(|kept| kept.output.large_days.contains(&number));
            if kept.is_none() {
                let task = Sight { input: chunk.task, day, strays };
                due.push(Planned { task, inputs: Vec::new(), day: chunk.day, place: chunk.place });
            }
        }
        let mut decoded = work.run(due).await?.into_iter();
        let mut sightings = Sightings { day, unbilled: Vec::new(), billed: Vec::new() };
        for (files, kept) in files.iter().zip(kept) {
            let task = kept.or_else(|| decoded.next()).expect("each chunk without strays was decoded");
            if !task.is_reused {
                work.options.verified.lock().extend(files.iter().map(|file| file.sha256.clone()));
            }
            if files.iter().any(is_unbilled) { &mut sightings.unbilled } else { &mut sightings.billed }.push(task);
        }
        Ok(sightings)
    }

    fn pieces(&self, kind: u8) -> Vec<Dataset> {
        [&self.unbilled, &self.billed].map(|tasks| pieces_of(tasks, label_of_day(kind, self.day))).into()
    }

    pub(crate) fn denials(&self) -> Dataset {
        self.pieces(DENIALS).concat()
    }

    /// The parts that have a click which is not billed.
    async fn parts(&self, work: &Work, kind: u8) -> Result<Vec<Part>, ArchiveError> {
        let mut parts = work.parts(self.day, self.pieces(kind), MEMORY_FACTOR).await?;
        parts.retain(|part| !part.inputs[UNBILLED].is_empty());
        Ok(parts)
    }

    async fn popularity(&self, work: &Work) -> Result<Vec<u64>, ArchiveError> {
        let parts = work.parts(self.day, vec![self.pieces(POPULARITY).concat()], 1).await?;
        let mut popularity = vec![0; COUNTERS];
        for task in work.run(parts.into_iter().map(|part| part.with(self.day, Popularity)).collect()).await? {
            popularity.iter_mut().zip(task.output).for_each(|(sum, clicks)| *sum += clicks);
        }
        Ok(popularity)
    }

    #[clicktally_proto::boxed]
    pub(crate) async fn find(
        &self,
        work: &Work,
        thresholds: Thresholds,
        models: ChosenModels,
    ) -> Result<Findings, ArchiveError> {
        let (day, mut parts) = (self.day, self.parts(work, NETWORKS).await?);
        let popularity = work.share(day, &self.popularity(work).await?).await?;
        parts.iter_mut().for_each(|part| part.inputs.push(popularity.clone()));
        let mut tasks = work.run(parts.into_iter().map(|part| part.with(day, Networks(thresholds))).collect()).await?;
        let task = |part: Part| part.with(day, Subjects { thresholds, models: models.clone() });
        tasks.extend(work.run(self.parts(work, SUBJECTS).await?.into_iter().map(task).collect()).await?);
        Ok(Findings { records: pieces_of(&tasks, (0, 0)), unjudged_clicks: tasks.iter().map(|task| task.output).sum() })
    }

    /// Returns all erased clicks, and the erased clicks that have a verdict.
    pub(crate) async fn find_erased(&self, work: &Work, verdicts: &Dataset) -> Result<[Erased; 2], ArchiveError> {
        let (cases, mut found) = (self.pieces(ERASED).concat(), <[Erased; 2]>::default());
        if cases.is_empty() {
            return Ok(found);
        }
        let number = label_of_day(ERASED, self.day).1;
        for arrivals in self.unbilled.iter().chain(&self.billed).filter_map(|task| task.output.arrivals.get(&number)) {
            found.iter_mut().for_each(|found| found.merge(arrivals.clone()));
        }
        let mut parts = work.parts(self.day, vec![cases, verdicts.clone()], MEMORY_FACTOR).await?;
        parts.retain(|part| !part.inputs[0].is_empty());
        for task in work.run(parts.into_iter().map(|part| part.with(self.day, FindErased)).collect()).await? {
            found.iter_mut().zip(task.output).for_each(|(found, more)| found.merge(more));
        }
        Ok(found)
    }
}

/// Sums the counters that the tasks of `sight` have written.
#[derive(Serialize, Deserialize)]
pub(crate) struct Popularity;

impl Task for Popularity {
    const STAGE: &'static str = "popularity";
    const IS_KEPT: bool = false;
    type Output = Vec<u64>;

    fn run(self, context: &mut Context<'_>) -> Result<Vec<u64>, ArchiveError> {
        let mut popularity = vec![0; COUNTERS];
        context.each_record(0, &mut |_, mut fields| {
            let mut counter = 0;
            while !fields.0.is_empty() {
                counter += fields.narrow::<usize>();
                popularity[counter] += fields.number();
            }
        })?;
        Ok(popularity)
    }
}

/// Judges each key's clicks and writes the findings. Returns the number of clicks that did not fit into memory.
fn judge_keys(context: &mut Context<'_>, review: &mut KeyReview) -> Result<u64, ArchiveError> {
    let mut judged = Judged::default();
    if context.fits(&[UNBILLED, BILLED]) {
        let (mut unbilled, mut billed) = (context.load(&[UNBILLED])?, context.load(&[BILLED])?);
        let (mut unbilled, mut billed) = (unbilled.sorted(), billed.sorted());
        while let Some(key) = unbilled.key() {
            let (own, earlier) = (unbilled.take_key(key), billed.take_key(key));
            if review.may_find(own.len() + earlier.len()) {
                own.chain(earlier).for_each(|click| review.see(click.0));
                review.end_key(&mut judged);
            }
        }
    } else {
        for input in [UNBILLED, BILLED] {
            context.each_record(input, &mut |_, click| review.see(click.0))?;
        }
        review.end_key(&mut judged);
    }
    for finding in judged.findings {
        context.outputs.of((0, 0)).push(click_key(finding.click_id), |fields| {
            fields.number(finding.campaign_id);
            fields.number(finding.shard.into());
            fields.number(Found::number_of(Some(Found { reason: finding.reason, is_candidate: finding.is_candidate })));
        });
    }
    Ok(judged.dropped)
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Networks(Thresholds);

impl Task for Networks {
    const STAGE: &'static str = "networks";
    const IS_KEPT: bool = false;
    type Output = u64;

    fn run(self, context: &mut Context<'_>) -> Result<Self::Output, ArchiveError> {
        let (judges, popularity) =
            (Judges { thresholds: self.0, ..Judges::default() }, context.shared(POOLED, identity::<Vec<u64>>)?);
        let mut review = KeyReview::of_networks(judges, context.memory_bytes_max(), &popularity);
        judge_keys(context, &mut review)
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Subjects {
    thresholds: Thresholds,
    models: ChosenModels,
}

impl Task for Subjects {
    const STAGE: &'static str = "subjects";
    const IS_KEPT: bool = false;
    type Output = u64;

    fn run(self, context: &mut Context<'_>) -> Result<u64, ArchiveError> {
        let models = context.block_on(models::load(context.store, &self.models)).map_err(|error| match error {
            FraudError::Archive(error) => error,
            error => ArchiveError::Model(error.to_string()),
        })?;
        let thresholds = self.thresholds;
        let judges = Judges { thresholds, model: models.in_force, candidate: models.observing, ..Judges::default() };
        let mut review = KeyReview::of_subjects(judges, context.memory_bytes_max());
        judge_keys(context, &mut review)
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct FindErased;

impl Task for FindErased {
    const STAGE: &'static str = "erased";
    const IS_KEPT: bool = false;
    type Output = [Erased; 2];

    fn run(self, context: &mut Context<'_>) -> Result<[Erased; 2], ArchiveError> {
        let (verdicts, [mut erased, mut marked]) = (load_verdicts(context, 1)?, <[Erased; 2]>::default());
        context.each_record(0, &mut |key, mut fields| {
            let CaseFacts { place, click, .. } = CaseFacts::take(&mut fields);
            let case = Case::of(&verdicts, click_id_of(key), click.campaign_id, place.partition);
            erased.add(click, None);
            if case.has_verdict() {
                marked.add(click, case.reason());
            }
        })?;
        Ok([erased, marked])
    }
}
