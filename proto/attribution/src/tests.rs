use std::collections::BTreeMap;

use clicktally_proto::money::{Currency, Money};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::{Credit, HALF_LIFE_MS, MARKOV_CHANNELS_MAX, Model, Tally, TallyError, Touch, Window};

const DAY_MS: i64 = 86_400_000;

#[derive(Debug, Clone)]
struct Path {
    /// Channels and ages.
    clicks: Vec<(u16, u64)>,
    conversions: u64,
    nulls: u64,
    value: Option<Money>,
}

fn money(amount_micros: i64, currency: &str) -> Money {
    Money { amount_micros, currency: Currency::try_from(currency.to_owned()).unwrap() }
}

/// Its clicks are one half-life apart.
fn path(channels: &[u16], conversions: u64, nulls: u64) -> Path {
    let ages = (0..channels.len() as u64).rev().map(|steps| steps * HALF_LIFE_MS);
    Path { clicks: channels.iter().copied().zip(ages).collect(), conversions, nulls, value: None }
}

fn tally(paths: &[Path]) -> Tally<u16> {
    let mut tally = Tally::default();
    for path in paths {
        let touches: Vec<_> = path.clicks.iter().map(|&(channel, age_ms)| Touch { channel, age_ms }).collect();
        tally.add_converted(&touches, path.conversions, path.value).unwrap();
        tally.add_unconverted(&path.clicks.iter().map(|click| click.0).collect::<Vec<_>>(), path.nulls);
    }
    tally
}

fn conversions(tally: &Tally<u16>, model: Model) -> Vec<i64> {
    tally.credits(model).values().map(|credit| credit.conversions_micros).collect()
}

/// Paths over so many channels. `scale` bounds their counts.
fn paths(channels: u16, paths: std::ops::Range<usize>, scale: u64) -> impl Strategy<Value = Vec<Path>> {
    let clicks = vec((0..channels, 0..=30 * DAY_MS.unsigned_abs()), 0..8);
    let count = move || prop_oneof![0..3_u64, 0..scale];
    let amount = prop_oneof![0..5_i64, 0..1_000_000_i64 * scale.cast_signed()];
    let value = proptest::option::of((amount, prop_oneof![Just("EUR"), Just("JPY")]));
    let path = (clicks, count(), count(), value).prop_map(|(clicks, conversions, nulls, value)| {
        let value = value.filter(|_| conversions > 0).map(|(micros, currency)| money(micros, currency));
        Path { clicks, conversions, nulls, value }
    });
    vec(path, paths)
}

fn assert_exact_and_not_negative(paths: &[Path]) {
    let (mut attributed, mut unattributed) = (Credit::default(), Credit::default());
    for path in paths {
        let total = if path.clicks.is_empty() { &mut unattributed } else { &mut attributed };
        total.conversions_micros += path.conversions.cast_signed() * 1_000_000;
        if let Some(value) = path.value.filter(|value| value.amount_micros > 0) {
            *total.value_micros.entry(value.currency).or_default() += value.amount_micros;
        }
    }
    let tally = tally(paths);
    assert_eq!((tally.attributed(), tally.unattributed()), (&attributed, &unattributed));
    for model in Model::ALL {
        let mut sum = Credit::default();
        for credit in tally.credits(model).into_values() {
            assert!(credit.conversions_micros >= 0 && credit.value_micros.values().all(|micros| *micros > 0));
            sum.conversions_micros += credit.conversions_micros;
            for (currency, micros) in credit.value_micros {
                *sum.value_micros.entry(currency).or_default() += micros;
            }
        }
        assert_eq!(sum, attributed, "{model}");
    }
}

/// The conversions that the chain expects without a channel, by following its paths step by step.
fn expected_without(paths: &[Path], removed: Option<u16>) -> f64 {
    let (mut clicks, mut converted, mut flow) = ([0.0_f64; 5], [0.0_f64; 5], [0.0_f64; 5]);
    let mut steps = [[0.0_f64; 5]; 5];
    for path in paths.iter().filter(|path| !path.clicks.is_empty()) {
        let channels: Vec<usize> = path.clicks.iter().map(|click| click.0.into()).collect();
        let count = (path.conversions + path.nulls) as f64;
        flow[channels[0]] += count;
        converted[channels[channels.len() - 1]] += path.conversions as f64;
        channels.iter().for_each(|channel| clicks[*channel] += count);
        channels.windows(2).for_each(|pair| steps[pair[0]][pair[1]] += count);
    }
    let mut expected = 0.0;
    while flow.iter().sum::<f64>() > 1e-10 {
        let arrived = std::mem::take(&mut flow);
        for from in (0..5).filter(|from| arrived[*from] > 0.0 && Some(*from) != removed.map(usize::from)) {
            let part = arrived[from] / clicks[from];
            expected += part * converted[from];
            flow.iter_mut().zip(steps[from]).for_each(|(flow, steps)| *flow += part * steps);
        }
    }
    expected
}

