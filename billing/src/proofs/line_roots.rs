//! The root over the billed clicks of each line: `leaves` finds the line of each click, and `roots` orders the clicks by
//! their arrival and hashes them.
//!
//! A memo has only the lines that changed, so only their clicks are hashed.

use std::collections::BTreeSet;
use std::fmt::Write;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Part, Stage, Task, Work, pieces_of};
use clicktally_archive_file::records::{Outputs, Put, Take};
use clicktally_archive_file::scan::{CountedCopy, Finding};
use clicktally_database::Day;
use clicktally_database::billing::FinalLine;
use clicktally_proof::{ClickRecord, Hash, Subtrees, leaf_hash};
use clicktally_proto::assignment::Assignments;
use clicktally_proto::identity::shard_key::{GroupId, ShardId};
use clicktally_proto::money::Micros;
use clicktally_proto::signed_price::click_price;
use foldhash::HashMap;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::billed_clicks::billed_clicks;
use crate::attribution::{ByClick, TOUCHES, TouchFile, TouchPlan};
use crate::batch::{ByCampaign, Cuts, DayClicks, OWN_INPUT, each_copy, paid_records};
use crate::bill::TermsInterval;
use crate::error::BillingError;

pub(crate) const STAGES: [Stage; 2] = [Stage::of::<Leaves>(), Stage::of::<Roots>()];

/// Number of bits for the ingest time in a leaf's key, which is its line followed by that time. They last until 2109.
const ARRIVAL_BITS: u32 = 42;
const ARRIVAL_MS_MAX: u64 = (1 << ARRIVAL_BITS) - 1;
/// Maximum number of lines in one pass, because each worker holds a table of them.
pub(super) const LINES_AT_ONCE: usize = 1 << 20;
const _: () = assert!(LINES_AT_ONCE <= 1 << (u64::BITS - ARRIVAL_BITS));
/// Peak memory of a task, as a multiple of its input: the records with their index.
const MEMORY_FACTOR: u64 = 3;

fn line_of(key: u64) -> usize {
    (key >> ARRIVAL_BITS) as usize
}

/// Computes the Merkle root of each line's clicks. `lines` holds at most [`LINES_AT_ONCE`] lines of the run that
/// counted `clicks`. Any `touches` are written in the same pass.
///
/// # Errors
/// `ClicksMissing`; `Regrouped`; those of the tasks.
pub(super) async fn line_roots(
    work: &Work,
    day: Day,
    (clicks, terms, assignments): (&DayClicks, &ByCampaign<TermsInterval>, &Assignments),
    (lines, cuts): (&[FinalLine], &Cuts),
    touches: Option<TouchPlan>,
) -> Result<Vec<Hash>, BillingError> {
    let billed: Vec<u64> = lines.iter().map(billed_clicks).collect::<Result<_, _>>()?;
    let wanted = |line: &FinalLine| {
        let mut of_campaign = terms.of(line.campaign_id.cast_unsigned());
        let terms = of_campaign.find(|terms| terms.revision == line.terms_revision).copied();
        WantedLine { terms, price_micros: line.price_micros }
    };
    let table = work.share(day, &(Vec::from_iter(lines.iter().map(wanted)), cuts)).await?;
    let task = |mut part: Part| {
        part.inputs.push(table.clone());
        let touches = touches.as_ref().map(|plan| plan.by_click(&mut part));
        part.with(day, Leaves { day, touches })
    };
    let passed = work.run(clicks.parts(work, None).await?.into_iter().map(task).collect()).await?;
    let leaves = paid_records(work, day, &passed).await?;
    let by_user = pieces_of(&passed, TOUCHES);
    let by_click = Vec::from_iter(passed.into_iter().filter_map(|task| task.output));
    if let Some(plan) = &touches
        && let Err(error) = plan.finish(work, by_click, by_user).await
    {
        tracing::warn!(%day, %error, "the touches of this day are left to attribution");
    }

    // Key ranges come from repeated halving. So a part that has only some of a line's keys has no other line.
    let (mut tasks, mut open) = (Vec::new(), (0, 0));
    for part in work.parts(day, vec![leaves], MEMORY_FACTOR).await? {
        let (first_line, last_line) = (line_of(*part.keys.start()), line_of(*part.keys.end()).min(lines.len() - 1));
        let first_leaf = if open.0 == first_line { open.1 } else { 0 };
        open = (first_line, first_leaf + part.inputs[0].iter().map(|piece| piece.extent.records).sum::<u64>());
        let line = |line: usize| BilledLine { campaign: lines[line].campaign.clone(), clicks: billed[line] };
        tasks.push(
            part.with(day, Roots { first_line, first_leaf, lines: (first_line..=last_line).map(line).collect() }),
        );
    }
    let mut trees = vec![LineTree::default(); lines.len()];
    for (line, more) in work.run(tasks).await?.into_iter().flat_map(|task| task.output) {
        trees[line].groups.extend(more.groups);
        trees[line].subtrees.append(more.subtrees);
    }
    let root = |((line, billed), tree): ((&FinalLine, u64), LineTree)| {
        let (campaign, terms_revision, found) = (line.campaign.clone(), line.terms_revision, tree.subtrees.end);
        match tree.groups.len() {
            // An audit sorts each group by itself, unless the campaign pays for assigned clicks.
            2.. if !assignments.has_foreign_clicks(line.campaign_id.cast_unsigned()) => {
                Err(BillingError::Regrouped { day, campaign })
            }
            _ if found != billed => Err(BillingError::ClicksMissing { day, campaign, terms_revision, billed, found }),
            _ => Ok(tree.subtrees.root()),
        }
    };
    lines.iter().zip(billed).zip(trees).map(root).collect()
}

