//! What an archive in a local folder needs beyond `object_store`: durable writes, consistent file ownership, and
//! skipping `lost+found`.

use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::Path;

/// Ends the name of a file in a folder while it is written.
pub const PARTIAL: &str = ".partial";
/// The root of an ext4 disk has this folder, which only root may read.
const DISKS_OWN_FOLDER: &str = "lost+found";

/// The folders in the root that may belong to the archive.
pub(crate) fn folders_in(root: &Path) -> io::Result<Vec<String>> {
    let mut folders = Vec::new();
    for entry in root.read_dir()? {
        let entry = entry?;
        if entry.path().is_dir() && entry.file_name() != DISKS_OWN_FOLDER {
            folders.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    Ok(folders)
}

/// 1. Content under a temporary name, synced; 2. renamed; 3. every folder above it synced, up to the root: after a
///    power cut the file is there whole or not at all.
pub(crate) fn write_synced(root: &Path, path: &Path, content: &[u8]) -> io::Result<()> {
    let parent = path.parent().unwrap_or(root);
    std::fs::create_dir_all(parent)?;
    // Each write uses a unique temporary name, because several processes may write the same file at once. A failed
    // write deletes its temporary file.
    let mut options = tempfile::Builder::new();
    let mut temporary = options.suffix(PARTIAL).permissions(Permissions::from_mode(0o666)).tempfile_in(parent)?;
    give_to_owner(root, temporary.path())?;
    temporary.write_all(content)?;
    temporary.as_file().sync_all()?;
    temporary.persist(path).map_err(|failed| failed.error)?;
    sync_folders(root, path)
}

/// When running as root, gives a new file and its folders to the archive's owner. Otherwise the nodes could not read
/// them.
pub(crate) fn give_to_owner(root: &Path, file: &Path) -> io::Result<()> {
    if !nix::unistd::geteuid().is_root() {
        return Ok(());
    }
    let owner = root.metadata()?;
    let mut made = file.ancestors().take_while(|path| *path != root && owner.uid() != 0);
    made.try_for_each(|path| lchown(path, Some(owner.uid()), Some(owner.gid())))
}

pub(crate) fn sync_folders(root: &Path, file: &Path) -> io::Result<()> {
    for folder in file.ancestors().skip(1).take_while(|folder| folder.starts_with(root)) {
        File::open(folder)?.sync_all()?;
    }
    Ok(())
}
