//! A file that only takes room, and is deleted when the disk is full.
//!
//! The node refuses clicks long before that, but another program can still fill the disk. Without any room no part would
//! start, and senders would get no answer and visitors no redirect.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clicktally_node::jobs::disk_room::free_mib;

const LOOK_EVERY: Duration = Duration::from_millis(500);

pub(super) struct Reserve {
    folder: PathBuf,
    /// Half of the room at which the node refuses clicks, so it still refuses them after the file is deleted.
    mib: u64,
}

impl Reserve {
    pub(super) fn new(folder: &Path, disk_free_mib_min: u64) -> Reserve {
        Reserve { folder: folder.to_owned(), mib: disk_free_mib_min / 2 }
    }

    /// Deletes the file if the disk is almost full, and makes it if there is ample room.
    pub(super) fn adjust(&self) -> std::io::Result<()> {
        let (path, free_mib) = (self.folder.join("reserve"), free_mib(&self.folder)?);
        if path.exists() && free_mib < self.mib / 4 {
            tracing::error!("the disk is full, so {} is deleted to keep the parts running: make room", path.display());
            return std::fs::remove_file(path);
        }
        if !path.exists() && self.mib > 0 && free_mib > 4 * self.mib {
            nix::fcntl::posix_fallocate(File::create(path)?, 0, (self.mib << 20).cast_signed())?;
        }
        Ok(())
    }

    /// Runs until the future is dropped.
    pub(super) async fn keep(&self) {
        let mut has_failed = false;
        loop {
            let adjusted = self.adjust();
            if let (Err(error), false) = (&adjusted, has_failed) {
                tracing::warn!(%error, "the reserve for a full disk cannot be kept");
            }
            has_failed = adjusted.is_err();
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}
