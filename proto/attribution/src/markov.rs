//! Removal effects in a first-order Markov chain of channels.
//!
//! The removal effect of a channel is the reward (conversions, or value) that is lost if every path ends on reaching
//! it. That is the chance to reach the channel, times the reward expected from there on.
//!
//! Let `T` count the steps between channels, `D` be the diagonal of all steps and ends out of each channel, and
//! `G = (D - T)⁻¹`. The expected rewards are `G r`. Every path that enters a channel also leaves it, so `1 / G[c][c]`
//! paths are expected to reach channel `c`. One inversion thus solves the linear systems of all channels.
//!
//! The elimination takes each pivot as a sum of what leaves the channel (Grassmann, Taksar and Heyman). It never
//! subtracts, so no effect is negative, and a nearly singular chain loses no precision.

use std::cmp::Reverse;

/// The inversion takes up to 10^9 steps and 8 MB at this size. Beyond it, the least clicked channels share one state.
pub const MARKOV_CHANNELS_MAX: usize = 1_000;

/// How many paths go from each state to each other state. The counts are exact below 2^53, so their order is free.
#[derive(Debug)]
pub struct Transitions {
    /// As in [`Chain`].
    states: Vec<usize>,
    rows: Vec<Vec<f64>>,
    /// Paths that end in each state, with or without a conversion.
    ends: Vec<f64>,
}

#[derive(Debug, Clone)]
pub struct Chain {
    /// The state of each channel. State 0 is the pool, which is usually empty.
    states: Vec<usize>,
    /// The rows of `G`.
    inverse: Vec<Vec<f64>>,
}

/// Channels with equally many clicks are pooled together, so their names do not matter.
fn states(visits: &[u128]) -> Vec<usize> {
    let mut ranked = visits.to_vec();
    ranked.sort_unstable_by_key(|clicks| Reverse(*clicks));
    let pooled_clicks_max = ranked.get(MARKOV_CHANNELS_MAX).copied().unwrap_or(0);
    let mut last = 0;
    let state = |clicks: &u128| {
        if *clicks <= pooled_clicks_max {
            return 0;
        }
        last += 1;
        last
    };
    visits.iter().map(state).collect()
}

impl Transitions {
    /// `visits`: how often paths enter each channel. Consecutive clicks of one channel are one visit.
    pub fn new(visits: &[u128]) -> Transitions {
        let states = states(visits);
        let size = states.iter().max().map_or(1, |last| last + 1);
        Transitions { states, rows: vec![vec![0.0; size]; size], ends: vec![0.0; size] }
    }

    /// Counts paths that leave a channel, by its place. `to` is another channel, or `None` if they end.
    pub fn add(&mut self, from: usize, to: Option<usize>, paths: u128) {
        match to {
            Some(to) => self.rows[self.states[from]][self.states[to]] += paths as f64,
            None => self.ends[self.states[from]] += paths as f64,
        }
    }

    /// How many channels share one state.
    pub fn pooled_channels(&self) -> usize {
        self.states.iter().filter(|state| **state == 0).count()
    }

    /// Takes time cubic in the number of states.
    pub fn solve(self) -> Chain {
        let Transitions { states, mut rows, mut ends } = self;
        let size = rows.len();
        if !states.contains(&0) {
            // Keeps the pivot of the empty pool above 0.
            ends[0] = 1.0;
        }
        // Gauss-Jordan in place. The columns up to `state` hold the inverse, and those after it the remaining steps.
        for state in 0..size {
            let mut pivot_row = std::mem::take(&mut rows[state]);
            let pivot = ends[state] + pivot_row[state + 1..].iter().sum::<f64>();
            pivot_row[state] = 1.0;
            pivot_row.iter_mut().for_each(|cell| *cell /= pivot);
            let pivot_ends = ends[state] / pivot;
            for (row, ends) in rows.iter_mut().zip(&mut ends) {
                // The pivot's own row is empty while it is taken out.
                let Some(factor) = row.get_mut(state).map(std::mem::take).filter(|factor| *factor > 0.0) else {
                    continue;
                };
                row.iter_mut().zip(&pivot_row).for_each(|(cell, added)| *cell += factor * added);
                *ends += factor * pivot_ends;
            }
            rows[state] = pivot_row;
        }
        Chain { states, inverse: rows }
    }
}

impl Chain {
    /// The effect of each channel, from the rewards of the paths that end in it. Pooled channels divide the effect of
    /// the pool in proportion to `pool_weights`.
    pub(crate) fn removal_effects(&self, rewards: &[f64], pool_weights: &[f64]) -> Vec<f64> {
        let (mut state_rewards, mut pool_weight) = (vec![0.0_f64; self.inverse.len()], 0.0_f64);
        for (channel, &state) in self.states.iter().enumerate() {
            state_rewards[state] += rewards[channel];
            pool_weight += if state == 0 { pool_weights[channel] } else { 0.0 };
        }
        let effect = |state: usize| {
            let row = &self.inverse[state];
            row.iter().zip(&state_rewards).map(|(cell, reward)| cell * reward).sum::<f64>() / row[state]
        };
        let pool_effect = if pool_weight > 0.0 { effect(0) / pool_weight } else { 0.0 };
        let of_channel =
            |(&state, weight): (&usize, &f64)| if state == 0 { pool_effect * weight } else { effect(state) };
        self.states.iter().zip(pool_weights).map(of_channel).collect()
    }
}
