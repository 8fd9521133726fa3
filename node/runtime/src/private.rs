//! Closes a file or folder that exists already. A new one is private by the program's umask.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const OF_OTHERS: u32 = 0o007;
/// Marks a folder that all users share, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// Leaves the rights of the owner and the group. Only the owner can do it, so a failure is only logged.
pub fn close_to_others(path: &Path) {
    let Ok(mode) = path.metadata().map(|found| found.permissions().mode()) else { return };
    if mode & OF_OTHERS != 0
        && mode & STICKY == 0
        && let Err(error) = std::fs::set_permissions(path, Permissions::from_mode(mode & !OF_OTHERS))
    {
        tracing::warn!(%error, "other users may read {}: run `chmod o=` on it as its owner", path.display());
    }
}
