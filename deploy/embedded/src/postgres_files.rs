//! The small files of PostgreSQL that a start repairs: its password, and its lock file.
//!
//! The cluster's folder holds the SHA-256 of the password that the cluster was last given. If the file `password` is
//! lost, damaged or belongs to another cluster, the two differ, and the start sets the password again.

use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use ring::digest::{SHA256, digest};

use crate::error::EmbeddedError;

const PASSWORD_BYTES: usize = 16;
const PASSWORD_HASH: &str = "clicktally-password.sha256";

/// Reads the password from `file`. Without a well-formed password there, draws one from the kernel's randomness.
pub(crate) fn read_or_draw_password(file: &Path) -> Result<String, EmbeddedError> {
    if let Ok(password) = std::fs::read_to_string(file)
        && hex::decode(&password).is_ok_and(|bytes| bytes.len() == PASSWORD_BYTES)
    {
        return Ok(password);
    }
    let mut random = [0_u8; PASSWORD_BYTES];
    let source = Path::new("/dev/urandom");
    File::open(source)
        .and_then(|mut device| device.read_exact(&mut random))
        .map_err(EmbeddedError::io("read", source))?;
    Ok(hex::encode(random))
}

/// Only our user may read the file.
pub(crate) fn store_password(file: &Path, password: &str) -> Result<(), EmbeddedError> {
    if holds(file, password) { Ok(()) } else { write_durably(file, password, 0o600) }
}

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

fn holds(file: &Path, text: &str) -> bool {
    std::fs::read_to_string(file).is_ok_and(|found| found == text)
}

fn write_durably(file: &Path, text: &str, mode: u32) -> Result<(), EmbeddedError> {
    let partial = file.with_added_extension("partial");
    let _ = std::fs::remove_file(&partial);
    let write = || {
        let mut written = File::options().write(true).create_new(true).mode(mode).open(&partial)?;
        written.write_all(text.as_bytes())?;
        written.sync_all()?;
        std::fs::rename(&partial, file)?;
        File::open(file.with_file_name("."))?.sync_all()
    };
    write().map_err(EmbeddedError::io("write", file))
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
