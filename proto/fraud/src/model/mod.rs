//! Boosted decision trees that give the features of a subject's minute a risk from 0 to 1.
//!
//! The libraries for boosting bring threads and random numbers, and follow the pointers in a file unchecked. Here every
//! tree is complete and has the same depth, so a file has no pointers. Training uses only the four basic operations in a
//! fixed order, so the same rows give the same bytes on every machine.

mod boosting;

use sha2::{Digest, Sha256};

use crate::features::{Features, NAMES};

const DEPTH: usize = 5;
const LEAVES: usize = 1 << DEPTH;
/// A feature and a threshold for each split, then the leaves.
const TREE_BYTES: usize = (LEAVES - 1) * 5 + LEAVES * 4;
const TREES_MAX: usize = 1_000;
const MAGIC: &str = "clicktally fraud model 1\n";
/// The largest change of the log-odds that a leaf can make.
const LEAF_MAX: f32 = 10.0;

const _: () = assert!(NAMES.len() <= u8::MAX as usize);

/// Why there is no model. The model in force stays.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ModelError {
    #[error("cannot train on {rows} rows with {labels} labels: each row needs one label")]
    LabelsMissing { rows: usize, labels: usize },
    #[error("cannot train on {fraudulent} fraudulent and {honest} honest rows: training needs both kinds")]
    OneSided { fraudulent: usize, honest: usize },
    #[error("the model file with the hash {hash} is refused: {cause}; restore the file, or train a new model")]
    Refused { hash: String, cause: &'static str },
}

/// A row goes right if its feature is above the threshold. NaN goes left.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Split {
    feature: u8,
    threshold: f32,
}

/// The children of split `n` are `2n + 1` and `2n + 2`.
#[derive(Debug, Clone, PartialEq)]
struct Tree {
    splits: [Split; LEAVES - 1],
    leaves: [f32; LEAVES],
}

impl Tree {
    /// Sends every row to the first leaf.
    const EMPTY: Self =
        Self { splits: [Split { feature: 0, threshold: f32::INFINITY }; LEAVES - 1], leaves: [0.0; LEAVES] };

    fn log_odds(&self, features: &Features) -> f32 {
        let mut node = 0;
        for _ in 0..DEPTH {
            let split = self.splits[node];
            node = 2 * node + 1 + usize::from(features[usize::from(split.feature)] > split.threshold);
        }
        self.leaves[node - (LEAVES - 1)]
    }

    fn read(bytes: &[u8; TREE_BYTES]) -> Option<Self> {
        let (splits, leaves) = bytes.split_at((LEAVES - 1) * 5);
        let mut tree = Self::EMPTY;
        for (split, &[feature, a, b, c, d]) in tree.splits.iter_mut().zip(splits.as_chunks().0) {
            *split = Split { feature, threshold: f32::from_le_bytes([a, b, c, d]) };
        }
        for (leaf, bytes) in tree.leaves.iter_mut().zip(leaves.as_chunks().0) {
            *leaf = f32::from_le_bytes(*bytes);
        }
        let fits = |split: &Split| usize::from(split.feature) < NAMES.len() && !split.threshold.is_nan();
        (tree.splits.iter().all(fits) && tree.leaves.iter().all(|leaf| leaf.abs() <= LEAF_MAX)).then_some(tree)
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct Model {
    trees: Vec<Tree>,
}

impl Model {
    /// A label is true for a fraudulent row. The cost is some seconds for each million rows.
    ///
    /// Fails unless each row has a label and both labels occur.
    pub fn train(rows: &[Features], labels: &[bool]) -> Result<Self, ModelError> {
        if rows.len() != labels.len() {
            return Err(ModelError::LabelsMissing { rows: rows.len(), labels: labels.len() });
        }
        let fraudulent = labels.iter().filter(|&&label| label).count();
        if fraudulent == 0 || fraudulent == rows.len() {
            return Err(ModelError::OneSided { fraudulent, honest: rows.len() - fraudulent });
        }
        Ok(Self { trees: boosting::grow_trees(rows, labels) })
    }

    /// From 0 to 1 = certainly fraudulent, whatever the features are.
    pub fn risk(&self, features: &Features) -> f32 {
        logistic(self.trees.iter().map(|tree| tree.log_odds(features)).sum::<f32>().into()) as f32
    }

    /// The file: a line with the format, a line with the names of the features, the trees, and the SHA-256 of all that.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = format!("{MAGIC}{}\n", NAMES.join(",")).into_bytes();
        for tree in &self.trees {
            for split in &tree.splits {
                bytes.push(split.feature);
                bytes.extend(split.threshold.to_le_bytes());
            }
            bytes.extend(tree.leaves.iter().flat_map(|leaf| leaf.to_le_bytes()));
        }
        bytes.extend(Sha256::digest(&bytes));
        bytes
    }

    /// Refuses a file that is damaged, or made for other features. The error has the hash of the file.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, ModelError> {
        let refused = |cause| ModelError::Refused { hash: hash_of(bytes), cause };
        let (content, _) = (bytes.split_last_chunk::<32>())
            .filter(|(content, checksum)| Sha256::digest(content)[..] == checksum[..])
            .ok_or_else(|| refused("it is damaged or is not a model"))?;
        let (trees, rest) = (content.strip_prefix(MAGIC.as_bytes()))
            .ok_or_else(|| refused("this release does not know its format"))?
            .strip_prefix(format!("{}\n", NAMES.join(",")).as_bytes())
            .ok_or_else(|| refused("it was trained on other features than this release computes"))?
            .as_chunks();
        if !rest.is_empty() || !(1..=TREES_MAX).contains(&trees.len()) {
            return Err(refused("it does not have between 1 and 1000 complete trees"));
        }
        let trees = trees.iter().map(Tree::read).collect::<Option<_>>();
        Ok(Self { trees: trees.ok_or_else(|| refused("a tree has an impossible number"))? })
    }

