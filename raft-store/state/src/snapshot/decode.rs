//! Decodes a state from its chunks and checks it against the end of the snapshot. No other code has seen the result
//! yet: the caller swaps it in whole, or drops it.

use std::io::Read;
use std::sync::Arc;

use clicktally_proto::codec;
use clicktally_proto::counts::cell_counts::CellId;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::id_text::{TextId, TextSpan};
use clicktally_proto::identity::ids::{AdId, CampaignId, ClickId};
use clicktally_proto::identity::seen_ids::SeenBlock;
use clicktally_proto::identity::shard_key::{GroupId, ShardId};
use clicktally_proto::lease::LeaseId;
use serde::de::DeserializeOwned;

use super::chunk_reader::{Chunk, ChunkReader};
use super::{ChunkKind, RunPart, SnapshotCounts, SnapshotError, damaged, format_3};
use crate::ads::Ad;
use crate::credits::Judged;
use crate::escrow::Lease;
use crate::group_state::GroupState;
use crate::head::HeadReader;
use crate::marks;
use crate::windows::cell_run::RunBuilder;
use crate::windows::window::Window;

/// A window, and its runs as far as they have been read.
type OpenWindow = (Minute, Window, Vec<RunBuilder>);

/// Reads a whole snapshot of a group, as a build of this command `level`: its metadata frame and the state.
pub fn decode(group: GroupId, source: &mut dyn Read, level: u16) -> Result<(Vec<u8>, GroupState), SnapshotError> {
    let mut chunks = ChunkReader::begin(source, level)?;
    let meta = first(&mut chunks)?;
    Ok((meta, take_state(group, chunks)?))
}

impl GroupState {
    /// Decodes the state that [`FrozenState::write_to`] wrote. It fails as a snapshot does: checksums detect damage, so
    /// a damaged state is never applied.
    pub fn read_from(group: GroupId, source: &mut dyn Read, level: u16) -> Result<GroupState, SnapshotError> {
        take_state(group, ChunkReader::begin(source, level)?)
    }
}

fn take_state(group: GroupId, mut chunks: ChunkReader<'_>) -> Result<GroupState, SnapshotError> {
    let mut state = take_head(&mut chunks)?;
    if state.group != group {
        return Err(damaged(format!("it is of group {}", state.group.0)));
    }
    let mut counts = SnapshotCounts { chunks: chunks.counts.chunks, ..SnapshotCounts::default() };
    let mut window: Option<OpenWindow> = None;
    while let Some(chunk) = chunks.next()? {
        take(&mut chunks, &chunk, &mut state, &mut window, &mut counts)?;
    }
    close(window, &mut state)?;
    counts.chunks = chunks.counts.chunks;
    if counts != chunks.counts {
        return Err(damaged(format!("{counts:?} are there, its end says {:?}", chunks.counts)));
    }
    Ok(state)
}

fn take_head(chunks: &mut ChunkReader<'_>) -> Result<GroupState, SnapshotError> {
    let chunk = expect(chunks, ChunkKind::Head)?;
    let frame = chunks.frame(&chunk)?;
    let fields = if chunks.format == 3 { format_3::read(&frame) } else { codec::decode(&frame) };
    let fields = fields.map_err(|error| SnapshotError::of_contents("a Head chunk", error))?;
    let mut head = HeadReader::new(chunks.format, fields);
    let state = GroupState::take_head(&mut head)?;
    head.finish()?;
    Ok(state)
}

/// Reads only a snapshot's metadata frame, which is its first chunk.
pub fn read_meta(source: &mut dyn Read, level: u16) -> Result<Vec<u8>, SnapshotError> {
    first(&mut ChunkReader::begin(source, level)?)
}

/// Checks every checksum and the digest, without building a state.
pub fn verify(source: &mut dyn Read, level: u16) -> Result<(), SnapshotError> {
    let mut chunks = ChunkReader::begin(source, level)?;
    while chunks.next()?.is_some() {}
    Ok(())
}

fn first(chunks: &mut ChunkReader<'_>) -> Result<Vec<u8>, SnapshotError> {
    let meta = expect(chunks, ChunkKind::Meta)?;
    chunks.frame(&meta)
}

fn expect(chunks: &mut ChunkReader<'_>, kind: ChunkKind) -> Result<Chunk, SnapshotError> {
    let found = chunks.next()?.filter(|chunk| chunk.kind == kind);
    found.ok_or_else(|| damaged(format!("its {kind:?} is missing")))
}

