//! Generated traffic with days, weekends and noise, in which anomalies are planted.

use std::f64::consts::TAU;

use crate::{Change, Detector, Episode, HISTORY_S, HOUR_S, INTERVAL_S, Kind, QUIET_S, Reading, Severity};

/// In intervals.
const HOUR: usize = 12;
const DAY: usize = 24 * HOUR;
/// Noon on the third Tuesday. A series begins on a Monday.
const NOON: usize = 15 * DAY + 12 * HOUR;

fn time_s(row: usize) -> i64 {
    row as i64 * i64::from(INTERVAL_S)
}

/// Noon has four times the traffic of midnight, and a weekend has 60 % of a weekday's.
fn normal(row: usize) -> f64 {
    (1.0 - 0.6 * (TAU * (row % DAY) as f64 / DAY as f64).cos()) * if row / DAY % 7 >= 5 { 0.6 } else { 1.0 }
}

/// Three weeks around `mean`, with the noise of a Poisson count and 10 % more.
fn generate(seed: u64, mean: impl Fn(usize) -> f64) -> Vec<Reading> {
    let mut state = seed;
    let mut uniform = move || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 11) as f64 / (1_u64 << 53) as f64
    };
    let mut noise = move || (uniform() + uniform() + uniform() + uniform() - 2.0) * 3_f64.sqrt();
    let count = |mean: f64| (mean * (1.0 + 0.1 * noise()) + mean.sqrt() * noise()).round() as u64;
    (0..21 * DAY).map(mean).map(count).map(Reading::Count).collect()
}

/// Normal traffic, in which `rows` from `first` on are multiplied by `factor`.
fn planted(plants: &[(usize, usize, f64)]) -> Vec<Reading> {
    generate(1, |row| {
        let plant = plants.iter().find(|(first, rows, _)| (*first..first + rows).contains(&row));
        100.0 * normal(row) * plant.map_or(1.0, |(_, _, factor)| *factor)
    })
}

fn changes(detector: &mut Detector, readings: &[Reading]) -> Vec<(usize, Change)> {
    let rows = readings.iter().enumerate();
    rows.filter_map(|(row, reading)| Some((row, detector.push(time_s(row), *reading)?))).collect()
}

fn alarms(readings: &[Reading]) -> Vec<(usize, Episode)> {
    let began = |(row, change)| if let Change::Began(episode) = change { Some((row, episode)) } else { None };
    changes(&mut Detector::new(INTERVAL_S), readings).into_iter().filter_map(began).collect()
}

/// The hour after noon in which each alarm came, and its kind.
fn hours(readings: &[Reading]) -> Vec<(usize, Kind)> {
    alarms(readings).into_iter().map(|(row, episode)| ((row - NOON) / HOUR, episode.kind)).collect()
}

/// Has learned `clicks` in each hour of the 14 days before time 0.
fn warmed(clicks: u64) -> Detector {
    let mut detector = Detector::new(INTERVAL_S);
    (-HISTORY_S / HOUR_S..0).for_each(|hour| detector.learn_hour(hour * HOUR_S, clicks));
    detector
}

#[test]
fn normal_weeks_are_silent_at_every_volume() {
    for level in [0.2, 3.0, 50.0, 5_000.0] {
        for seed in 1..=3 {
            assert_eq!(alarms(&generate(seed, |row| level * normal(row))), [], "level {level}, seed {seed}");
        }
        assert_eq!(alarms(&generate(1, |_| level)), [], "flat at {level}");
    }
}

#[test]
fn a_spike_is_found_in_its_interval_with_what_was_expected() {
    let readings = planted(&[(NOON, 3, 8.0)]);
    let [(NOON, spike)] = alarms(&readings)[..] else { panic!("{:?}", alarms(&readings)) };
    assert_eq!((spike.kind, spike.severity), (Kind::Spike, Severity::Critical));
    assert_eq!((spike.start_s, spike.span_s, Reading::Count(spike.observed)), (time_s(NOON), 300, readings[NOON]));
    assert!((95.0..110.0).contains(&spike.expected) && spike.z > 3.0, "{spike:?}");
}

#[test]
fn five_times_the_mean_is_critical() {
    let severity = |clicks| match warmed(1_200).push(0, Reading::Count(clicks)) {
        Some(Change::Began(episode)) => Some(episode.severity),
        _ => None,
    };
    assert_eq!([140, 499, 500].map(severity), [None, Some(Severity::Warning), Some(Severity::Critical)]);
}

#[test]
fn a_rise_at_night_is_found_although_every_noon_is_higher() {
    assert_eq!(hours(&planted(&[(NOON + 12 * HOUR, HOUR, 3.0)])), [(12, Kind::Spike)]);
}

#[test]
fn half_the_traffic_is_a_drop_on_a_weekday_and_on_a_weekend() {
    assert_eq!(hours(&planted(&[(NOON, 3 * HOUR, 0.5)])), [(1, Kind::Drop)]);
    assert_eq!(hours(&planted(&[(NOON + 4 * DAY, 3 * HOUR, 0.5)])), [(4 * 24, Kind::Drop)]);
}