#[test]
fn the_example_of_the_guide_has_its_credits() {
    let tally = tally(&[path(&[0, 1, 2], 1, 0), path(&[0], 0, 1), path(&[1, 2], 0, 1)]);
    assert_eq!(tally.credits(Model::First).into_keys().collect::<Vec<_>>(), [0]);
    assert_eq!(tally.credits(Model::Last).into_keys().collect::<Vec<_>>(), [2]);
    assert_eq!(conversions(&tally, Model::Linear), [333_334, 333_333, 333_333]);
    assert_eq!(conversions(&tally, Model::TimeDecay), [142_857, 285_714, 571_429]);
    assert_eq!(conversions(&tally, Model::Markov), [200_000, 400_000, 400_000]);
}

#[test]
fn rounding_does_not_accumulate_over_paths() {
    assert_eq!(conversions(&tally(&vec![path(&[0, 1, 2], 1, 0); 300]), Model::Linear), [100_000_000; 3]);
}

#[test]
fn markov_credits_value_to_the_channels_that_lead_to_it() {
    let sale = |channel, micros| Path { value: Some(money(micros, "USD")), ..path(&[channel], 1, 5) };
    let credits = tally(&[sale(0, 900), sale(1, 100)]).credits(Model::Markov);
    assert_eq!([0_u16, 1].map(|channel| credits[&channel].value_micros[&Currency::USD]), [900, 100]);
}

#[test]
fn a_part_earns_its_own_conversions_in_the_chain_of_all_paths() {
    let part = tally(&[path(&[1, 2], 1, 0)]);
    let mut all = tally(&[path(&[1, 2], 1, 0), path(&[0], 1, 0)]);
    let of_part = |all: &Tally<u16>, model: Model| -> Vec<(u16, i64)> {
        all.credits_of(&part, model).into_iter().map(|(channel, credit)| (channel, credit.conversions_micros)).collect()
    };
    assert_eq!(of_part(&all, Model::First), [(1, 1_000_000)]);
    assert_eq!(of_part(&all, Model::Markov), [(1, 500_000), (2, 500_000)]);
    all.add_unconverted(&[2], 2);
    assert_eq!(of_part(&all, Model::Markov), [(1, 250_000), (2, 750_000)]);
}

#[test]
fn a_rejected_conversion_leaves_the_tally_unchanged() {
    let mut tally = tally(&[Path { value: Some(money(i64::MAX, "USD")), ..path(&[0, 1, 2], 1, 0) }]);
    let before = Model::ALL.map(|model| tally.credits(model));
    let touches = [Touch { channel: 1, age_ms: 0 }];
    assert_eq!(tally.add_converted(&touches, 1, Some(money(1, "USD"))), Err(TallyError::Overflow));
    assert_eq!(tally.add_converted(&touches, u64::MAX, None), Err(TallyError::Overflow));
    assert_eq!(tally.add_converted(&touches, 1, Some(money(-1, "EUR"))), Err(TallyError::Value));
    assert_eq!(Model::ALL.map(|model| tally.credits(model)), before);
}

#[test]
fn beyond_the_limit_the_least_clicked_channels_are_pooled() {
    let alone = |channel: u16| path(&[channel], if channel < 900 { 3 } else { 1 + u64::from(channel % 2) }, 0);
    let paths: Vec<Path> = (0..1_200).map(alone).collect();
    assert_eq!(tally(&paths[..MARKOV_CHANNELS_MAX]).pooled_channels(), 0);
    let tally = tally(&paths);
    assert_eq!(tally.pooled_channels(), 300);
    assert_eq!(tally.credits(Model::Markov), tally.credits(Model::Last));
}

#[test]
fn a_window_has_1_to_30_days() {
    assert!(Window::of_days(0).is_err() && Window::of_days(31).is_err());
    assert_eq!(Window::of_days(30), Ok(Window::default()));
}

