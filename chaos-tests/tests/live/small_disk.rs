//! A disk that a trial can fill.

use std::path::{Path, PathBuf};
use std::process::Command;

/// A disk of its own under a folder, in memory; taken away when dropped.
pub(crate) struct SmallDisk {
    folder: PathBuf,
}

impl SmallDisk {
    /// `size`: as in `64m`. A test that calls this is ignored, and its name ends in `_needing_tmpfs`.
    pub(crate) fn mount(folder: &Path, size: &str) -> SmallDisk {
        mount(&["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"], folder).unwrap();
        SmallDisk { folder: folder.to_owned() }
    }

    pub(crate) fn resize(&self, size: &str) {
        mount(&["-o", &format!("remount,size={size}")], &self.folder).unwrap();
    }
}

fn mount(arguments: &[&str], folder: &Path) -> Result<(), String> {
    let output =
        Command::new("mount").args(arguments).arg(folder).output().map_err(|error| format!("mount: {error}"))?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()) }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily: where the trial has failed, a node still has files open there.
        let unmounted = Command::new("umount").arg("--lazy").arg(&self.folder).status();
        assert!(unmounted.is_ok_and(|status| status.success()) || std::thread::panicking());
    }
}
