//! Gradient boosting of the logistic loss, on histograms. Gain and leaf weight are equations 7 and 5 of Chen and
//! Guestrin, "XGBoost: A Scalable Tree Boosting System" (2016).

use super::{DEPTH, LEAF_MAX, LEAVES, Split, Tree, logistic};
use crate::features::{Features, NAMES};

const TREES: usize = 60;
const LEARNING_RATE: f64 = 0.3;
/// Pulls the weight of a leaf with few rows towards zero.
const SHRINKAGE: f64 = 1.0;
/// The least sum of second derivatives on each side of a split.
const CURVATURE_MIN: f64 = 1.0;
const BINS: usize = 64;

/// The first and second derivatives of the loss, summed over rows.
#[derive(Clone, Copy, Default)]
struct Sums {
    slope: f64,
    curvature: f64,
}

impl Sums {
    fn plus(self, other: Self) -> Self {
        Self { slope: self.slope + other.slope, curvature: self.curvature + other.curvature }
    }

    fn weight(self) -> f64 {
        -self.slope / (self.curvature + SHRINKAGE)
    }

    fn gain(self) -> f64 {
        -self.slope * self.weight()
    }
}

type Histograms = [[Sums; BINS]; NAMES.len()];

pub(super) fn grow_trees(rows: &[Features], labels: &[bool]) -> Vec<Tree> {
    let thresholds: Vec<_> = (0..NAMES.len()).map(|feature| thresholds_of(rows, feature)).collect();
    let bin = |row: &Features, feature: usize| thresholds[feature].partition_point(|&at| row[feature] > at) as u8;
    let bins: Vec<[u8; NAMES.len()]> = rows.iter().map(|row| std::array::from_fn(|at| bin(row, at))).collect();
    let mut log_odds = vec![0.0_f32; rows.len()];
    let grow = |_| {
        let derive = |(&log_odds, &label): (&f32, &bool)| {
            let risk = logistic(log_odds.into());
            Sums { slope: risk - f64::from(label), curvature: risk * (1.0 - risk) }
        };
        let sums: Vec<Sums> = log_odds.iter().zip(labels).map(derive).collect();
        let mut tree = Tree::EMPTY;
        // The node of each row, counted from the left of the current level.
        let mut nodes = vec![0; rows.len()];
        for level in 0..DEPTH {
            let mut histograms: Vec<Histograms> = vec![[[Sums::default(); BINS]; NAMES.len()]; 1 << level];
            for ((bins, &node), &sums) in bins.iter().zip(&nodes).zip(&sums) {
                for (histogram, &bin) in histograms[node].iter_mut().zip(bins) {
                    histogram[usize::from(bin)] = histogram[usize::from(bin)].plus(sums);
                }
            }
            let splits = &mut tree.splits[(1 << level) - 1..];
            for (split, histograms) in splits.iter_mut().zip(&histograms) {
                *split = best_split(histograms, &thresholds).unwrap_or(*split);
            }
            for (node, row) in nodes.iter_mut().zip(rows) {
                *node = 2 * *node + usize::from(row[usize::from(splits[*node].feature)] > splits[*node].threshold);
            }
        }
        let mut leaves = [Sums::default(); LEAVES];
        nodes.iter().zip(&sums).for_each(|(&node, &sums)| leaves[node] = leaves[node].plus(sums));
        tree.leaves = leaves.map(|sums| ((LEARNING_RATE * sums.weight()) as f32).clamp(-LEAF_MAX, LEAF_MAX));
        log_odds.iter_mut().zip(&nodes).for_each(|(log_odds, &node)| *log_odds += tree.leaves[node]);
        tree
    };
    (0..TREES).map(grow).collect()
}

/// Ascending, and fewer than `BINS`. Half are quantiles of the rows. The others are quantiles of the distinct values,
/// because fraud is often in a tail with few rows.
fn thresholds_of(rows: &[Features], feature: usize) -> Vec<f32> {
    let quantiles = |sorted: &[f32]| -> Vec<f32> {
        (0..BINS / 2 - 1).filter_map(|n| sorted.get(n * sorted.len() / (BINS / 2 - 1)).copied()).collect()
    };
    let mut values: Vec<f32> = rows.iter().map(|row| row[feature]).filter(|value| !value.is_nan()).collect();
    values.sort_unstable_by(f32::total_cmp);
    let mut thresholds = quantiles(&values);
    values.dedup();
    thresholds.extend(quantiles(&values));
    thresholds.sort_unstable_by(f32::total_cmp);
    thresholds.dedup();
    thresholds
}

/// `None` if no split reduces the loss. The first of equal splits wins.
fn best_split(histograms: &Histograms, thresholds: &[Vec<f32>]) -> Option<Split> {
    let all = histograms[0].iter().copied().fold(Sums::default(), Sums::plus);
    let (mut best, mut best_gain) = (None, all.gain() + 1e-6);
    for (feature, (histogram, thresholds)) in (0..).zip(histograms.iter().zip(thresholds)) {
        let mut left = Sums::default();
        for (&bin, &threshold) in histogram.iter().zip(thresholds) {
            left = left.plus(bin);
            let right = Sums { slope: all.slope - left.slope, curvature: all.curvature - left.curvature };
            let gain = left.gain() + right.gain();
            if gain > best_gain && left.curvature.min(right.curvature) >= CURVATURE_MIN {
                (best, best_gain) = (Some(Split { feature, threshold }), gain);
            }
        }
    }
    best
}
