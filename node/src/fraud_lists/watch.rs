//! Follows the list files. A large list takes minutes to read, so a thread of its own reads it.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::thread::JoinHandle;

use anyhow::anyhow;
use clicktally_fraud::lists::{Lists, SharedLists};
use clicktally_runtime::halts::Part;

use super::load_in;
use crate::config::FraudSection;
use crate::interface::FollowedFiles;

pub const PART: Part = Part::Job { name: "fraud lists", consequence: "clicks are checked with the previous lists" };

/// The inode, the size and the time of the last change of each file that exists.
type Stamps = Vec<Option<(u64, u64, i64, i64)>>;

pub struct ListsWatch {
    section: FraudSection,
    folder: PathBuf,
    lists: SharedLists,
    /// At the previous look.
    seen: Stamps,
    /// Of the files that were read last.
    read: Stamps,
    /// Why those were refused.
    refusal: Option<String>,
    reading: Option<(Stamps, JoinHandle<anyhow::Result<Lists>>)>,
}

impl ListsWatch {
    /// Reads the lists, and blocks meanwhile. `folder` takes the exact keys of a large deny list.
    ///
    /// # Errors
    /// A file cannot be used.
    pub fn open(section: &FraudSection, folder: PathBuf) -> anyhow::Result<ListsWatch> {
        let read = stamps(section);
        let lists = SharedLists::new(load_in(section, &folder)?);
        Ok(ListsWatch {
            section: section.clone(),
            folder,
            lists,
            seen: read.clone(),
            read,
            refusal: None,
            reading: None,
        })
    }

    pub fn lists(&self) -> SharedLists {
        self.lists.clone()
    }
}

impl FollowedFiles for ListsWatch {
    fn look(&mut self) -> anyhow::Result<bool> {
        let now = stamps(&self.section);
        // A file that is still being written must not take effect in part.
        let is_settled = std::mem::replace(&mut self.seen, now.clone()) == now;
        let finished = self.reading.take_if(|(_, thread)| thread.is_finished());
        if let Some((read, thread)) = finished.filter(|(read, _)| *read == now) {
            let loaded = thread.join().unwrap_or_else(|_| Err(anyhow!("reading the lists panicked")));
            self.refusal = loaded.map(|lists| self.lists.replace(lists)).err().map(|error| format!("{error:#}"));
            self.read = read;
            if self.refusal.is_none() {
                return Ok(true);
            }
        }
        if is_settled && now != self.read && self.reading.is_none() {
            let (section, folder) = (self.section.clone(), self.folder.clone());
            let thread = std::thread::Builder::new().name("fraud-lists".to_owned());
            self.reading = Some((now, thread.spawn(move || load_in(&section, &folder))?));
        }
        self.refusal.as_ref().map_or(Ok(false), |refusal| Err(anyhow!("{refusal}; save the file again to retry")))
    }
}

fn stamps(section: &FraudSection) -> Stamps {
    let stamp =
        |file| std::fs::metadata(file).ok().map(|file| (file.ino(), file.len(), file.ctime(), file.ctime_nsec()));
    section.list_files().map(stamp).collect()
}