#[test]
fn a_stop_raises_one_alarm_becomes_critical_and_ends_after_six_quiet_hours() {
    let readings = planted(&[(NOON, 3 * HOUR, 0.0)]);
    assert_eq!(hours(&readings), [(0, Kind::Drop)]);
    let all = changes(&mut Detector::new(INTERVAL_S), &readings);
    let [(_, Change::Began(first)), .., (row, Change::Ended(last))] = all[..] else { panic!("{all:?}") };
    assert_eq!((first.severity, last.severity), (Severity::Warning, Severity::Critical));
    assert!(last.has_escalated() && !first.has_escalated());
    assert_eq!((last.start_s, time_s(row + 1)), (first.start_s, last.last_s + QUIET_S));
}

#[test]
fn a_large_anomaly_does_not_hide_the_next_one() {
    assert_eq!(hours(&planted(&[(NOON, 3, 30.0), (NOON + DAY, 3, 15.0)])), [(0, Kind::Spike), (24, Kind::Spike)]);
    let stops = planted(&[(NOON, 2 * DAY, 0.0), (NOON + 3 * DAY, 3 * HOUR, 0.0)]);
    assert_eq!(hours(&stops), [(0, Kind::Drop), (72, Kind::Drop)]);
}

#[test]
fn a_change_of_kind_or_a_rise_in_severity_is_a_new_alarm() {
    let (spike, drop, later) = (Kind::Spike, Kind::Drop, NOON + 5 * HOUR);
    assert_eq!(hours(&planted(&[(NOON, 1, 2.5), (later, DAY / 2, 0.0)])), [(0, spike), (5, drop)]);
    assert_eq!(hours(&planted(&[(NOON, 1, 2.5), (later, 1, 20.0)])), [(0, spike), (5, spike)]);
    assert_eq!(hours(&planted(&[(NOON, 2 * HOUR, 0.4), (later, 3 * HOUR, 0.0)])), [(0, drop), (5, drop)]);
    let twice = planted(&[(NOON, 2 * HOUR, 0.0), (NOON + 3 * HOUR, 1, 9.0), (later, 2 * HOUR, 0.0)]);
    assert_eq!(hours(&twice), [(0, drop), (3, spike), (5, drop)]);
}

#[test]
fn office_hours_that_shift_with_the_clocks_are_silent() {
    let office = |shift: usize| {
        let local = move |row: usize| if row >= 15 * DAY { (row + shift) % DAY } else { row % DAY };
        alarms(&generate(1, |row| if (9 * HOUR..17 * HOUR).contains(&local(row)) { 200.0 } else { 0.0 }))
    };
    assert_eq!(office(HOUR), []);
    assert_eq!(office(DAY - HOUR), []);
    assert_ne!(office(3 * HOUR), []);
}

#[test]
fn a_pause_and_an_outage_are_no_drop_but_a_paced_campaign_can_spike() {
    for reading in [Reading::Throttled(0), Reading::Unknown] {
        let mut readings = planted(&[]);
        readings[NOON..NOON + 10 * HOUR].fill(reading);
        assert_eq!(alarms(&readings), [], "{reading:?}");
    }
    assert!(matches!(warmed(600).push(0, Reading::Throttled(500)), Some(Change::Began(_))));
}

#[test]
fn a_new_series_has_no_baseline_and_raises_no_alarm() {
    let (mut detector, readings) = (Detector::new(INTERVAL_S), planted(&[(DAY / 2, 3, 50.0)]));
    assert_eq!(changes(&mut detector, &readings[..DAY - 1]), []);
    assert!(!detector.has_baseline());
    changes(&mut detector, &readings[..DAY]);
    assert!(detector.has_baseline() && !detector.has_season());
    changes(&mut detector, &readings[..3 * DAY + HOUR]);
    assert!(detector.has_season());
}

#[test]
fn a_few_clicks_are_no_anomaly() {
    assert_eq!(warmed(0).push(0, Reading::Count(9)), None);
    assert_eq!(changes(&mut warmed(19), &[Reading::Count(0); DAY]), []);
}

#[test]
fn a_restart_raises_no_second_alarm() {
    let mut before = warmed(600);
    let Some(Change::Began(episode)) = before.push(0, Reading::Count(500)) else { panic!("no alarm") };
    let stored: Detector = serde_json::from_str(&serde_json::to_string(&before).unwrap()).unwrap();
    let mut learned = warmed(600);
    learned.resume(episode);
    assert_eq!(before.push(0, Reading::Count(5_000)), None, "a repeated interval");
    for mut detector in [before, stored, learned] {
        assert!(matches!(detector.push(300, Reading::Count(5_000)), Some(Change::Grew(_))));
    }
}

#[test]
fn the_largest_counts_give_finite_figures() {
    let mut detector = warmed(600);
    changes(&mut detector, &[Reading::Count(u64::MAX); 2 * HOUR]);
    assert!(detector.episode().is_some() && !serde_json::to_string(&detector).unwrap().contains("null"));
}
