//! Trains a model on people's reviews and on generated traffic. A model that learnt from the verdicts of models would
//! only learn itself, so no other verdict is a label.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive::ArchiveStore;
use clicktally_archive::ReadOptions;
use clicktally_archive::Reader;
use clicktally_archive::off_thread;
use clicktally_archive_file::Verdicts;
use clicktally_archive_file::rows::{ArchivedClick, ArchivedVerdict, Logged};
use clicktally_database::fraud::models::{StoredModel, all_models};
use clicktally_database::{Database, Day};
use clicktally_fraud::evaluation::{TRAINING_DAYS, labelled_rows};
use clicktally_fraud::features::Features;
use clicktally_fraud::judges::Judges;
use clicktally_fraud::model::Model;
use clicktally_fraud::review::DayReview;
use clicktally_fraud::settings::Mode;
use clicktally_fraud::sighting::Sighting;
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::{DAY_MS, WINDOW_MS};
use clicktally_proto::verdict::{TrafficClass, VerdictTier};

use crate::day_files::{DayFiles, Visitor};
use crate::error::FraudError;
use crate::models;
use crate::review::Reviewer;

/// The interval between trainings. It is half a day short of a week, because the duration of nightly runs varies.
const TRAINING_INTERVAL_MS: u64 = 7 * DAY_MS - DAY_MS / 2;
/// Number of recent days whose reviewed clicks serve as training labels.
const REVIEWED_DAYS: u64 = 28;
/// Maximum number of manual reviews that are used per day.
const DAY_REVIEWS_MAX: usize = 50_000;
/// The seed for generated traffic. It is fixed, so the same reviews give the same model.
const GENERATOR_SEED: u64 = 1;

/// Trains a model and stores it. The model only observes until an operator promotes it.
///
/// # Errors
/// `NotTrained`; `BadLists`; any error of the archive.
#[clicktally_proto::boxed]
pub async fn train(
    database: &Database,
    store: &ArchiveStore,
    reviewer: &Reviewer,
    options: &ReadOptions,
    clock: &dyn Clock,
) -> Result<StoredModel, FraudError> {
    let (judges, now_ms) = (Judges { mode: Mode::Observe, ..reviewer.judges()? }, clock.now_ms());
    let mut reviewed = Vec::new();
    for days_ago in 0..REVIEWED_DAYS {
        let Some(day) = now_ms.checked_sub(days_ago * DAY_MS).and_then(Day::of) else { continue };
        let reader = Reader::open(database, store).await?;
        let files = DayFiles::of(&reader, day.start_ms()..day.end_ms(), options).await?;
        reviewed.extend(reviewed_rows(&files, day, &judges, options).await?);
    }
    let reviewed_rows = reviewed.len() as u64;
    let (model, rows) = off_thread(move || {
        let (mut rows, mut labels) = labelled_rows(GENERATOR_SEED, TRAINING_DAYS, &[]);
        for (features, is_fraud) in reviewed {
            rows.push(features);
            labels.push(is_fraud);
        }
        Ok(Model::train(&rows, &labels).map(|model| (model, rows.len() as u64)))
    })
    .await??;
    let stored = models::store(database, store, &model, (rows, reviewed_rows), now_ms).await?;
    tracing::info!(hash = stored.hash, rows, reviewed_rows, "trained a fraud model");
    Ok(stored)
}

/// Trains unless the mode is `off`, or the newest model is younger than a week.
///
/// # Errors
/// As [`train`].
#[clicktally_proto::boxed]
pub async fn train_if_due(
    database: &Database,
    store: &ArchiveStore,
    reviewer: &Reviewer,
    options: &ReadOptions,
    clock: &dyn Clock,
) -> Result<Option<StoredModel>, FraudError> {
    let is_young = |model: &StoredModel| clock.now_ms().saturating_sub(model.trained_at_ms) < TRAINING_INTERVAL_MS;
    if reviewer.mode == Mode::Off || all_models(database).await?.first().is_some_and(is_young) {
        return Ok(None);
    }
    train(database, store, reviewer, options, clock).await.map(Some)
}

/// The features of each subject's minute that has a reviewed click, and whether most of its reviews found fraud.
async fn reviewed_rows(
    files: &DayFiles<'_>,
    day: Day,
    judges: &Judges,
    options: &ReadOptions,
) -> Result<Vec<(Features, bool)>, FraudError> {
    let reviews = Reviews { day, named: Verdicts::default(), of_clicks: BTreeMap::new(), minutes: BTreeSet::new() };
    let reviews = files.show_verdicts(reviews).await?;
    if reviews.named.is_empty() {
        return Ok(Vec::new());
    }
    let Reviews { of_clicks, minutes, .. } = files.show_clicks(&files.clicks, reviews).await?;
    let review = DayReview::new(judges.clone(), options.memory_bytes_max).with_rows(1);
    let (mut chosen, mut rows) = (ChosenMinutes { minutes, review }, Vec::new());
    while chosen.review.needs_pass() {
        chosen = files.show_clicks(&files.clicks, chosen).await?;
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

fn minute_of(click: &Sighting<'_>) -> SubjectMinute {
    (click.subject(), click.event_time_ms / WINDOW_MS)
}

struct Reviews {
    day: Day,
    named: Verdicts,
    /// Whether the review in force found fraud, for the clicks that it applies to.
    of_clicks: BTreeMap<u64, bool>,
    minutes: BTreeSet<SubjectMinute>,
}

impl Visitor for Reviews {
    fn see_verdict(&mut self, verdict: &ArchivedVerdict<'_>) {
        let review = verdict.ranked;
        let is_of_day = (self.day.start_ms()..self.day.end_ms()).contains(&review.event_time_ms);
        if review.tier == VerdictTier::Review && is_of_day && self.named.len() < DAY_REVIEWS_MAX {
            self.named.note(review);
        }
    }

    fn see_click(&mut self, click: &Sighting<'_>, copy: &Logged<ArchivedClick<'_>>) {
        if let Some(class) = self.named.of(click.click_id, click.campaign_id, copy.place.partition) {
            self.of_clicks.insert(click.click_id, class != TrafficClass::Valid);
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
    fn see_click(&mut self, click: &Sighting<'_>, _: &Logged<ArchivedClick<'_>>) {
        if self.minutes.contains(&minute_of(click)) {
            self.review.see(click);
        }
    }
}
