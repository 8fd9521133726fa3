//! The objects under `work/`: their names, and how they are written and read.
//!
//! A task's name is `work/LIFE/PREFIX/DAY.STAGE.PLACE.HASH`. Its receipt adds `.done`, and its other objects a checksum.
//! They are not synced, because they can be made again: a damaged one is found by its checksums.
//!
//! S3 limits the requests to each prefix, and needs time to scale a new one. So the first digit of the hash spreads every
//! stage of every day over the same 16 prefixes.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use clicktally_archive_file::records::{Borders, Extent, Label, Put, Records, checksum};
use clicktally_archive_file::touches::TOUCHES_FOLDER;
use futures::TryStreamExt;
use object_store::ObjectStoreExt;

use super::job::{Piece, Receipt, TaskHash, decode};
use crate::error::ArchiveError;
use crate::local_folder::give_to_owner;
use crate::off_thread::off_thread;
use crate::store::{ArchiveStore, PARTIAL};

pub const WORK_FOLDER: &str = "work";
/// What all stages of a day write for each click, at most. A day that needs no `divide` writes up to 400 bytes.
pub const WORK_BYTES_PER_CLICK: u64 = 700;
/// How much of that stays when the day is billed.
pub const KEPT_BYTES_PER_CLICK: u64 = 100;
/// Objects that later runs may use.
pub(super) const KEPT: &str = "work/kept";
/// Objects that are deleted when no run is left.
pub(super) const TRANSIENT: &str = "work/transient";
pub(super) const RECEIPT: &str = ".done";
/// Requests that a reader has in flight. An object store answers slowly, and many at a time.
pub(super) const READS_AT_ONCE: usize = 16;

/// `place` has no dot.
pub(super) fn task_name(is_kept: bool, day: impl Display, stage: &str, place: &str, hash: TaskHash) -> String {
    let (life, hash) = (if is_kept { KEPT } else { TRANSIENT }, hex::encode(hash.0));
    format!("{life}/{}/{day}.{stage}.{place}.{hash}", &hash[..1])
}

/// The beginning of an object's name, without its folder: 1 is its day, 2 its stage, 3 its place, 4 its task.
pub(super) fn name_up_to(object: &str, parts: usize) -> &str {
    let object = object.rsplit('/').next().unwrap_or_default();
    object.match_indices('.').nth(parts - 1).map_or(object, |(dot, _)| &object[..dot])
}

/// The day in an object's name. Days sort as texts.
pub(super) fn day_of(object: &str) -> &str {
    name_up_to(object, 1)
}

/// The content of an object, the end of its name, and its pieces.
pub(super) fn object_of(
    outputs: BTreeMap<Label, Records>,
    borders: &Borders,
) -> (Vec<u8>, String, Vec<(Label, Extent)>) {
    let (mut content, mut pieces, mut checksums) = (Vec::new(), Vec::new(), Vec::new());
    content.reserve(outputs.values().map(Records::memory_bytes).sum());
    for (label, records) in outputs {
        pieces.extend(records.write_pieces(borders, &mut content).into_iter().map(|extent| (label, extent)));
    }
    pieces.iter().for_each(|(_, extent)| checksums.hash(extent.checksum));
    (content, format!("{:016x}", checksum(&checksums)), pieces)
}

/// Groups the pieces that follow each other in an object into requests of up to `bytes_max`.
pub(super) fn requests(mut pieces: &[Piece], bytes_max: u64) -> impl Iterator<Item = &[Piece]> {
    std::iter::from_fn(move || {
        let first = pieces.first()?.extent.offset;
        let follows = |pair: &[Piece]| {
            let (before, Extent { offset, bytes, .. }) = (pair[0].extent, pair[1].extent);
            before.offset + before.bytes == offset
                && offset + bytes - first <= bytes_max
                && pair[0].object == pair[1].object
        };
        pieces.split_off(..=pieces.windows(2).take_while(|pair| follows(pair)).count())
    })
}

pub(super) fn bytes_of(pieces: &[Piece]) -> u64 {
    pieces.iter().map(|piece| piece.extent.bytes).sum()
}

fn lost(request: &[Piece]) -> ArchiveError {
    ArchiveError::WorkLost { object: request[0].object.to_string() }
}

fn verified(request: &[Piece], content: Bytes) -> Result<Bytes, ArchiveError> {
    let mut rest = &content[..];
    let mut is_whole = |piece: &Piece| {
        rest.split_off(..piece.extent.bytes as usize).is_some_and(|bytes| checksum(bytes) == piece.extent.checksum)
    };
    if request.iter().all(&mut is_whole) { Ok(content) } else { Err(lost(request)) }
}

