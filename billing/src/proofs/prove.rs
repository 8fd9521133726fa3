//! Adds the documents of final runs to the tree of proofs, and signs its root after each run.

use clicktally_archive::{ArchiveError, ArchiveStore};
use clicktally_database::billing::expired_files::expired_days;
use clicktally_database::billing::{FinalLine, Leaf, ProofTree, final_lines, unproven_runs};
use clicktally_database::{Database, DatabaseError, Day};
use clicktally_proof::{BLOCK, BlockTree, Checkpoint, ClickRecord, Hash, RootBuilder, SigningKey, leaf_hash};
use serde::Serialize;

use super::billed_clicks::{BilledRun, record_of};
use super::root_marks::RootMarks;
use super::stored_tree::read_tree;
use crate::batch::BatchOptions;
use crate::error::BillingError;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct ProofRun {
    pub proven: Vec<ProvenRun>,
    /// The next run tries them again.
    pub left_out: Vec<UnprovenRun>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ProvenRun {
    pub day: Day,
    pub revision: i32,
    /// Lines of its documents.
    pub lines: usize,
    pub clicks: u64,
    /// Leaves of the whole tree, which are signed.
    pub tree_size: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct UnprovenRun {
    pub day: Day,
    pub revision: i32,
    pub reason: String,
}

/// The final runs that can never be proven, because their files have expired.
///
/// # Errors
/// `Database`.
pub async fn expired_runs(database: &Database) -> Result<Vec<UnprovenRun>, BillingError> {
    let expired = expired_days(database).await?;
    let runs = unproven_runs(database).await?.into_iter().filter(|(day, _)| expired.contains(day));
    let unproven = |(day, revision): (Day, i32)| UnprovenRun {
        day,
        revision,
        reason: DatabaseError::DayExpired(day.date()).to_string(),
    };
    Ok(runs.map(unproven).collect())
}

/// Proves every final run that is not proven yet, the oldest first. So a repeat proves nothing.
///
/// # Errors
/// `ProofsLost`. A run whose clicks cannot be read back as they were billed is no error: it is named and left out.
#[clicktally_proto::boxed]
pub async fn prove(
    database: &Database,
    store: &ArchiveStore,
    options: &BatchOptions,
    key: &SigningKey,
) -> Result<ProofRun, BillingError> {
    let mut run = ProofRun { proven: Vec::new(), left_out: expired_runs(database).await? };
    let mut due = unproven_runs(database).await?;
    due.retain(|(day, _)| run.left_out.iter().all(|expired| expired.day != *day));
    for (day, revision) in due {
        match prove_run(database, store, (day, revision), options, key).await {
            Ok(proven) => run.proven.extend(proven),
            Err(
                error @ (BillingError::ClicksMissing { .. }
                | BillingError::RowsMissing { .. }
                | BillingError::Archive(
                    ArchiveError::FileChanged { .. } | ArchiveError::Store(object_store::Error::NotFound { .. }),
                )
                | BillingError::Database(DatabaseError::DayExpired(_))
                | BillingError::Regrouped { .. }),
            ) => {
                tracing::error!(%day, revision, %error, "the documents of this run cannot be proven");
                run.left_out.push(UnprovenRun { day, revision, reason: error.to_string() });
            }
            Err(error) => return Err(error),
        }
    }
    Ok(run)
}

/// `None`: another process has proven the run meanwhile.
async fn prove_run(
    database: &Database,
    store: &ArchiveStore,
    (day, revision): (Day, i32),
    options: &BatchOptions,
    key: &SigningKey,
) -> Result<Option<ProvenRun>, BillingError> {
    let lines = final_lines(database, day, revision).await?;
    let mut roots = LineRoots::new(lines.len());
    if !lines.is_empty() {
        let _held = database.hold_archive_files().await?;
        let billed = BilledRun::open(database, store, (day, revision), None, options).await?;
        billed.for_each(&lines, |line, click| roots.add(line, &click)).await?;
    }
    let (roots, clicks) = roots.finish();
    let leaf = |(line, root): (&FinalLine, Hash)| {
        let record = record_of(line, root)?.to_string();
        Ok(Leaf { invoice_id: line.invoice_id.clone(), line: line.line, record })
    };
    let leaves: Vec<Leaf> = lines.iter().zip(roots).map(leaf).collect::<Result<_, BillingError>>()?;

    let mut stored = ProofTree::begin(database).await?;
    if stored.has_run(day, revision).await? {
        return Ok(None);
    }
    let mut tree = read_tree(&mut stored).await?;
    require_signed(&tree, stored.checkpoint().await?, key)?;
    let first = tree.size();
    let blocks: Vec<Hash> = leaves.iter().filter_map(|leaf| tree.add(leaf_hash(leaf.record.as_bytes()))).collect();
    let size = tree.size();
    assert_eq!(size, first + leaves.len() as u64, "a tree only grows");
    let marks = RootMarks::read(store, key).await?;
    marks.require_no_fork(first, &tree)?;
    stored.add_leaves(first, &leaves).await?;
    stored.add_blocks(first / BLOCK as u64, &blocks).await?;
    let checkpoint = Checkpoint { origin: key.name().to_owned(), size, root: tree.root() };
    stored.commit(day, revision, size, &checkpoint.sign(key)).await?;
    marks.add(&tree).await?;
    tracing::info!(%day, revision, lines = lines.len(), clicks, size, "proven");
    Ok(Some(ProvenRun { day, revision, lines: lines.len(), clicks, tree_size: size }))
}

/// Two signed roots of which the later one lacks a leaf of the earlier one would show that we change bills. So nothing
/// is signed over leaves that were changed.
fn require_signed(tree: &BlockTree, newest: Option<String>, key: &SigningKey) -> Result<(), BillingError> {
    let Some(newest) = newest else { return Ok(()) };
    match Checkpoint::open(&newest, &key.public()) {
        Ok(signed) if (signed.size, signed.root) == (tree.size(), tree.root()) => Ok(()),
        Ok(signed) => {
            let detail = format!("other leaves than the {} that were signed", signed.size);
            Err(DatabaseError::Damaged { table: "billing.proven_line", detail }.into())
        }
        Err(error) => {
            tracing::warn!(%error, "the newest root was signed with another key, so it is not compared with its leaves");
            Ok(())
        }
    }
}

/// The root of each line's clicks. They come one line after the other, so one tree is open at a time.
struct LineRoots {
    roots: Vec<Hash>,
    clicks: u64,
    open: usize,
    tree: RootBuilder,
}

impl LineRoots {
    fn new(lines: usize) -> LineRoots {
        let tree = RootBuilder::default();
        LineRoots { roots: vec![tree.root(); lines], clicks: 0, open: 0, tree }
    }

    fn add(&mut self, line: usize, click: &ClickRecord) {
        if line != self.open {
            self.close();
            self.open = line;
        }
        self.clicks += 1;
        self.tree.add(click.leaf());
    }

    fn close(&mut self) {
        let tree = std::mem::take(&mut self.tree);
        if tree.leaves() > 0 {
            self.roots[self.open] = tree.root();
        }
    }

    fn finish(mut self) -> (Vec<Hash>, u64) {
        self.close();
        (self.roots, self.clicks)
    }
}
