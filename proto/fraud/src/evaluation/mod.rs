//! Measures the tiers on generated traffic. It trains on early days and tests on later ones, with the code that judges
//! real clicks. [`history`] does the same with an operator's own clicks.

pub mod history;

use std::ops::Range;
use std::sync::Arc;

use clicktally_proto::event_time::{DAY_MS, WINDOW_MS};
use serde::Serialize;

use crate::evidence::of_click;
use crate::features::{FeatureRow, Features};
use crate::judges::{Judged, Judges};
use crate::model::{Model, ModelError};
use crate::reason::Reason;
use crate::review::DayReview;
use crate::scorer::{SLICE_CLICKS_MAX, Scorer};
use crate::settings::{Mode, Thresholds};
use crate::sighting::{SLICES, Sighting};
use crate::traffic::kind::Kind;
use crate::traffic::{self, GeneratedClick};

pub const TRAINING_DAYS: Range<u16> = 0..3;
pub const TEST_DAYS: Range<u16> = 3..5;
/// The model of an evaluation never sees these attacks in training.
pub const HELD_OUT: [Kind; 2] = [Kind::ProxyHopping, Kind::ClickFarm];
const REVIEW_BYTES: usize = 1 << 30;

/// A click with what is known to be true of it.
#[derive(Clone, Copy)]
pub struct KnownClick<'a> {
    pub sighting: Sighting<'a>,
    /// `None`: it has no label. The rules judge it, and it counts for neither precision nor recall.
    pub is_fraud: Option<bool>,
    pub price_micros: u64,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Evaluation {
    pub seed: u64,
    pub model_hash: String,
    /// Of the model alone, over the subjects' minutes of the test days.
    pub average_precision: f64,
    /// The price of all fraudulent clicks, which is billed wrongly if nothing is found.
    pub fraud_micros: u64,
    pub kinds: Vec<KindCount>,
    /// Only the limit of clicks per minute.
    pub velocity_alone: Outcome,
    /// The rules of all three tiers, without a model.
    pub rules: Outcome,
    pub rules_and_model: Outcome,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct KindCount {
    pub kind: &'static str,
    pub is_fraud: bool,
    pub is_held_out: bool,
    pub clicks: u64,
    /// The clicks that each detector marked.
    pub velocity_alone: u64,
    pub rules: u64,
    pub rules_and_model: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Outcome {
    pub fraud_marked: u64,
    pub honest_marked: u64,
    /// The share of marked clicks that are fraudulent. `None` if no click was marked.
    pub precision: Option<f64>,
    /// The share of fraudulent clicks that were marked.
    pub recall: f64,
    /// What advertisers pay for fraud that was missed.
    pub fraud_billed_micros: u64,
    /// What the operator loses on honest clicks that were marked.
    pub honest_unbilled_micros: u64,
}

/// Takes some seconds.
pub fn evaluate(seed: u64, thresholds: Thresholds) -> Result<Evaluation, ModelError> {
    let (rows, labels) = labelled_rows(seed, TRAINING_DAYS, &HELD_OUT);
    let model = Arc::new(Model::train(&rows, &labels)?);
    let rules = Judges { thresholds, ..default_judges() };
    let all = Judges { model: Some(Arc::clone(&model)), ..rules.clone() };
    let (mut clicks, mut marks) = (Vec::new(), [const { Vec::new() }; 3]);
    for day in TEST_DAYS {
        let mut day = traffic::day(seed, day);
        let known = known(&day);
        marks[0].extend(marked_by_velocity(&known, thresholds.clicks_per_minute));
        marks[1].extend(reasons(&known, &rules).iter().map(Option::is_some));
        marks[2].extend(reasons(&known, &all).iter().map(Option::is_some));
        clicks.append(&mut day);
    }
    let count = |(kind, name, _): (Kind, &'static str, usize)| {
        let [velocity_alone, rules, rules_and_model] = marks.each_ref().map(|marks| {
            clicks.iter().zip(marks).filter(|&(click, &is_marked)| click.kind == kind && is_marked).count() as u64
        });
        let clicks = clicks.iter().filter(|click| click.kind == kind).count() as u64;
        let (is_fraud, is_held_out) = (kind.is_fraud(), HELD_OUT.contains(&kind));
        KindCount { kind: name, is_fraud, is_held_out, clicks, velocity_alone, rules, rules_and_model }
    };
    let [velocity_alone, rules, rules_and_model] = marks.each_ref().map(|marks| outcome(&known(&clicks), marks));
    let (rows, labels) = labelled_rows(seed, TEST_DAYS, &[]);
    let risks: Vec<f32> = rows.iter().map(|row| model.risk(row)).collect();
    Ok(Evaluation {
        seed,
        model_hash: model.hash(),
        average_precision: average_precision(&risks, &labels),
        fraud_micros: clicks.iter().filter(|click| click.kind.is_fraud()).map(GeneratedClick::price_micros).sum(),
        kinds: Kind::ALL.map(count).into(),
        velocity_alone,
        rules,
        rules_and_model,
    })
}

/// The features of each subject's minute, and whether most of its clicks are fraudulent: the arguments of
/// [`Model::train`]. A day has about 38,000 rows. Declared robots have none, because capture marks them.
pub fn labelled_rows(seed: u64, days: Range<u16>, left_out: &[Kind]) -> (Vec<Features>, Vec<bool>) {
    let mut labelled = (Vec::new(), Vec::new());
    for day in days {
        let clicks = traffic::day(seed, day);
        for row in feature_rows(&known(&clicks), &default_judges()) {
            let kinds = row.click_ids.iter().map(|&id| clicks[id as usize - 1].kind);
            if !kinds.clone().any(|kind| left_out.contains(&kind) || kind == Kind::Robot) {
                labelled.0.push(row.features);
                labelled.1.push(2 * kinds.filter(|kind| kind.is_fraud()).count() > row.click_ids.len());
            }
        }
    }
    labelled
}

/// The mean, over the fraudulent rows, of the precision among all rows with at least their risk.
pub fn average_precision(risks: &[f32], labels: &[bool]) -> f64 {
    let mut ranked: Vec<(f32, bool)> = risks.iter().copied().zip(labels.iter().copied()).collect();
    ranked.sort_by(|a, b| b.0.total_cmp(&a.0));
    let (mut seen, mut found, mut sum) = (0.0, 0.0, 0.0);
    for tied in ranked.chunk_by(|a, b| a.0 == b.0) {
        let fraudulent = tied.iter().filter(|(_, label)| *label).count() as f64;
        (seen, found) = (seen + tied.len() as f64, found + fraudulent);
        sum += fraudulent * found / seen;
    }
    sum / f64::max(found, 1.0)
}

fn default_judges() -> Judges {
    Judges { mode: Mode::Enforce, lists: Arc::new(traffic::lists()), ..Judges::default() }
}

fn known(clicks: &[GeneratedClick]) -> Vec<KnownClick<'_>> {
    let known = clicks.iter().map(|click| KnownClick {
        sighting: click.sighting(),
        is_fraud: Some(click.kind.is_fraud()),
        price_micros: click.price_micros(),
    });
    known.collect()
}

/// For each click, the first reason for which capture, a scorer or the review marks it. The clicks are numbered from 1,
/// in the order of their event times.
fn reasons(clicks: &[KnownClick<'_>], judges: &Judges) -> Vec<Option<Reason>> {
    let captured = clicks.iter().map(|click| of_click(click.sighting.evidence, click.sighting.user_agent, ""));
    let mut reasons: Vec<Option<Reason>> = captured.map(|mark| mark.map(|mark| mark.reason)).collect();
    let judged = score(clicks, judges.clone()).into_iter().chain(review(clicks, judges, 0));
    for finding in judged.flat_map(|judged| judged.findings) {
        reasons[finding.click_id as usize - 1].get_or_insert(finding.reason);
    }
    reasons
}

fn feature_rows(clicks: &[KnownClick<'_>], judges: &Judges) -> Vec<FeatureRow> {
    review(clicks, judges, 1).flat_map(|judged| judged.rows).collect()
}

fn marked_by_velocity(clicks: &[KnownClick<'_>], clicks_per_minute: u32) -> Vec<bool> {
    // The other rules that could claim the clicks of a flood first are off.
    let thresholds =
        Thresholds { clicks_per_minute, clicks_per_second: 0, campaign_clicks_per_minute: 0, ..Thresholds::default() };
    let mut marks = vec![false; clicks.len()];
    for finding in score(clicks, Judges { thresholds, ..Judges::default() }).iter().flat_map(|judged| &judged.findings)
    {
        marks[finding.click_id as usize - 1] |= finding.reason == Reason::Velocity;
    }
    marks
}

fn score(clicks: &[KnownClick<'_>], judges: Judges) -> Vec<Judged> {
    let time_ms = |click: &KnownClick<'_>| click.sighting.event_time_ms;
    let from_ms = clicks.first().map_or(0, time_ms);
    let mut scorer = Scorer::new(judges, &Vec::from_iter(0..SLICES), from_ms, SLICE_CLICKS_MAX);
    let mut judged = Vec::new();
    for minute in clicks.chunk_by(|a, b| time_ms(a) / WINDOW_MS == time_ms(b) / WINDOW_MS) {
        judged.push(Judged { tallies: Vec::new(), ..scorer.advance(time_ms(&minute[0])) });
        minute.iter().for_each(|click| scorer.see(&click.sighting));
    }
    judged.push(scorer.advance(clicks.last().map_or(0, time_ms) + DAY_MS));
    judged
}

/// Reviews each day in UTC. `rows_one_in` is that of [`DayReview::with_rows`], and 0 yields no rows.
fn review(clicks: &[KnownClick<'_>], judges: &Judges, rows_one_in: u64) -> impl Iterator<Item = Judged> {
    let days = clicks.chunk_by(|a, b| a.sighting.event_time_ms / DAY_MS == b.sighting.event_time_ms / DAY_MS);
    days.map(move |day| {
        let mut review = DayReview::new(judges.clone(), REVIEW_BYTES).with_rows(rows_one_in);
        let mut judged = Judged::default();
        while review.needs_pass() {
            day.iter().for_each(|click| review.see(&click.sighting));
            judged.append(review.end_pass());
        }
        judged
    })
}

fn outcome(clicks: &[KnownClick<'_>], marks: &[bool]) -> Outcome {
    let total = |is_fraud: bool, is_marked: bool| {
        let chosen =
            clicks.iter().zip(marks).filter(|&(click, &mark)| (click.is_fraud, mark) == (Some(is_fraud), is_marked));
        chosen.fold((0, 0), |(count, micros), (click, _)| (count + 1, micros + click.price_micros))
    };
    let (fraud_marked, _) = total(true, true);
    let (missed, fraud_billed_micros) = total(true, false);
    let (honest_marked, honest_unbilled_micros) = total(false, true);
    let share = |others: u64| (fraud_marked + others > 0).then(|| fraud_marked as f64 / (fraud_marked + others) as f64);
    let (precision, recall) = (share(honest_marked), share(missed).unwrap_or(0.0));
    Outcome { fraud_marked, honest_marked, precision, recall, fraud_billed_micros, honest_unbilled_micros }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn average_precision_ranks_by_risk_and_gives_ties_no_credit() {
        assert_eq!(average_precision(&[0.1, 0.9, 0.5, 0.7], &[true, true, false, false]), (1.0 + 0.5) / 2.0);
        assert_eq!(average_precision(&[0.5; 4], &[true, false, false, false]), 0.25);
    }

    #[test]
    fn the_tiers_find_nine_tenths_of_the_fraud_and_no_rule_marks_an_honest_crowd() {
        let found = evaluate(1, Thresholds::default()).unwrap();
        assert!(found.rules.precision >= Some(0.995) && found.rules_and_model.recall >= 0.9, "{found:#?}");
        for crowd in found.kinds.iter().filter(|count| !count.is_fraud && count.kind != "ordinary") {
            assert!(crowd.clicks > 1_000 && crowd.rules == 0, "{crowd:?}");
        }
        for name in ["new_cookies", "no_consent", "steady_script"] {
            let attack = found.kinds.iter().find(|count| count.kind == name).unwrap();
            assert!(attack.clicks > 300 && attack.rules * 10 >= attack.clicks * 9, "{attack:?}");
        }
        assert!(found.velocity_alone.recall > 0.0 && found.velocity_alone.recall < found.rules.recall);
        assert!(found.rules_and_model.fraud_billed_micros < found.rules.fraud_billed_micros);
    }
}
