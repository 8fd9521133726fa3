//! The small files of PostgreSQL that a start repairs: its password, and its lock file.
//!
//! The cluster's folder holds the SHA-256 of the password that the cluster was last given. If the file `password` is
//! lost, damaged or belongs to another cluster, the two differ, and the start sets the password again.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use ring::digest::{SHA256, digest};

use crate::error::EmbeddedError;
use crate::password_file::{holds, write_durably};

const PASSWORD_HASH: &str = "clicktally-password.sha256";

pub(crate) fn has_password(cluster: &Path, password: &str) -> bool {
    holds(&cluster.join(PASSWORD_HASH), &hash_of(password))
}

/// Records that the cluster has this password. PostgreSQL's tools read every file of a cluster, maybe as another user.
pub(crate) fn record_password(cluster: &Path, password: &str) -> Result<(), EmbeddedError> {
    write_durably(&cluster.join(PASSWORD_HASH), &hash_of(password), 0o644)
}

fn hash_of(password: &str) -> String {
    hex::encode(digest(&SHA256, password.as_bytes()))
}

/// Removes `postmaster.pid` unless a server runs in this cluster. PostgreSQL refuses to start if that file is damaged,
/// or if another process has got its process id. So the running processes decide, and not the file's content.
pub(crate) fn clear_stale_lock(cluster: &Path) -> Result<(), EmbeddedError> {
    let lock = cluster.join("postmaster.pid");
    if !lock.exists() {
        return Ok(());
    }
    let resolved = cluster.canonicalize().map_err(EmbeddedError::io("resolve", cluster))?;
    let serves_cluster = |process: &Path| {
        let read = |name| std::fs::read(process.join(name)).unwrap_or_default();
        // The working directory of another user's process may be hidden, but its arguments are not.
        matches!(read("comm").as_slice(), b"postgres\n" | b"postmaster\n")
            && (process.join("cwd").read_link().is_ok_and(|folder| folder == resolved)
                || read("cmdline").split(|byte| *byte == 0).any(|word| word == cluster.as_os_str().as_bytes()))
    };
    let processes = std::fs::read_dir("/proc").map_err(EmbeddedError::io("read", "/proc"))?;
    if processes.flatten().any(|process| serves_cluster(&process.path())) {
        return Ok(());
    }
    match std::fs::remove_file(&lock) {
        // A server that has just ended has removed the file itself.
        Err(error) if lock.exists() => Err(EmbeddedError::io("remove", &lock)(error)),
        _ => Ok(()),
    }
}
