//! The files of a spool. Only the newest is appended to, and never after a restart, an error or its first reading. So
//! a write that was cut off is always the end of its file. Every call may block.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

use clicktally_metrics::{FIXED, clamped, registered};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_runtime::whole_file::folder_of;
use prometheus::IntGauge;

/// No write begins beyond this size. A file is read as a whole, and written again as a whole after a crash.
const SEGMENT_BYTES: u64 = 1024 * 1024;
const WAITING: &str = "clicks";
const DAMAGED: &str = "damaged";

static SPOOL_BYTES: LazyLock<IntGauge> = LazyLock::new(|| {
    let help = "Bytes of acknowledged clicks that only the disk of this node has";
    registered(IntGauge::new("clicktally_spool_bytes", help).expect(FIXED))
});

pub(crate) struct Segments {
    folder: PathBuf,
    bytes_max: u64,
    /// The size of each file that waits, by its number.
    waiting: BTreeMap<u64, u64>,
    /// The highest number so far.
    newest: u64,
    /// The file of that number, while it takes writes.
    open: Option<File>,
    damaged: Vec<PathBuf>,
    /// The last write failed, and no file has been released since.
    is_refusing: bool,
}

impl Segments {
    /// The folder is made with the first write.
    pub(crate) fn open(folder: &Path, bytes_max: u64) -> io::Result<Segments> {
        let (mut waiting, mut damaged, mut newest) = (BTreeMap::new(), Vec::new(), 0);
        if folder.try_exists()? {
            for entry in fs::read_dir(folder)? {
                let path = entry?.path();
                let Some(number) = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok()) else { continue };
                newest = u64::max(newest, number);
                match path.extension().and_then(|kind| kind.to_str()) {
                    Some(WAITING) => drop(waiting.insert(number, path.metadata()?.len())),
                    Some(DAMAGED) => damaged.push(path),
                    _ => {}
                }
            }
        }
        let segments =
            Segments { folder: folder.to_owned(), bytes_max, waiting, newest, open: None, damaged, is_refusing: false };
        segments.show();
        Ok(segments)
    }

    /// Returns once the bytes are synced. After an error any beginning of them may be in the file.
    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let written = self.write(bytes);
        self.is_refusing = written.is_err();
        written
    }

    /// Whether the next write is expected to succeed.
    pub(crate) fn has_room(&self) -> bool {
        !self.is_refusing && self.bytes() < self.bytes_max
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.bytes() + bytes.len() as u64 > self.bytes_max {
            return Err(io::Error::other("it has reached capture.spool_bytes_max"));
        }
        let mut file = match self.open.take() {
            Some(file) => file,
            None => self.create()?,
        };
        let synced = self.waiting.get(&self.newest).copied();
        // The name of a new file must survive a power cut, too.
        let name = || if synced.is_none() { File::open(&self.folder)?.sync_all() } else { Ok(()) };
        if let Err(error) = file.write_all(bytes).and_then(|()| file.sync_data()).and_then(|()| name()) {
            // Otherwise each request to a full disk would leave a file.
            if synced.is_none() {
                fs::remove_file(self.path(self.newest))?;
            }
            return Err(error);
        }
        let size = synced.unwrap_or(0) + bytes.len() as u64;
        self.waiting.insert(self.newest, size);
        self.open = (size < SEGMENT_BYTES).then_some(file);
        self.show();
        Ok(())
    }

    fn create(&mut self) -> io::Result<File> {
        if !self.folder.try_exists()? {
            fs::create_dir_all(&self.folder)?;
            File::open(folder_of(&self.folder))?.sync_all()?;
        }
        self.newest += 1;
        File::create_new(self.path(self.newest))
    }

    /// The number and the bytes of the oldest file, which takes no more writes from now on.
    pub(crate) fn oldest(&mut self) -> io::Result<Option<(u64, Vec<u8>)>> {
        let Some(&number) = self.waiting.keys().next() else { return Ok(None) };
        if number == self.newest {
            self.open = None;
        }
        let path = self.path(number);
        let bytes = fs::read(&path).map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
        Ok(Some((number, bytes)))
    }

    /// The log has every record that can be read of this file. A damaged one is kept for the operator.
    pub(crate) fn release(&mut self, number: u64, is_damaged: bool) -> io::Result<()> {
        assert!(number < self.newest || self.open.is_none(), "a file that takes writes has clicks that the log lacks");
        let path = self.path(number);
        if is_damaged {
            fs::rename(&path, path.with_extension(DAMAGED))?;
            self.damaged.push(path.with_extension(DAMAGED));
        } else {
            fs::remove_file(path)?;
        }
        self.waiting.remove(&number);
        self.is_refusing = false;
        self.show();
        Ok(())
    }

    /// A damaged file that the operator has not moved away yet. Those that are older than `kept` are deleted first,
    /// because they hold personal data.
    pub(crate) fn damaged(&mut self, kept: Option<Duration>) -> io::Result<Option<PathBuf>> {
        let now = UNIX_EPOCH + Duration::from_millis(SystemClock.now_ms());
        for path in &self.damaged {
            let age =
                path.metadata().and_then(|found| found.modified()).ok().and_then(|at| now.duration_since(at).ok());
            if age.zip(kept).is_some_and(|(age, kept)| age > kept) {
                fs::remove_file(path)?;
                tracing::warn!(file = %path.display(), "deleted a damaged file after privacy.set_aside_days");
            }
        }
        self.damaged.retain(|path| path.exists());
        Ok(self.damaged.first().cloned())
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.waiting.values().sum()
    }

    fn show(&self) {
        SPOOL_BYTES.set(clamped(self.bytes()));
    }

    fn path(&self, number: u64) -> PathBuf {
        self.folder.join(format!("{number:020}.{WAITING}"))
    }
}
