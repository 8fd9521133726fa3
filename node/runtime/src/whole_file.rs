//! Replaces a small file as a whole: a reader never sees a part of it, and a crash leaves the old one or the new one.

use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

/// Permissions of a file without secrets. The process's mask takes some away.
pub const PUBLIC: u32 = 0o666;
/// Only the owner reads and writes the file.
pub const PRIVATE: u32 = 0o600;

/// Where the new content is until the file is replaced.
pub fn unfinished(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    name.into()
}

/// # Errors
/// The file is as it was before, or has the new content.
pub fn replace(path: &Path, content: &[u8], permissions: u32) -> io::Result<()> {
    let new = unfinished(path);
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(permissions).open(&new)?;
    if permissions == PRIVATE {
        keep_readers(path, &file)?;
    }
    file.write_all(content)?;
    file.sync_all()?;
    std::fs::rename(&new, path)?;
    // The rename itself must survive a power loss.
    File::open(folder_of(path))?.sync_all()
}

/// If root replaces a private file, its owner and group keep their access. Otherwise `sudo clicktally access revoke`
/// would leave a file that the node's user cannot read, and the key would stay valid.
fn keep_readers(path: &Path, new: &File) -> io::Result<()> {
    const OWNER_AND_GROUP_READ: u32 = 0o640;
    let Ok(previous) = std::fs::metadata(path) else { return Ok(()) };
    if new.metadata()?.uid() == 0 {
        fchown(new, Some(previous.uid()), Some(previous.gid()))?;
        new.set_permissions(Permissions::from_mode(previous.mode() & OWNER_AND_GROUP_READ))?;
    }
    Ok(())
}

/// The present folder for a name without one.
pub fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