impl ArchiveStore {
    /// It appears whole or not at all. Blocks, and must be called off the threads that serve.
    pub(super) fn put_work(&self, name: &str, content: Vec<u8>) -> Result<(), ArchiveError> {
        static WRITES: AtomicU64 = AtomicU64::new(0);
        self.traffic().add_work("records", name, content.len() as u64);
        let Some(folder) = self.folder() else {
            return Ok(tokio::runtime::Handle::current().block_on(self.upload(name, content.into()))?);
        };
        let (path, write) = (folder.join(name), WRITES.fetch_add(1, Ordering::Relaxed));
        let temporary = folder.join(format!("{name}.{}-{write}{PARTIAL}", std::process::id()));
        let written = std::fs::create_dir_all(path.parent().unwrap_or(folder))
            .and_then(|()| std::fs::write(&temporary, content))
            .and_then(|()| give_to_owner(folder, &temporary))
            .and_then(|()| std::fs::rename(&temporary, path));
        written.map_err(|source| {
            let _ = std::fs::remove_file(&temporary);
            ArchiveError::Folder { folder: folder.display().to_string(), source }
        })
    }

    /// Reads one of [`requests`] from a folder. Blocks. `None`: the archive is a bucket.
    pub(super) fn read_local(&self, request: &[Piece]) -> Option<Result<Bytes, ArchiveError>> {
        let (folder, mut content) = (self.folder()?, vec![0; bytes_of(request) as usize]);
        let file = std::fs::File::open(folder.join(&*request[0].object));
        Some(match file.and_then(|file| file.read_exact_at(&mut content, request[0].extent.offset)) {
            Ok(()) => verified(request, content.into()),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) => Err(lost(request)),
            Err(source) => Err(ArchiveError::Folder { folder: folder.display().to_string(), source }),
        })
    }

    /// Reads one of [`requests`].
    pub(super) async fn read_request(self, request: Vec<Piece>) -> Result<Bytes, ArchiveError> {
        self.traffic().add_work("records", &request[0].object, bytes_of(&request));
        if self.folder().is_some() {
            return off_thread(move || self.read_local(&request).expect("the archive is a folder")).await;
        }
        let (object, offset) = (&request[0].object, request[0].extent.offset);
        let end = offset + bytes_of(&request);
        match self.objects().get_range(&self.path(object), offset..end).await {
            Err(object_store::Error::NotFound { .. }) => Err(lost(&request)),
            Err(error) if self.is_cut_short(object, end, &error).await => Err(lost(&request)),
            content => verified(&request, content?),
        }
    }

    /// `None`: the task is not finished, or its receipt is damaged.
    pub(super) async fn receipt(&self, task: &str) -> Result<Option<Receipt>, ArchiveError> {
        // The rest of a receipt lists files and pieces, so only the output counts as traffic.
        let content = self.clone().with_own_traffic().read_if_present(&format!("{task}{RECEIPT}")).await?;
        let receipt = content.and_then(|content| decode::<Receipt>(&content).ok());
        Ok(receipt.inspect(|receipt| self.traffic().add_work("outputs", task, receipt.output.len() as u64)))
    }

    /// After `WorkLost`, makes the next attempt repeat the stage of that object. What damaged it may have damaged others.
    pub(super) async fn after_error(&self, error: ArchiveError) -> ArchiveError {
        let ArchiveError::WorkLost { object } = &error else { return error };
        let forget = async {
            let names = self.files(WORK_FOLDER).await?.into_iter();
            let of_stage = |name: &String| name.ends_with(RECEIPT) && name_up_to(name, 2) == name_up_to(object, 2);
            self.remove_all(names.filter(of_stage).collect()).await
        };
        forget.await.err().unwrap_or(error)
    }

    /// The bytes that tasks have left and that PostgreSQL does not list: their objects, and the files of touches.
    ///
    /// # Errors
    /// `Store`.
    #[clicktally_proto::boxed]
    pub async fn work_bytes(&self) -> Result<u64, ArchiveError> {
        let folders = [WORK_FOLDER, TOUCHES_FOLDER].map(|folder| self.objects().list(Some(&self.path(folder))));
        Ok(futures::stream::select_all(folders).try_fold(0, |bytes, file| async move { Ok(bytes + file.size) }).await?)
    }

    /// `None` for a bucket.
    pub fn free_bytes(&self) -> Option<u64> {
        disk_bytes(self.folder()?).ok().map(|(_, free_bytes)| free_bytes)
    }

    /// A bucket always has room.
    ///
    /// # Errors
    /// `NoRoom`.
    pub fn require_room(&self, needed_bytes: u64) -> Result<(), ArchiveError> {
        let free_bytes = self.free_bytes().unwrap_or(u64::MAX);
        if needed_bytes > free_bytes {
            let (needed_mib, free_mib) = (needed_bytes.div_ceil(1 << 20), free_bytes >> 20);
            return Err(ArchiveError::NoRoom { folder: self.location().to_owned(), needed_mib, free_mib });
        }
        Ok(())
    }
}

/// The used and the available bytes of the disk that has this folder.
///
/// # Errors
/// The folder does not exist, or the system does not tell.
#[allow(clippy::useless_conversion)] // The types differ between platforms.
pub fn disk_bytes(folder: &std::path::Path) -> std::io::Result<(u64, u64)> {
    let disk = nix::sys::statvfs::statvfs(folder)?;
    let bytes = |blocks: u64| blocks.saturating_mul(disk.fragment_size().into());
    Ok((bytes(disk.blocks().saturating_sub(disk.blocks_free()).into()), bytes(disk.blocks_available().into())))
}
