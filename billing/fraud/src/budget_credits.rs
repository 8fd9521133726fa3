//! Computes the budget credits that follow from the nightly verdicts on a day's clicks.
//!
//! Raft groups credit the verdicts in the Kafka topic click by click, and never see a nightly verdict. So for each
//! click with a nightly verdict, these stages compare the verdict in force with the result of the topic's verdicts
//! alone. The differences, at the prices that the stream charged, are the campaign's credit.
//!
//! *Reads* the day's files of verdicts. *Writes* one absolute amount for each campaign to PostgreSQL. *Promises*: the
//! amount follows from the files alone, so neither the order of verdicts nor a repeat matters. *On restart*: repeat it.

use std::collections::BTreeMap;

use clicktally_archive::ArchiveError;
use clicktally_archive::day::chunk_tasks;
use clicktally_archive::work::{Context, Task, Work, pieces_of};
use clicktally_archive_file::RankedVerdict;
use clicktally_archive_file::records::{Put, Take, click_id_of, click_key};
use clicktally_archive_file::rows::{Origin, Place, Rows, Selection};
use clicktally_database::Day;
use clicktally_database::audit::adopted_at_ms;
use clicktally_database::billing::{DayCredit, ManifestFile, NIGHTLY_VERDICTS, set_day_credits};
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::judged_clicks::CREDIT_MS_MAX;
use clicktally_proto::money::Micros;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};
use serde::{Deserialize, Serialize};

use crate::campaign_sums::{CampaignSums, Effect, NO_TERMS, SumKey};

/// A task's memory as a multiple of its input size. It covers the records, their index and the sums.
const MEMORY_FACTOR: u64 = 4;

/// Replaces the day's credits. `files`: all files of verdicts that its bill reads, in the order of the manifest.
///
/// # Errors
/// As [`Work::run`]; `Database`.
#[clicktally_proto::boxed]
pub async fn credit_budgets(work: &Work, day: Day, files: &[ManifestFile]) -> Result<(), ArchiveError> {
    let (nightly, of_topic): (Vec<_>, Vec<_>) =
        files.iter().cloned().partition(|file| file.log_generation == NIGHTLY_VERDICTS);
    let from_ms = day.start_ms().max(adopted_at_ms(&work.database).await?);
    let tasks = |files| chunk_tasks(files, work.options.memory_bytes_max, |files| ReadJudged { day, from_ms, files });
    let mut read = work.run(tasks(&nightly)).await?;
    let newest = read.iter().filter_map(|task| task.output).max();
    if newest.is_some() {
        read.extend(work.run(tasks(&of_topic)).await?);
    }
    let parts = work.parts(day, vec![pieces_of(&read, (0, 0))], MEMORY_FACTOR).await?;
    let summed = work.run(parts.into_iter().map(|part| part.with(day, SumCredits)).collect()).await?;
    let mut credits = BTreeMap::new();
    for (SumKey { campaign_id, effect, .. }, sum) in
        CampaignSums::fold(work, day, "budgets", pieces_of(&summed, (0, 0))).await?.0
    {
        let credit = credits.entry(campaign_id).or_insert(DayCredit { campaign_id, clicks: 0, micros: 0 });
        credit.clicks -= sum.clicks * effect.sign();
        credit.micros -= sum.micros * effect.sign();
    }
    let before = Minute::of(newest.map_or(day.start_ms(), Minute::end_ms));
    Ok(set_day_credits(&work.database, day, &Vec::from_iter(credits.into_values()), before).await?)
}

/// A verdict that decides a click's validity, with the fields that budgets need.
struct Judged {
    place: Place,
    verdict: RankedVerdict,
    /// True if the verdict arrived through the topic early enough for its group to credit the click.
    is_live: bool,
    /// What the stream charged for the click. Only nightly verdicts record this; it is 0 for a verdict from the topic.
    charged_micros: Micros,
}

impl Judged {
    fn put(&self, fields: &mut Vec<u8>) {
        self.place.put(fields);
        fields.number(self.verdict.campaign_id.unwrap_or(0));
        fields.number(self.verdict.shard.map_or(0, |shard| u64::from(shard) + 1));
        fields.number(Minute::of(self.verdict.event_time_ms).0.into());
        fields.number(self.verdict.traffic as u64);
        fields.number(self.verdict.tier as u64);
        fields.number(self.verdict.decided_at_ms);
        fields.number(self.is_live.into());
        fields.number(self.charged_micros.cast_unsigned());
    }

    /// Decodes a record. The event time is rounded down to its minute.
    fn take(key: u64, mut fields: Take<'_>) -> Judged {
        Judged {
            place: Place::take(&mut fields),
            verdict: RankedVerdict {
                click_id: click_id_of(key),
                campaign_id: Some(fields.number()).filter(|id| *id != 0),
                shard: fields.number().checked_sub(1).and_then(|shard| shard.try_into().ok()),
                event_time_ms: Minute(fields.narrow()).start_ms(),
                traffic: fields.narrow::<i32>().try_into().unwrap_or_default(),
                tier: fields.narrow::<i32>().try_into().unwrap_or_default(),
                decided_at_ms: fields.number(),
                sequence: 0,
            },
            is_live: fields.number() == 1,
            charged_micros: fields.number().cast_signed(),
        }
    }
}

