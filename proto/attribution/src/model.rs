//! The names of the models, and the weight of a click under time decay.

use std::f64::consts::LN_2;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::shares::weight;

/// Under time decay, a click that is this much older than another earns half as much.
pub const HALF_LIFE_MS: u64 = 7 * 86_400_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Model {
    First,
    Last,
    Linear,
    TimeDecay,
    Markov,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0:?} is not a model: use first, last, linear, time_decay or markov")]
pub struct UnknownModel(pub String);

impl Model {
    pub const ALL: [Model; 5] = [Model::First, Model::Last, Model::Linear, Model::TimeDecay, Model::Markov];

    pub fn as_str(self) -> &'static str {
        match self {
            Model::First => "first",
            Model::Last => "last",
            Model::Linear => "linear",
            Model::TimeDecay => "time_decay",
            Model::Markov => "markov",
        }
    }
}

impl fmt::Display for Model {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Model {
    type Err = UnknownModel;

    fn from_str(name: &str) -> Result<Model, UnknownModel> {
        Model::ALL.into_iter().find(|model| model.as_str() == name).ok_or_else(|| UnknownModel(name.to_owned()))
    }
}

/// The weight of a click that is `older_ms` before the newest of its path.
///
/// It sums the Taylor series of the exponential, because the last bit of `f64::exp2` differs between platforms.
pub(crate) fn decayed_weight(older_ms: u64) -> u128 {
    let exponent = LN_2 * (older_ms % HALF_LIFE_MS) as f64 / HALF_LIFE_MS as f64;
    let fraction = (1..=16).rev().fold(1.0, |sum, term| 1.0 - exponent * sum / f64::from(term));
    weight(fraction) >> (older_ms / HALF_LIFE_MS).min(127)
}