proptest! {
    #[test]
    fn credits_sum_exactly_and_are_never_negative(paths in paths(12, 0..20, 100_000_000_000)) {
        assert_exact_and_not_negative(&paths);
    }

    #[test]
    fn markov_equals_the_removal_of_each_channel_in_turn(paths in paths(5, 1..12, 50)) {
        let all = expected_without(&paths, None);
        let effects = [0, 1, 2, 3, 4].map(|channel| all - expected_without(&paths, Some(channel)));
        let credits = tally(&paths).credits(Model::Markov);
        for (channel, effect) in (0_u16..).zip(effects) {
            let expected = 1e6 * all * effect / effects.iter().sum::<f64>().max(1e-9);
            let found = credits.get(&channel).map_or(0, |credit| credit.conversions_micros);
            prop_assert!((found as f64 - expected).abs() < 1.01, "channel {}: {} for {}", channel, found, expected);
        }
    }

    /// One path in billions converts, after many rounds. Every path passes every channel, so all earn the same.
    #[test]
    fn a_nearly_singular_chain_keeps_its_precision(rounds in 1..2_000_usize, nulls in 1..u64::MAX) {
        let circle = [0, 1, 2, 3].repeat(rounds);
        let tally = tally(&[path(&circle, 1, nulls)]);
        prop_assert_eq!(conversions(&tally, Model::Markov), [250_000; 4]);
    }

    #[test]
    fn time_decay_halves_with_each_half_life(newest_ms in 0..HALF_LIFE_MS, older_ms in 0..5 * HALF_LIFE_MS) {
        let clicks = vec![(0, newest_ms + older_ms), (1, newest_ms)];
        let found = conversions(&tally(&[Path { clicks, ..path(&[], 1_000, 0) }]), Model::TimeDecay)[0];
        let expected = 1e9 / (1.0 + (older_ms as f64 / HALF_LIFE_MS as f64).exp2());
        prop_assert!((found as f64 - expected).abs() < 0.51, "{} for {}", found, expected);
    }

    /// Channels with equal remainders cannot all be rounded up, so names may move one micro.
    #[test]
    fn renaming_channels_changes_no_credit(
        paths in paths(12, 0..20, 10_000),
        names in Just((0..12).collect::<Vec<u16>>()).prop_shuffle(),
    ) {
        let mut renamed = paths.clone();
        renamed.iter_mut().flat_map(|path| &mut path.clicks).for_each(|click| click.0 = names[usize::from(click.0)]);
        for model in Model::ALL {
            let (before, after) = (tally(&paths).credits(model), tally(&renamed).credits(model));
            for (channel, name) in (0_u16..).zip(&names) {
                let amounts = |credits: &BTreeMap<u16, Credit>, channel: u16| {
                    let credit = credits.get(&channel).cloned().unwrap_or_default();
                    let value = |code| credit.value_micros.get(&money(0, code).currency).copied().unwrap_or(0);
                    [credit.conversions_micros, value("EUR"), value("JPY")]
                };
                for (one, other) in amounts(&before, channel).into_iter().zip(amounts(&after, *name)) {
                    prop_assert!(one.abs_diff(other) <= 1, "{}: {} and {}", model, one, other);
                }
            }
        }
    }

    #[test]
    fn the_order_of_paths_changes_no_credit(paths in paths(12, 0..20, 100_000_000_000)) {
        let reversed: Vec<Path> = paths.iter().rev().cloned().collect();
        for model in Model::ALL {
            prop_assert_eq!(tally(&paths).credits(model), tally(&reversed).credits(model));
        }
    }

    #[test]
    fn both_edges_belong_to_the_window(days in 1..=30_u32, conversion_ms in 0..4_000_000_000_000_i64) {
        let (window, span_ms) = (Window::of_days(days).unwrap(), i64::from(days) * DAY_MS);
        let ages = [span_ms + 1, span_ms, 0, -1].map(|age_ms| window.age_ms(conversion_ms - age_ms, conversion_ms));
        prop_assert_eq!(ages, [None, Some(span_ms.unsigned_abs()), Some(0), None]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2))]

    #[test]
    fn credits_of_500_channels_sum_exactly_and_are_never_negative(paths in paths(500, 1_000..1_500, 1_000_000_000)) {
        assert_exact_and_not_negative(&paths);
    }
}