#[derive(Serialize, Deserialize)]
struct WantedLine {
    /// The line's terms. `None` if they no longer cover the day.
    terms: Option<TermsInterval>,
    price_micros: Micros,
}

#[derive(Default)]
struct LineTable {
    /// The first line of each campaign, with its terms and price. Most clicks need only this one look-up.
    first_lines: HashMap<u64, (TermsInterval, Micros, usize)>,
    /// By campaign.
    terms: HashMap<u64, Vec<TermsInterval>>,
    /// The index of each line, by campaign, revision of the terms, and price.
    indexes: HashMap<(i64, i64, Micros), usize>,
    cuts: Cuts,
}

impl LineTable {
    fn new((lines, cuts): (Vec<WantedLine>, Cuts)) -> LineTable {
        let mut table = LineTable { cuts, ..LineTable::default() };
        for (index, line) in lines.into_iter().enumerate() {
            let Some(own) = line.terms else { continue };
            table.first_lines.entry(own.campaign_id.cast_unsigned()).or_insert((own, line.price_micros, index));
            let of_campaign = table.terms.entry(own.campaign_id.cast_unsigned()).or_insert_with(|| vec![own]);
            of_campaign.extend(Some(own).filter(|own| !of_campaign.contains(own)));
            table.indexes.insert((own.campaign_id, own.revision, line.price_micros), index);
        }
        table
    }

    /// The index of the copy's line, and its campaign, revision and price.
    fn line_of(&self, copy: &CountedCopy<'_>) -> Option<(usize, (i64, i64, Micros))> {
        let click = &copy.click;
        let applies = |terms: &&TermsInterval| terms.holds(click.event_time_ms, copy.terms_arrival_ms());
        let price = |terms: &TermsInterval| click_price(click.signed_price, terms.price_micros);
        let (first_terms, first_price, first_line) = self.first_lines.get(&click.campaign_id)?;
        if applies(&first_terms) && price(first_terms) == *first_price {
            return Some((*first_line, (first_terms.campaign_id, first_terms.revision, *first_price)));
        }
        let terms = self.terms.get(&click.campaign_id)?.iter().find(applies)?;
        let key = (terms.campaign_id, terms.revision, price(terms));
        Some((*self.indexes.get(&key)?, key))
    }
}

/// Writes each valid click of the lines that no cut gives away. The fields of its leaf are shorter than their hash.
#[derive(Serialize, Deserialize)]
struct Leaves {
    day: Day,
    touches: Option<ByClick>,
}

