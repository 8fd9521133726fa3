//! Writes a frozen state as chunks. A large state takes seconds, during which applies continue. Only one chunk is in
//! memory at a time.

use std::collections::BTreeMap;
use std::io::Write;
use std::mem;
use std::sync::Arc;

use clicktally_proto::codec;
use clicktally_proto::counts::cell_counts::CellId;
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::id_text::{TextId, TextSpan};
use clicktally_proto::identity::ids::{AdId, CampaignId, ClickId};
use clicktally_proto::identity::seen_ids::SeenBlock;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::lease::LeaseId;
use serde::Serialize;

use super::chunk_writer::ChunkWriter;
use super::{
    ACCOUNT_BYTES_PER_CHUNK, ADS_PER_CHUNK, CAMPAIGNS_PER_CHUNK, CELLS_PER_CHUNK, CREDITS_PER_CHUNK, ChunkKind,
    LEASES_PER_CHUNK, RunPart, SEEN_BYTES_PER_CHUNK, SnapshotError, TEXTS_PER_CHUNK, format,
};
use crate::ads::Ad;
use crate::catalogue::Campaign;
use crate::credits::Judged;
use crate::escrow::Lease;
use crate::group_state::{FrozenState, GroupState};
use crate::head::HeadWriter;
use crate::windows::cell::Cell;
use crate::windows::cell_runs::MergeAllowance;
use crate::windows::summed_rows::SummedRows;

/// Writes a whole snapshot and returns its size in bytes. `meta` is the snapshot's metadata: one frame of the codec,
/// opaque here.
pub fn encode(meta: &[u8], state: &GroupState, sink: &mut dyn Write) -> Result<u64, SnapshotError> {
    if is_broken("snapshot-merges-runs") {
        let mut merged = state.clone();
        merged.windows.compact(&mut MergeAllowance::unlimited(), |_| false);
        return put_state(&merged, writable_format(state), Some(meta), sink);
    }
    put_state(state, writable_format(state), Some(meta), sink)
}

impl FrozenState {
    /// Writes the state as a snapshot without the metadata frame, so replicas that applied the same entries write the
    /// same bytes. Returns the number of bytes written.
    pub fn write_to(&self, sink: &mut dyn Write) -> Result<u64, SnapshotError> {
        put_state(self.state(), writable_format(self.state()), None, sink)
    }

    /// SHA-256 of the state's uncompressed chunks. Replicas that applied the same entries have the same hash, also if
    /// they run different releases.
    pub fn hash(&self) -> Result<[u8; 32], SnapshotError> {
        let mut sink = std::io::sink();
        let (format, head) = head_of(self.state(), writable_format(self.state()))?;
        let mut chunks = ChunkWriter::begin(&mut sink, format)?;
        chunks.stop_compressing();
        put_chunks(self.state(), &head, &mut chunks)?;
        Ok(chunks.digest())
    }
}

/// The newest format that every registered node reads.
fn writable_format(state: &GroupState) -> u16 {
    format::newest_of_level(state.roster.common_level())
}

pub(super) fn put_state(
    state: &GroupState,
    format: u16,
    meta: Option<&[u8]>,
    sink: &mut dyn Write,
) -> Result<u64, SnapshotError> {
    let (format, head) = head_of(state, format)?;
    let mut chunks = ChunkWriter::begin(sink, format)?;
    if let Some(meta) = meta {
        chunks.frame(ChunkKind::Meta, meta)?;
    }
    put_chunks(state, &head, &mut chunks)?;
    chunks.end()
}

/// The encoded head, and its format: `format`, or a later one if the state needs it.
fn head_of(state: &GroupState, format: u16) -> Result<(u16, Vec<u8>), SnapshotError> {
    let mut head = HeadWriter::new(format);
    state.put_head(&mut head)?;
    let (format, fields) = head.finish();
    Ok((format, codec::encode(&fields).map_err(SnapshotError::Contents)?))
}

fn put_chunks(state: &GroupState, head: &[u8], chunks: &mut ChunkWriter<'_>) -> Result<(), SnapshotError> {
    chunks.frame(ChunkKind::Head, head)?;
    put_texts(state, chunks)?;
    put_ads(state, chunks)?;
    put_leases(state, chunks)?;
    put_credits(state, chunks)?;
    put_by_campaign(ChunkKind::Deliveries, state.catalogue.deliveries(), chunks)?;
    put_campaigns(state, chunks)?;
    put_by_campaign(ChunkKind::StateAuthors, state.catalogue.authors(), chunks)?;
    put_by_campaign(ChunkKind::BilledLate, state.billed_late.all(), chunks)?;
    put_by_campaign(ChunkKind::NightlyCredits, state.billed_late.credits(), chunks)?;
    put_by_campaign(ChunkKind::Level9Accounts, state.level_9.all(), chunks)?;
    put_by_campaign(ChunkKind::Stops, state.catalogue.stops.all(), chunks)?;
    put_accounts(state, chunks)?;
    put_marks(state, chunks)?;
    put_seen(state, chunks)?;
    put_windows(state, chunks)
}

fn put_texts(state: &GroupState, chunks: &mut ChunkWriter<'_>) -> Result<(), SnapshotError> {
    let mut texts = state.id_texts.texts().peekable();
    while texts.peek().is_some() {
        let part: Vec<(Option<TextSpan>, TextId)> = texts.by_ref().take(TEXTS_PER_CHUNK).collect();
        chunks.chunk(ChunkKind::Texts, &part)?;
    }
    Ok(())
}

