//! What a channel has earned of one unit: of conversions, or of their value in one currency.

use std::ops::AddAssign;

use crate::markov::Chain;
use crate::model::{Model, decayed_weight};
use crate::shares::{Share, divide, round, share, weight};

/// Its sums are exact, so the order in which paths are added does not matter.
#[derive(Debug, Clone, Copy, Default)]
pub struct Earned {
    first: Share,
    last: Share,
    linear: Share,
    time_decay: Share,
}

impl AddAssign for Earned {
    fn add_assign(&mut self, more: Earned) {
        self.first += more.first;
        self.last += more.last;
        self.linear += more.linear;
        self.time_decay += more.time_decay;
    }
}

impl Earned {
    /// For a caller that stores and adds the shares itself.
    pub fn to_shares(self) -> [u128; 4] {
        [self.first, self.last, self.linear, self.time_decay]
    }

    /// Takes the result of [`Earned::to_shares`], or a sum of such results.
    pub fn of_shares([first, last, linear, time_decay]: [u128; 4]) -> Earned {
        Earned { first, last, linear, time_decay }
    }

    /// What each click of a path earns of `micros`, which is not negative. The oldest click comes first.
    pub fn of_path(ages_ms: impl Iterator<Item = u64> + Clone, micros: i64) -> Vec<Earned> {
        let newest_ms = ages_ms.clone().min().unwrap_or(0);
        let weights: Vec<u128> = ages_ms.map(|age_ms| decayed_weight(age_ms - newest_ms)).collect();
        let whole = share(micros);
        let of_click = |(place, time_decay)| Earned {
            first: if place == 0 { whole } else { 0 },
            last: if place + 1 == weights.len() { whole } else { 0 },
            linear: whole / weights.len() as u128,
            time_decay,
        };
        divide(micros, &weights).enumerate().map(of_click).collect()
    }

    /// The credit of each channel, in micros. `total_micros` is what all have earned together, and is above 0. `chain`
    /// is called only for Markov, and has the same channels.
    pub fn credits<'a>(
        channels: &[Earned],
        total_micros: i64,
        model: Model,
        chain: impl FnOnce() -> &'a Chain,
    ) -> Vec<i64> {
        let shares = |of_model: fn(&Earned) -> Share| Vec::from_iter(channels.iter().map(of_model));
        let shares = match model {
            Model::First => shares(|earned| earned.first),
            Model::Last => shares(|earned| earned.last),
            Model::Linear => shares(|earned| earned.linear),
            Model::TimeDecay => shares(|earned| earned.time_decay),
            Model::Markov => markov_shares(chain(), total_micros, channels),
        };
        round(total_micros, &shares)
    }
}

/// A path's reward comes after its last click, so the last-click shares are the rewards of the chain.
fn markov_shares(chain: &Chain, total_micros: i64, channels: &[Earned]) -> Vec<Share> {
    let floats = |of_model: fn(&Earned) -> Share| Vec::from_iter(channels.iter().map(|earned| of_model(earned) as f64));
    let effects = chain.removal_effects(&floats(|earned| earned.last), &floats(|earned| earned.linear));
    let largest = effects.iter().copied().fold(0.0, f64::max);
    let weights: Vec<u128> = effects.iter().map(|effect| weight(effect / largest)).collect();
    divide(total_micros, &weights).collect()
}