fn take(
    chunks: &mut ChunkReader<'_>,
    chunk: &Chunk,
    state: &mut GroupState,
    window: &mut Option<OpenWindow>,
    counts: &mut SnapshotCounts,
) -> Result<(), SnapshotError> {
    match chunk.kind {
        ChunkKind::Texts => {
            let texts: Vec<(Option<TextSpan>, TextId)> = chunks.contents(chunk)?;
            for (span, text) in &texts {
                if !state.id_texts.restore(*span, text) {
                    return Err(damaged(format!("the text '{}' occurs twice", text.text)));
                }
            }
        }
        ChunkKind::Ads => {
            let ads: Vec<(AdId, Ad)> = chunks.contents(chunk)?;
            for (id, ad) in ads {
                if !state.ads.restore(id, ad) {
                    return Err(damaged(format!("ad {id} occurs twice")));
                }
            }
        }
        ChunkKind::Leases => {
            let leases: Vec<(LeaseId, Lease)> = chunks.contents(chunk)?;
            for (id, lease) in leases {
                if !state.escrow.restore(id, lease) {
                    return Err(damaged(format!("{id:?} occurs twice")));
                }
            }
        }
        ChunkKind::JudgedClicks => {
            let clicks: Vec<(ClickId, Judged)> = chunks.contents(chunk)?;
            for (id, judged) in clicks {
                if !state.credits.restore_judged(id, judged) {
                    return Err(damaged(format!("the verdict on click {} occurs twice", id.0)));
                }
            }
        }
        ChunkKind::GivenBack => take_by_campaign(chunks, chunk, |id, sum| state.credits.restore_given_back(id, sum))?,
        ChunkKind::Deliveries => take_by_campaign(chunks, chunk, |id, of| state.catalogue.restore_delivered(id, of))?,
        ChunkKind::Campaigns => take_by_campaign(chunks, chunk, |id, campaign| {
            counts.campaigns += 1;
            state.catalogue.restore(id, campaign)
        })?,
        ChunkKind::StateAuthors => take_by_campaign(chunks, chunk, |id, by| state.catalogue.set_author(id, by))?,
        ChunkKind::BilledLate => take_by_campaign(chunks, chunk, |id, micros| state.billed_late.restore(id, micros))?,
        ChunkKind::NightlyCredits => take_by_campaign(chunks, chunk, |id, sum| state.billed_late.set_credit(id, sum))?,
        ChunkKind::Level9Accounts => take_by_campaign(chunks, chunk, |id, account| state.level_9.restore(id, account))?,
        ChunkKind::Accounts => take_by_campaign(chunks, chunk, |id, account| state.accounts.insert(id, account))?,
        ChunkKind::Marks => {
            if !chunks.contents::<Vec<marks::Entry>>(chunk)?.into_iter().all(|entry| state.marks.restore(entry)) {
                return Err(damaged("the mark of a cell occurs twice"));
            }
        }
        ChunkKind::Stops => take_by_campaign(chunks, chunk, |id, stop| state.catalogue.stops.set(id, Some(stop)))?,
        ChunkKind::Seen => {
            let blocks: Vec<(ShardId, Arc<SeenBlock>)> = chunks.contents(chunk)?;
            counts.seen_blocks += blocks.len() as u64;
            blocks.into_iter().for_each(|(shard, block)| state.seen.add(shard, block));
        }
        ChunkKind::Window => {
            let (minute, opened) = chunks.contents(chunk)?;
            close(window.replace((minute, opened, Vec::new())), state)?;
            counts.windows += 1;
        }
        ChunkKind::Cells => {
            let RunPart { opens, newest, cells } = chunks.contents::<RunPart<(CampaignId, AdId)>>(chunk)?;
            let cells = cells.into_iter().map(|((campaign_id, ad_id), cell)| (CellId::plain(campaign_id, ad_id), cell));
            take_cells(RunPart { opens, newest, cells: cells.collect() }, window, counts)?;
        }
        ChunkKind::DetailedCells => take_cells(chunks.contents(chunk)?, window, counts)?,
        ChunkKind::Meta | ChunkKind::Head | ChunkKind::End => {
            return Err(damaged(format!("a {:?} chunk is in the wrong place", chunk.kind)));
        }
    }
    Ok(())
}

/// Restores each campaign's value in a chunk. `restore` returns false for a campaign that it has already seen, which
/// means damage.
fn take_by_campaign<T: DeserializeOwned>(
    chunks: &mut ChunkReader<'_>,
    chunk: &Chunk,
    mut restore: impl FnMut(CampaignId, T) -> bool,
) -> Result<(), SnapshotError> {
    for (id, fact) in chunks.contents::<Vec<(CampaignId, T)>>(chunk)? {
        if !restore(id, fact) {
            return Err(damaged(format!("campaign {id} occurs twice in its {:?} chunks", chunk.kind)));
        }
    }
    Ok(())
}

fn take_cells(
    part: RunPart<CellId>,
    window: &mut Option<OpenWindow>,
    counts: &mut SnapshotCounts,
) -> Result<(), SnapshotError> {
    let (.., runs) = window.as_mut().ok_or_else(|| damaged("there are cells before the first window"))?;
    let RunPart { opens, newest, cells } = part;
    counts.cells += cells.len() as u64;
    if opens {
        runs.push(RunBuilder::new(newest));
    }
    let run = runs.last_mut().ok_or_else(|| damaged("a window's cells begin in the middle of a run"))?;
    for (id, cell) in cells {
        if !run.push(id, cell) {
            return Err(damaged("the cells of a run are not in order"));
        }
    }
    Ok(())
}

/// Adds a window to the state after all its cells have been read.
fn close(window: Option<OpenWindow>, state: &mut GroupState) -> Result<(), SnapshotError> {
    let Some((minute, mut window, runs)) = window else { return Ok(()) };
    runs.into_iter().for_each(|run| window.cells.restore(run.sealed()));
    let is_new = state.windows.restore(minute, window);
    if is_new { Ok(()) } else { Err(damaged(format!("minute {} has two windows", minute.0))) }
}
