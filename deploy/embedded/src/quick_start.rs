//! Lets brokers start in half the time, for programs that start many of them.
//!
//! One broker that runs once leaves two things in the cache. The first is an archive of the 5,000 classes that Kafka
//! loads, which Java maps into memory instead of reading and checking each class again. The second is formatted
//! storage, for which Kafka otherwise starts another Java.

use std::path::{Path, PathBuf};

use crate::error::EmbeddedError;
use crate::kafka_jars::Installation;

const CLASSES: &str = "classes.jsa";
/// What formatting writes into the storage.
const STORAGE_FILES: [&str; 2] = ["bootstrap.checkpoint", "meta.properties"];

/// The folder of both. It may not be there.
#[derive(Debug)]
pub(crate) struct QuickStart(PathBuf);

impl QuickStart {
    pub(crate) fn of(installed: &Installation) -> QuickStart {
        QuickStart(installed.quick_start.clone())
    }

    pub(crate) fn is_made(&self) -> bool {
        self.0.is_dir()
    }

    /// Makes both. `run` runs a broker once in the folder `data`, and has Java write its archive to the given file.
    pub(crate) async fn make(
        &self,
        run: impl AsyncFnOnce(&Path, PathBuf) -> Result<(), EmbeddedError>,
    ) -> Result<(), EmbeddedError> {
        let partial = PathBuf::from(format!("{}.partial", self.0.display()));
        let _ = std::fs::remove_dir_all(&partial);
        let (data, made) = (partial.join("data"), partial.join("made"));
        std::fs::create_dir_all(&made).map_err(EmbeddedError::io("create", &made))?;
        run(&data, made.join(CLASSES)).await?;
        copy_storage_files(&data.join("log"), &made)?;
        // Rename last, so that the folder exists only when it is complete.
        std::fs::rename(&made, &self.0).map_err(EmbeddedError::io("rename into place", &self.0))?;
        let _ = std::fs::remove_dir_all(&partial);
        Ok(())
    }

    /// Java ignores an archive that does not fit it, or whose checksum is wrong.
    pub(crate) fn java_arguments(&self) -> Vec<String> {
        let classes = self.0.join(CLASSES);
        if !classes.is_file() {
            return Vec::new();
        }
        vec![format!("-XX:SharedArchiveFile={}", classes.display()), "-XX:+VerifySharedSpaces".to_owned()]
    }

    /// Formats `storage` with copies. Returns whether there was something to copy.
    pub(crate) fn copy_storage(&self, storage: &Path) -> Result<bool, EmbeddedError> {
        if !self.is_made() {
            return Ok(false);
        }
        copy_storage_files(&self.0, storage)?;
        Ok(true)
    }
}

fn copy_storage_files(from: &Path, to: &Path) -> Result<(), EmbeddedError> {
    std::fs::create_dir_all(to).map_err(EmbeddedError::io("create", to))?;
    // The last file says that the storage is formatted.
    for name in STORAGE_FILES {
        let copy = to.join(name);
        std::fs::copy(from.join(name), &copy).map_err(EmbeddedError::io("write", &copy))?;
    }
    Ok(())
}