fn put_ads(state: &GroupState, chunks: &mut ChunkWriter<'_>) -> Result<(), SnapshotError> {
    let mut ads = state.ads.all().peekable();
    while ads.peek().is_some() {
        let part: Vec<(AdId, Ad)> = ads.by_ref().take(ADS_PER_CHUNK).collect();
        chunks.chunk(ChunkKind::Ads, &part)?;
    }
    Ok(())
}

fn put_leases(state: &GroupState, chunks: &mut ChunkWriter<'_>) -> Result<(), SnapshotError> {
    let mut leases = state.leases().peekable();
    while leases.peek().is_some() {
        let part: Vec<(LeaseId, Lease)> = leases.by_ref().take(LEASES_PER_CHUNK).collect();
        chunks.chunk(ChunkKind::Leases, &part)?;
    }
    Ok(())
}

fn put_credits(state: &GroupState, chunks: &mut ChunkWriter<'_>) -> Result<(), SnapshotError> {
    let mut judged = state.credits.all_judged().peekable();
    while judged.peek().is_some() {
        let part: Vec<(ClickId, Judged)> = judged.by_ref().take(CREDITS_PER_CHUNK).collect();
        chunks.chunk(ChunkKind::JudgedClicks, &part)?;
    }
    put_by_campaign(ChunkKind::GivenBack, state.credits.all_given_back(), chunks)
}

fn put_accounts(state: &GroupState, chunks: &mut ChunkWriter<'_>) -> Result<(), SnapshotError> {
    let mut accounts = state.accounts.all().iter().peekable();
    while accounts.peek().is_some() {
        let (mut part, mut bytes) = (Vec::new(), 0);
        while let Some((id, account)) = accounts.next_if(|_| bytes < ACCOUNT_BYTES_PER_CHUNK) {
            bytes += account.bytes_max();
            part.push((id, account));
        }
        chunks.chunk(ChunkKind::Accounts, &part)?;
    }
    Ok(())
}

fn put_marks(state: &GroupState, chunks: &mut ChunkWriter<'_>) -> Result<(), SnapshotError> {
    let mut marks = state.marks.all().peekable();
    while marks.peek().is_some() {
        chunks.chunk(ChunkKind::Marks, &Vec::from_iter(marks.by_ref().take(CELLS_PER_CHUNK)))?;
    }
    Ok(())
}

fn put_by_campaign<T: Serialize>(
    kind: ChunkKind,
    facts: &BTreeMap<CampaignId, T>,
    chunks: &mut ChunkWriter<'_>,
) -> Result<(), SnapshotError> {
    let mut facts = facts.iter().peekable();
    while facts.peek().is_some() {
        let part: Vec<(&CampaignId, &T)> = facts.by_ref().take(CAMPAIGNS_PER_CHUNK).collect();
        chunks.chunk(kind, &part)?;
    }
    Ok(())
}

fn put_campaigns(state: &GroupState, chunks: &mut ChunkWriter<'_>) -> Result<(), SnapshotError> {
    let mut waiting: Vec<(CampaignId, &Arc<Campaign>)> = Vec::new();
    for (id, campaign) in state.campaigns() {
        waiting.push((*id, campaign));
        if waiting.len() == CAMPAIGNS_PER_CHUNK {
            chunks.chunk(ChunkKind::Campaigns, &mem::take(&mut waiting))?;
        }
    }
    chunks.counts.campaigns = state.campaigns().len() as u64;
    if waiting.is_empty() { Ok(()) } else { chunks.chunk(ChunkKind::Campaigns, &waiting) }
}

fn put_seen(state: &GroupState, chunks: &mut ChunkWriter<'_>) -> Result<(), SnapshotError> {
    if is_broken("snapshot-without-seen-ids") {
        return Ok(());
    }
    let mut waiting: Vec<(ShardId, &Arc<SeenBlock>)> = Vec::new();
    let mut bytes = 0;
    for (shard, block) in state.seen.blocks() {
        waiting.push((shard, block));
        bytes += block.packed_bytes();
        chunks.counts.seen_blocks += 1;
        if bytes >= SEEN_BYTES_PER_CHUNK || waiting.len() == CELLS_PER_CHUNK {
            chunks.chunk(ChunkKind::Seen, &mem::take(&mut waiting))?;
            bytes = 0;
        }
    }
    if waiting.is_empty() { Ok(()) } else { chunks.chunk(ChunkKind::Seen, &waiting) }
}

fn put_windows(state: &GroupState, chunks: &mut ChunkWriter<'_>) -> Result<(), SnapshotError> {
    for (minute, window) in state.windows() {
        chunks.chunk(ChunkKind::Window, &(minute, window))?;
        chunks.counts.windows += 1;
        for run in window.cells.runs() {
            chunks.counts.cells += run.len() as u64;
            let mut rows = SummedRows::of([Arc::clone(run)]).peekable();
            let mut opens = true;
            while rows.peek().is_some() {
                let cells: Vec<(CellId, Cell)> = rows.by_ref().take(CELLS_PER_CHUNK).collect();
                put_cells(RunPart { opens: mem::take(&mut opens), newest: run.newest(), cells }, chunks)?;
            }
        }
    }
    Ok(())
}

fn put_cells(part: RunPart<CellId>, chunks: &mut ChunkWriter<'_>) -> Result<(), SnapshotError> {
    if part.cells.iter().any(|(id, _)| id.dimensions != Dimensions::NONE) {
        return chunks.chunk(ChunkKind::DetailedCells, &part);
    }
    let RunPart { opens, newest, cells } = part;
    let cells = cells.into_iter().map(|(id, cell)| ((id.campaign_id, id.ad_id), cell)).collect();
    chunks.chunk(ChunkKind::Cells, &RunPart { opens, newest, cells })
}
