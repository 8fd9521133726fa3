//! The stage that sums paths: what each ad has earned, the steps between ads, and the sequences of campaigns.
//!
//! A task has a range of keys, and so all paths of small advertisers, or some paths of a large advertiser. All sums are
//! exact, so the division does not change them.

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Dataset, Finished, Part, Piece, Task, Work, pieces_of};
use clicktally_attribution::Earned;
use clicktally_database::Day;
use itertools::Itertools;
use serde::{Deserialize, Serialize};

use super::outline::Outline;
use super::overflow::fit_values;
use super::records::{OVERFLOWING, Outcome, Path, SUMS, advertiser_key, first_key_of_advertiser};
use super::sums::{Item, Sum, Sums, gather};

/// How many of the last steps of a common path are stored.
const STEPS_MAX: usize = 10;
/// A task's memory as a multiple of its input size. The paths and their index are small; most memory goes to the sums
/// and the outputs.
const MEMORY_FACTOR: u64 = 16;

const PATHS_INPUT: usize = 0;
const OUTLINES_INPUT: usize = 1;

/// The paths of a day.
pub(super) struct DayPaths {
    pub(super) paths: Dataset,
    /// The partial sums from which the advertisers' outlines are built.
    pub(super) outline_sums: Dataset,
    /// The number of users that each sampled user represents.
    pub(super) sample_weight: u64,
}

impl DayPaths {
    /// The complete sums of each advertiser, under its id.
    pub(super) async fn sum(self, work: &Work, day: Day) -> Result<Dataset, ArchiveError> {
        let outlines = gather(work, day, self.outline_sums).await?;
        let shares = Shares { sample_weight: self.sample_weight, values_fit: false };
        let mut summed = shares.run_all(work, day, self.paths, &outlines).await?;
        let fitting = fit_values(work, day, pieces_of(&summed, OVERFLOWING)).await?;
        summed.extend(Shares { values_fit: true, ..shares }.run_all(work, day, fitting, &outlines).await?);
        gather(work, day, pieces_of(&summed, SUMS)).await
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Shares {
    sample_weight: u64,
    /// Whether overflowing values have already been removed. If not, a path whose value may overflow is not summed, but
    /// passed on as [`OVERFLOWING`].
    values_fit: bool,
}

impl Shares {
    async fn run_all(
        self,
        work: &Work,
        day: Day,
        paths: Dataset,
        outlines: &[Piece],
    ) -> Result<Vec<Finished<()>>, ArchiveError> {
        let task = |mut part: Part| {
            let extents = || part.inputs[PATHS_INPUT].iter().map(|piece| piece.extent);
            let first = first_key_of_advertiser(extents().map(|extent| extent.first_key).min().unwrap_or(0));
            let last = extents().map(|extent| extent.last_key).max().unwrap_or(0);
            let is_needed = |piece: &&Piece| piece.extent.first_key <= last && piece.extent.last_key >= first;
            part.inputs.push(outlines.iter().filter(is_needed).cloned().collect());
            part.with(day, self)
        };
        work.run(work.parts(day, vec![paths], MEMORY_FACTOR).await?.into_iter().map(task).collect()).await
    }

    fn add_steps(&self, path: Path<'_>, outline: &Outline, sums: &mut Sums) {
        let weight = u128::from(if path.outcome.is_some() { 1 } else { self.sample_weight });
        let mut channels = path.clicks().map(|click| click.channel).dedup().peekable();
        while let Some(channel) = channels.next() {
            let next = channels.peek().map(|next| outline.in_chain(*next));
            sums.add(path.advertiser_id, Item::Visits(channel), &[weight]);
            sums.add(path.advertiser_id, Item::Step(outline.in_chain(channel), next), &[weight]);
        }
    }
}

fn add_conversion(path: Path<'_>, outcome: Outcome<'_>, outline: &Outline, sums: &mut Sums) {
    let campaigns = Vec::from_iter(path.clicks().map(|click| click.channel.campaign_id).dedup());
    for (unit, micros) in outline.amounts(outcome) {
        let total = u128::from(micros.unsigned_abs());
        let unattributed = if campaigns.is_empty() { total } else { 0 };
        sums.add(path.advertiser_id, Item::Total(unit, outline.goals[unit.goal].clone()), &[total, unattributed]);
        for (click, earned) in path.clicks().zip(Earned::of_path(path.clicks().map(|click| click.age_ms), micros)) {
            sums.add(path.advertiser_id, Item::Earned(unit, click.channel), &earned.to_shares());
        }
    }
    for goal in outline.goals_of(outcome).filter(|_| !campaigns.is_empty()) {
        let steps = campaigns[campaigns.len().saturating_sub(STEPS_MAX)..].to_vec();
        sums.add(path.advertiser_id, Item::Path(goal, steps), &[1]);
    }
}

impl Task for Shares {
    const STAGE: &'static str = "shares";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let mut paths = context.load(&[PATHS_INPUT])?;
        let mut outlines = context.load(&[OUTLINES_INPUT])?;
        let mut outlines = outlines.sorted();
        let mut sums = Sums::default();
        for (advertiser_id, paths) in &paths.sorted().map(Path::take).chunk_by(|path| path.advertiser_id) {
            let outline = Outline::of(advertiser_id, outlines.seek(advertiser_key(advertiser_id, 0)).map(Sum::take));
            for path in paths {
                match path.outcome {
                    Some(outcome) if !self.values_fit && outline.may_overflow(outcome) => {
                        context.outputs.of(OVERFLOWING).push(outcome.event_time_ms, |fields| path.put(fields));
                    }
                    Some(outcome) => {
                        add_conversion(path, outcome, &outline, &mut sums);
                        self.add_steps(path, &outline, &mut sums);
                    }
                    None => self.add_steps(path, &outline, &mut sums),
                }
                sums.write_if_full(context)?;
            }
        }
        sums.finish(&mut context.outputs);
        Ok(())
    }
}
