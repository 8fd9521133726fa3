//! Adds the documents of final runs to the tree of proofs, and signs its root after each run.

use clicktally_archive::ArchiveStore;
use clicktally_archive::work::Work;
use clicktally_database::billing::expired_files::expired_days;
use clicktally_database::billing::{FinalLine, Leaf, ProofTree, cuts_of_run, final_lines, unproven_runs};
use clicktally_database::{Database, DatabaseError, Day};
use clicktally_proof::{BLOCK, BlockTree, Checkpoint, Hash, SigningKey, leaf_hash};
use clicktally_proto::fault;
use clicktally_proto::next_move::NextMove;
use serde::Serialize;

use super::billed_clicks::{billed_clicks, record_of};
use super::line_roots::{LINES_AT_ONCE, line_roots};
use super::root_marks::RootMarks;
use super::stored_tree::read_tree;
use crate::attribution::TouchPlan;
use crate::batch::{BatchOptions, ByCampaign, Cuts, DayClicks, RunFiles};
use crate::error::BillingError;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct ProofRun {
    pub proven: Vec<ProvenRun>,
    /// The runs that could not be proven. The next call tries them again.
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
#[clicktally_proto::boxed]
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
    let work = options.open(database, store).await?;
    let run = prove_in(&work, key, None).await?;
    work.close().await;
    Ok(run)
}

/// Proves the unproven final runs. `only` limits this to one day.
#[clicktally_proto::boxed]
pub(crate) async fn prove_in(work: &Work, key: &SigningKey, only: Option<Day>) -> Result<ProofRun, BillingError> {
    let mut run = ProofRun { proven: Vec::new(), left_out: expired_runs(&work.database).await? };
    let mut due = unproven_runs(&work.database).await?;
    due.retain(|(day, _)| {
        run.left_out.iter().all(|expired| expired.day != *day) && only.is_none_or(|only| only == *day)
    });
    for (day, revision) in due {
        match leaves_of(work, day, revision, only.is_some()).await {
            Ok((leaves, clicks)) => run.proven.extend(sign(work, (day, revision), &leaves, clicks, key).await?),
            Err(error) if error.next_move() == NextMove::Retry => return Err(error),
            Err(error) => {
                tracing::error!(%day, revision, %error, "the documents of this run cannot be proven");
                run.left_out.push(UnprovenRun { day, revision, reason: error.to_string() });
            }
        }
    }
    Ok(run)
}

/// A leaf for each line of the run, and the number of their clicks. `is_nightly`: attribution follows, so the same pass
/// writes its touches.
async fn leaves_of(work: &Work, day: Day, revision: i32, is_nightly: bool) -> Result<(Vec<Leaf>, u64), BillingError> {
    let (lines, mut roots) = (final_lines(&work.database, day, revision).await?, Vec::new());
    let cuts = Cuts(cuts_of_run(&work.database, day, revision, None).await?);
    for lines in lines.chunks(LINES_AT_ONCE) {
        let run = RunFiles::of_run(&work.database, day, revision).await?;
        let touches = if is_nightly { TouchPlan::if_due(work, day, &run).await } else { Ok(None) };
        let touches = touches.unwrap_or_else(|error| {
            tracing::warn!(%day, %error, "the touches of this day are left to attribution");
            None
        });
        let clicks = DayClicks::of(work, day, &run, false).await?;
        let terms = ByCampaign::terms_of(day, &*work.terms_since(day).await?);
        roots.extend(line_roots(work, day, (&clicks, &terms, &run.assignments), (lines, &cuts), touches).await?);
    }
    let leaf = |(line, root): (&FinalLine, Hash)| {
        let record = record_of(line, root)?.to_string();
        Ok(Leaf { invoice_id: line.invoice_id.clone(), line: line.line, record })
    };
    let leaves = lines.iter().zip(roots).map(leaf).collect::<Result<_, BillingError>>()?;
    Ok((leaves, lines.iter().map(billed_clicks).sum::<Result<_, _>>()?))
}

/// Adds a run's leaves to the tree and signs the new root. `None` if another process has proven the run meanwhile.
async fn sign(
    Work { database, store, options, .. }: &Work,
    (day, revision): (Day, i32),
    leaves: &[Leaf],
    clicks: u64,
    key: &SigningKey,
) -> Result<Option<ProvenRun>, BillingError> {
    let step = options.progress.step("write proofs", 1);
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
    stored.add_leaves(first, leaves).await?;
    stored.add_blocks(first / BLOCK as u64, &blocks).await?;
    let checkpoint = Checkpoint { origin: key.name().to_owned(), size, root: tree.root() };
    fault::point("stage.write proofs");
    stored.commit(day, revision, size, &checkpoint.sign(key)).await?;
    marks.add(&tree).await?;
    step.finish_task();
    tracing::info!(%day, revision, lines = leaves.len(), clicks, size, "proven");
    Ok(Some(ProvenRun { day, revision, lines: leaves.len(), clicks, tree_size: size }))
}

/// Fails if the stored leaves differ from the newest signed root. A later root that lacked a leaf of an earlier one
/// would be evidence that bills were altered, so nothing is signed then.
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