    /// The name of the model: what `sha256sum` prints for its file.
    pub fn hash(&self) -> String {
        hash_of(&self.to_bytes())
    }
}

fn hash_of(bytes: &[u8]) -> String {
    format!("{:x}", Sha256::digest(bytes))
}

/// Computes the exponential as (1 + x/n)^n, because the last bit of `exp` differs between machines.
fn logistic(log_odds: f64) -> f64 {
    let odds = (0..16).fold(1.0 + log_odds.clamp(-30.0, 30.0) / 65_536.0, |power, _| power * power);
    odds / (1.0 + odds)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fraud is where exactly one of two features is high, which no single split can tell.
    fn examples() -> (Vec<Features>, Vec<bool>) {
        let example = |n: u16| {
            let mut row = [0.0; NAMES.len()];
            (row[0], row[1], row[2]) = (f32::from(n % 10), f32::from(n / 10 % 10), f32::from(n % 7));
            (row, (row[0] > 2.0) != (row[1] > 6.0))
        };
        (0..1_000).map(example).unzip()
    }

    fn model() -> Model {
        let (rows, labels) = examples();
        Model::train(&rows, &labels).unwrap()
    }

    #[test]
    fn trees_learn_how_two_features_interact() {
        let (model, (rows, labels)) = (model(), examples());
        for (row, label) in rows.iter().zip(labels) {
            assert!((model.risk(row) - f32::from(label)).abs() < 0.05, "{row:?}");
        }
        for odd in [f32::NAN, f32::INFINITY, f32::MIN] {
            assert!((0.0..=1.0).contains(&model.risk(&[odd; NAMES.len()])));
        }
    }

    #[test]
    fn the_same_rows_give_the_same_file_and_it_opens() {
        assert_eq!(Model::from_bytes(&model().to_bytes()), Ok(model()));
    }

    #[test]
    fn training_needs_a_label_for_each_row_and_both_kinds() {
        let rows = [[f32::NAN; NAMES.len()]; 2];
        assert_eq!(Model::train(&rows, &[true]), Err(ModelError::LabelsMissing { rows: 2, labels: 1 }));
        assert_eq!(Model::train(&rows, &[true; 2]), Err(ModelError::OneSided { fraudulent: 2, honest: 0 }));
        assert_eq!(Model::train(&rows, &[true, false]).unwrap().risk(&rows[0]), 0.5);
    }

    #[test]
    fn a_bad_file_is_refused_with_its_hash() {
        let good = Model { trees: model().trees[..1].to_vec() }.to_bytes();
        for at in 0..good.len() {
            let mut changed = good.clone();
            changed[at] ^= 0xff;
            for bad in [&changed, &good[..at]] {
                assert!(Model::from_bytes(bad).unwrap_err().to_string().contains(&hash_of(bad)));
            }
            // With a matching checksum, it is refused or it works.
            changed.truncate(good.len() - 32);
            changed.extend(Sha256::digest(&changed));
            if let Ok(model) = Model::from_bytes(&changed) {
                assert!(at >= good.len() - 32 - TREE_BYTES);
                assert!(examples().0.iter().all(|row| (0.0..=1.0).contains(&model.risk(row))));
            }
        }
    }
}