fn put_leaf(copy: &CountedCopy<'_>, fields: &mut Vec<u8>) {
    let click = &copy.click;
    fields.number(click.arrival_ms.saturating_sub(ARRIVAL_MS_MAX));
    fields.number(click.event_time_ms ^ click.arrival_ms);
    fields.number(click.place.partition.0.into());
    fields.number(click.place.offset);
    fields.number(click.place.position.into());
    fields.bytes(click.ad_text);
    if click.ad_text.is_empty() {
        fields.number(click.ad_id);
    }
    fields.hash(click.click_id);
    if copy.finding == Finding::Collision {
        fields.extend(Sha256::digest([click.source, b"\n", &click.event_id.to_text()].concat()));
    }
}

/// Fills in all but the campaign.
fn take_leaf(key: u64, mut fields: Take<'_>, record: &mut ClickRecord) {
    record.arrival_ms = (key & ARRIVAL_MS_MAX) + fields.number();
    record.event_time_ms = fields.number() ^ record.arrival_ms;
    record.partition = fields.narrow();
    record.offset = fields.number();
    record.place = fields.narrow();
    fields.text().clone_into(&mut record.ad);
    if record.ad.is_empty() {
        let _infallible = write!(record.ad, "{}", fields.number());
    }
    record.click_id = fields.hash();
    record.event_hash = Hash::try_from(fields.0).ok();
}

impl Task for Leaves {
    const STAGE: &'static str = "leaves";
    const IS_KEPT: bool = false;
    type Output = Option<TouchFile>;

    fn run(self, context: &mut Context<'_>) -> Result<Option<TouchFile>, ArchiveError> {
        let table = context.shared(OWN_INPUT, LineTable::new)?;
        let mut see = |copy: &CountedCopy<'_>, outputs: &mut Outputs| {
            if copy.is_first()
                && copy.is_valid()
                && let Some((index, line)) = table.line_of(copy)
            {
                let key = (index as u64) << ARRIVAL_BITS | copy.click.arrival_ms.min(ARRIVAL_MS_MAX);
                table.cuts.put_if_paid(&copy.click, line, outputs, key, |fields| put_leaf(copy, fields));
            }
        };
        match self.touches {
            Some(touches) => touches.run_beside(context, &mut see).map(Some),
            None => each_copy(context, self.day, &mut see).map(|_| None),
        }
    }
}

/// The task that hashes each line's billed clicks. A run by price has no cuts: it pays for the first to arrive.
#[derive(Serialize, Deserialize)]
struct Roots {
    first_line: usize,
    /// Number of the first line's clicks that are in earlier parts.
    first_leaf: u64,
    /// The part's lines, starting with `first_line`.
    lines: Vec<BilledLine>,
}

#[derive(Serialize, Deserialize)]
struct BilledLine {
    /// The campaign's id as users write it.
    campaign: String,
    clicks: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct LineTree {
    subtrees: Subtrees,
    groups: BTreeSet<GroupId>,
}

impl Task for Roots {
    const STAGE: &'static str = "roots";
    const IS_KEPT: bool = false;
    type Output = Vec<(usize, LineTree)>;

    fn run(self, context: &mut Context<'_>) -> Result<Self::Output, ArchiveError> {
        let (mut records, mut trees, mut of_key) = (context.load(&[0])?, Self::Output::new(), Vec::new());
        let mut sorted = records.sorted();
        let mut record = ClickRecord::default();
        let mut text = String::new();
        while let Some(key) = sorted.key() {
            let line = line_of(key);
            let begin = || {
                let subtrees = Subtrees::starting_at(if line == self.first_line { self.first_leaf } else { 0 });
                (line, LineTree { subtrees, ..LineTree::default() })
            };
            let (_, mut tree) = trees.pop_if(|(open, _)| *open == line).unwrap_or_else(begin);
            let billed = &self.lines[line - self.first_line];
            record.campaign.clone_from(&billed.campaign);
            for fields in sorted.take_key(key).filter(|_| tree.subtrees.end < billed.clicks) {
                take_leaf(key, fields, &mut record);
                text.clear();
                let _infallible = write!(text, "{record}");
                of_key.push(((ShardId(record.partition), record.offset, record.place), leaf_hash(text.as_bytes())));
            }
            of_key.sort_unstable();
            for ((shard, ..), leaf) in of_key.drain(..) {
                if tree.subtrees.end < billed.clicks {
                    tree.groups.insert(shard.group());
                    tree.subtrees.push(1, leaf);
                }
            }
            trees.push((line, tree));
        }
        Ok(trees)
    }
}