/// The budget correction that a nightly verdict's click needs, beyond what its group has already applied. `of_id` holds
/// all verdicts with the click's id, in log order. `None` if the budget is already right.
fn correction(nightly: &RankedVerdict, of_id: &[Judged]) -> Option<SumKey> {
    let campaign_id = nightly.campaign_id?;
    let shard = ShardId(nightly.shard?.try_into().ok()?);
    let effect =
        |verdicts: &mut dyn Iterator<Item = RankedVerdict>| match RankedVerdict::in_force(verdicts, campaign_id, shard)
        {
            Some(verdict) if verdict.traffic != TrafficClass::Valid => Effect::Invalid,
            _ => Effect::Valid,
        };
    let numbered =
        || (0..).zip(of_id).map(|(sequence, judged)| (RankedVerdict { sequence, ..judged.verdict }, judged.is_live));
    // Replay the verdicts as the group saw them. A group finds a click by its minute, whatever shard a verdict names.
    // It does not record a scorer's valid verdict on a click without an earlier verdict.
    let mut taken_by_group = numbered()
        .filter(|(verdict, is_live)| *is_live && verdict.event_time_ms == nightly.event_time_ms)
        .map(|(verdict, _)| RankedVerdict { shard: None, ..verdict })
        .skip_while(|verdict| (verdict.tier, verdict.traffic) == (VerdictTier::Scoring, TrafficClass::Valid));
    let in_force = effect(&mut numbered().map(|(verdict, _)| verdict));
    (in_force != effect(&mut taken_by_group)).then_some(SumKey { campaign_id, revision: NO_TERMS, effect: in_force })
}

/// Writes each verdict that can change a budget as a [`Judged`], under its click id.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadJudged {
    day: Day,
    /// The start of the day, or a later adoption of the database: the former cluster charged the clicks before that.
    from_ms: UnixMillis,
    files: Vec<ManifestFile>,
}

impl Task for ReadJudged {
    const STAGE: &'static str = "judged";
    const IS_KEPT: bool = false;
    /// The newest event-time minute among the verdicts' clicks.
    type Output = Option<Minute>;

    fn run(self, context: &mut Context<'_>) -> Result<Option<Minute>, ArchiveError> {
        let span_ms = self.from_ms..self.day.end_ms();
        let mut newest = None;
        context.each_file(&self.files, &mut |context, file, content| {
            for batch in Selection::ALL.of_file(content)? {
                let origin = Origin { partition: file.shard, generation: file.log_generation, file: None };
                let records = context.outputs.of((0, 0));
                for logged in Rows::new(origin, batch?).verdicts()? {
                    let verdict = logged.value.ranked;
                    let charged_micros = logged.value.charged_micros;
                    // Keep every verdict from the topic, whatever its date, because the bill also applies a verdict
                    // that misdates its click.
                    let is_needed =
                        charged_micros.is_none_or(|micros| micros > 0 && span_ms.contains(&verdict.event_time_ms));
                    if verdict.decides() && is_needed {
                        let minute = Minute::of(verdict.event_time_ms);
                        let is_live = charged_micros.is_none() && logged.arrival_ms < minute.end_ms() + CREDIT_MS_MAX;
                        let judged = Judged {
                            place: logged.place,
                            verdict,
                            is_live,
                            charged_micros: charged_micros.unwrap_or(0),
                        };
                        records.push(click_key(verdict.click_id), |fields| judged.put(fields));
                        newest = newest.max(Some(minute));
                    }
                }
                context.write_if_full()?;
            }
            Ok(())
        })?;
        Ok(newest)
    }
}

/// Writes the [`CampaignSums`] of the corrections.
#[derive(Serialize, Deserialize)]
pub(crate) struct SumCredits;

impl Task for SumCredits {
    const STAGE: &'static str = "budgets";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let mut records = context.load(&[0])?;
        let mut sorted = records.sorted();
        let mut sums = CampaignSums::default();
        let mut of_id = Vec::new();
        while let Some(key) = sorted.key() {
            of_id.clear();
            of_id.extend(sorted.take_key(key).map(|fields| Judged::take(key, fields)));
            of_id.sort_unstable_by_key(|judged| judged.place);
            // A shard charges an id once, however many nightly verdicts name it.
            let mut charged = Vec::from_iter(of_id.iter().filter(|judged| judged.charged_micros > 0));
            charged.sort_by_key(|judged| judged.verdict.shard);
            charged.dedup_by_key(|judged| judged.verdict.shard);
            for nightly in charged {
                if let Some(key) = correction(&nightly.verdict, &of_id) {
                    sums.add_click(key, nightly.charged_micros);
                }
            }
        }
        sums.write(context.outputs.of((0, 0)));
        Ok(())
    }
}
