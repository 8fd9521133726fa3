//! Trains a model on people's reviews and on generated traffic. A model that learnt from the verdicts of models would
//! only learn itself, so no other verdict is a label.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_database::fraud::models::{StoredModel, all_models};
use clicktally_database::{Database, Day};
use clicktally_fraud::evaluation::{TRAINING_DAYS, labelled_rows};
use clicktally_fraud::features::Features;
use clicktally_fraud::judges::Judges;
use clicktally_fraud::model::Model;
use clicktally_fraud::review::DayReview;
use clicktally_fraud::settings::Mode;
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::{UnixMillis, WINDOW_MS};
use clicktally_proto::verdict::{TrafficClass, VerdictTier};

use super::day_files::{ArchivedClick, ArchivedVerdict, DayFiles, NamedClick, Visitor};
use super::models;
use super::review::Reviewer;
use crate::archive::ArchiveStore;
use crate::batch::BatchOptions;
use crate::error::BillingError;
use crate::off_thread::off_thread;

const DAY_MS: u64 = 24 * 60 * WINDOW_MS;
/// Half a day short of a week, because nightly runs take different times.
const TRAINING_INTERVAL_MS: u64 = 7 * DAY_MS - DAY_MS / 2;
/// The reviews of clicks of so many days are labels.
const REVIEWED_DAYS: u64 = 28;
/// Further reviews of a day are left out.
const DAY_REVIEWS_MAX: usize = 50_000;
/// It is fixed, so the same reviews give the same model.
const GENERATOR_SEED: u64 = 1;

/// Trains a model and stores it. It observes until an operator promotes it.
///
/// # Errors
/// `NotTrained`; `BadLists`; any error of the archive.
pub async fn train(
    database: &Database,
    store: &ArchiveStore,
    reviewer: &Reviewer,
    options: &BatchOptions,
    clock: &dyn Clock,
) -> Result<StoredModel, BillingError> {
    let (judges, now_ms) = (Judges { mode: Mode::Observe, ..reviewer.judges()? }, clock.now_ms());
    let mut reviewed = Vec::new();
    for days_ago in 0..REVIEWED_DAYS {
        let Some(day) = now_ms.checked_sub(days_ago * DAY_MS).and_then(Day::of) else { continue };
        let files = DayFiles::of(database, store, day.start_ms()..day.end_ms(), options).await?;
        reviewed.extend(reviewed_rows(&files, day, &judges, options).await?);
    }
    let reviewed_rows = reviewed.len() as u64;
    let (model, rows) = off_thread(move || {
        let (mut rows, mut labels) = labelled_rows(GENERATOR_SEED, TRAINING_DAYS, &[]);
        for (features, is_fraud) in reviewed {
            rows.push(features);
            labels.push(is_fraud);
        }
        let model = Model::train(&rows, &labels).map_err(|error| BillingError::NotTrained(error.to_string()))?;
        Ok((model, rows.len() as u64))
    })
    .await?;
    let stored = models::store(database, store, &model, (rows, reviewed_rows), now_ms).await?;
    tracing::info!(hash = stored.hash, rows, reviewed_rows, "trained a fraud model");
    Ok(stored)
}

/// Trains unless the mode is `off`, or the newest model is younger than a week.
///
/// # Errors
/// As [`train`].
pub async fn train_if_due(
    database: &Database,
    store: &ArchiveStore,
    reviewer: &Reviewer,
    options: &BatchOptions,
    clock: &dyn Clock,
) -> Result<Option<StoredModel>, BillingError> {
    let is_young = |model: &StoredModel| clock.now_ms().saturating_sub(model.trained_at_ms) < TRAINING_INTERVAL_MS;
    if reviewer.mode == Mode::Off || all_models(database).await?.first().is_some_and(is_young) {
        return Ok(None);
    }
    train(database, store, reviewer, options, clock).await.map(Some)
}

/// The features of each subject's minute that has a reviewed click, and whether most of its reviews found fraud.
async fn reviewed_rows(
    files: &DayFiles,
    day: Day,
    judges: &Judges,
    options: &BatchOptions,
) -> Result<Vec<(Features, bool)>, BillingError> {
    let reviews = Reviews { day, named: BTreeMap::new(), of_clicks: BTreeMap::new(), minutes: BTreeSet::new() };
    let reviews = files.show(&files.verdicts, reviews).await?;
    if reviews.named.is_empty() {
        return Ok(Vec::new());
    }
    let Reviews { of_clicks, minutes, .. } = files.show(&files.clicks, reviews).await?;
    let review = DayReview::new(judges.clone(), options.memory_bytes_max).with_rows(1);
    let (mut chosen, mut rows) = (ChosenMinutes { minutes, review }, Vec::new());
    while chosen.review.needs_pass() {
        chosen = files.show(&files.clicks, chosen).await?;
        let judged;
        (judged, chosen) = off_thread(move || Ok((chosen.review.end_pass(), chosen))).await?;
        for row in judged.rows {
            let labels: Vec<bool> = row.click_ids.iter().filter_map(|id| of_clicks.get(id).copied()).collect();
            if !labels.is_empty() {
                rows.push((row.features, 2 * labels.iter().filter(|is_fraud| **is_fraud).count() > labels.len()));
            }
        }
    }
    Ok(rows)
}

/// A subject, and the number of a minute.
type SubjectMinute = (u64, u64);

fn minute_of(click: &ArchivedClick<'_>) -> SubjectMinute {
    (click.sighting.subject(), click.sighting.event_time_ms / WINDOW_MS)
}

struct Reviews {
    day: Day,
    /// When the newest review of a click was made, and whether it found fraud.
    named: BTreeMap<NamedClick, (UnixMillis, bool)>,
    /// The same finding, for the clicks that are as their review names them.
    of_clicks: BTreeMap<u64, bool>,
    minutes: BTreeSet<SubjectMinute>,
}

impl Visitor for Reviews {
    fn see_verdict(&mut self, verdict: &ArchivedVerdict<'_>) {
        let is_label = verdict.tier == VerdictTier::Review
            && !verdict.traffic.is_observed()
            && (self.day.start_ms()..self.day.end_ms()).contains(&verdict.event_time_ms);
        let is_taken = match self.named.get(&verdict.click) {
            Some((decided_at_ms, _)) => *decided_at_ms <= verdict.decided_at_ms,
            None => self.named.len() < DAY_REVIEWS_MAX,
        };
        if is_label && is_taken {
            self.named.insert(verdict.click, (verdict.decided_at_ms, verdict.traffic != TrafficClass::Valid));
        }
    }

    fn see_click(&mut self, click: &ArchivedClick<'_>) {
        if let Some((_, is_fraud)) = click.names().iter().filter_map(|name| self.named.get(name).copied()).max() {
            self.of_clicks.insert(click.sighting.click_id, is_fraud);
            self.minutes.insert(minute_of(click));
        }
    }
}

/// Features come from one subject's minute alone, so the other clicks are not needed.
struct ChosenMinutes {
    minutes: BTreeSet<SubjectMinute>,
    review: DayReview,
}

impl Visitor for ChosenMinutes {
    fn see_click(&mut self, click: &ArchivedClick<'_>) {
        if self.minutes.contains(&minute_of(click)) {
            self.review.see(&click.sighting);
        }
    }
}
