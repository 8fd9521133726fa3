//! Where archive files live: a local folder or an S3 bucket, behind one durable write.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use chrono::{DateTime, TimeDelta, Utc};
use clicktally_database::LockSession;
use clicktally_database::billing::ManifestFile;
use clicktally_database::billing::archive_identity::ArchiveIdentity;
use futures::{StreamExt, TryStreamExt};
use object_store::aws::AmazonS3Builder;
use object_store::local::LocalFileSystem;
use object_store::path::Path as ObjectPath;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt};
use ring::digest;

use crate::error::ArchiveError;
pub use crate::local_folder::PARTIAL;
use crate::local_folder::{folders_in, sync_folders, write_synced};
use crate::off_thread::off_thread;
use crate::slow_down::OutlastSlowDown;
use crate::traffic::Traffic;

/// The SHA-256 of `content`, in hexadecimal. This implementation takes half the time of `sha2` on processors that have
/// no instructions for it.
pub fn sha256_of(content: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, content))
}

/// Refuses a file whose SHA-256, in hexadecimal, is not the one in the manifest.
pub fn require_hash(file: &ManifestFile, found: String) -> Result<(), ArchiveError> {
    if found == file.sha256 {
        return Ok(());
    }
    Err(ArchiveError::FileChanged { file: file.file.clone(), expected: file.sha256.clone(), found })
}

/// The file with the archive's id, in the root of the archive.
pub(crate) const ID_FILE: &str = "archive-id";
/// A temporary file of this age is abandoned, because no write takes that long.
const ABANDONED_AFTER: TimeDelta = TimeDelta::minutes(1);
/// A larger file goes to a bucket in parts of this size. Each request has a deadline and retries of its own.
const PART_BYTES: usize = 16 << 20;
/// The parts in flight share the link, so they must pass it together within one deadline.
const PARTS_AT_ONCE: usize = 2;
/// Files in these folders have checksums of their own, or are read back. Signing their content would hash every byte of
/// a nightly run with SHA-256 once more.
const UNSIGNED_FOLDERS: [&str; 3] = ["work/", "reports/", "touches/"];

/// Cheap to clone.
#[derive(Debug, Clone)]
pub struct ArchiveStore {
    objects: Arc<dyn ObjectStore>,
    /// A second client of the same objects, which does not sign what it uploads into [`UNSIGNED_FOLDERS`].
    unsigned: Arc<dyn ObjectStore>,
    /// The archive's path in the object store. `PrefixStore` is not used, because in `object_store` 0.13 it leaves its
    /// prefix in the answer to a HEAD. DataFusion then takes the file for a different file, and reads no row of it.
    prefix: ObjectPath,
    /// The path of a local archive. Writes use it directly, because `object_store` does not sync what it writes.
    folder: Option<PathBuf>,
    /// As configured, for messages.
    location: Arc<str>,
    /// The identity that PostgreSQL records for the archive. `None` disables the identity check.
    identity: Option<Arc<ArchiveIdentity>>,
    /// The archive's copy in the backups. [`ArchiveStore::mark_with_copy`] writes to it immediately.
    copy: Option<Arc<ArchiveStore>>,
    /// The store's traffic counters, shared by all its clones.
    traffic: Arc<Traffic>,
}

impl ArchiveStore {
    /// Opens a folder (created if absent), or `s3://bucket/prefix` with the usual `AWS_…` environment. Does not check
    /// the archive's id: see [`ArchiveStore::open_own`].
    ///
    /// # Errors
    /// `StoreLocation`, naming what is wrong with it.
    pub fn open(location: &str) -> Result<ArchiveStore, ArchiveError> {
        let refused = |detail: String| ArchiveError::StoreLocation { url: location.to_owned(), detail };
        let Some(rest) = location.strip_prefix("s3://") else {
            return Self::open_folder(folder_at(location)).map_err(refused);
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.is_empty() {
            return Err(refused("the bucket's name is missing".to_owned()));
        }
        let builder = AmazonS3Builder::from_env().with_bucket_name(bucket).with_http_connector(OutlastSlowDown);
        let bucket = builder.clone().build().map_err(|e| refused(e.to_string()))?;
        let mut unsigned = builder.with_credentials(Arc::clone(bucket.credentials()));
        // A bucket's policy may require signed content, so the operator's own setting takes precedence.
        if std::env::var_os("AWS_UNSIGNED_PAYLOAD").is_none() {
            unsigned = unsigned.with_unsigned_payload(true);
        }
        Ok(ArchiveStore {
            objects: Arc::new(bucket),
            unsigned: Arc::new(unsigned.build().map_err(|e| refused(e.to_string()))?),
            prefix: prefix.into(),
            folder: None,
            location: location.into(),
            identity: None,
            copy: None,
            traffic: Arc::default(),
        })
    }

    fn open_folder(folder: &Path) -> Result<ArchiveStore, String> {
        std::fs::create_dir_all(folder).map_err(|e| e.to_string())?;
        let folder = folder.canonicalize().map_err(|e| e.to_string())?;
        let objects = Arc::new(LocalFileSystem::new_with_prefix(&folder).map_err(|e| e.to_string())?);
        let (prefix, location) = (ObjectPath::default(), folder.display().to_string().into());
        Ok(ArchiveStore {
            unsigned: objects.clone(),
            objects,
            prefix,
            folder: Some(folder),
            location,
            identity: None,
            copy: None,
            traffic: Arc::default(),
        })
    }

    /// A handle of this archive that treats it as a bucket and sends its requests through `wrap`, where tests plant faults.
    #[must_use]
    pub fn wrapped(&self, wrap: impl FnOnce(Arc<dyn ObjectStore>) -> Arc<dyn ObjectStore>) -> ArchiveStore {
        let objects = wrap(self.objects());
        ArchiveStore { unsigned: Arc::clone(&objects), objects, folder: None, ..self.clone() }
    }

    pub(crate) fn is_absent_folder(location: &str) -> bool {
        !location.starts_with("s3://") && !folder_at(location).exists()
    }

    pub(crate) fn location(&self) -> &str {
        &self.location
    }

    /// `None`: the archive is a bucket.
    pub(crate) fn folder(&self) -> Option<&Path> {
        self.folder.as_deref()
    }

    pub(crate) fn with_identity(self, identity: ArchiveIdentity) -> ArchiveStore {
        ArchiveStore { identity: Some(Arc::new(identity)), ..self }
    }

    /// # Errors
    /// `NoBackups` unless `location` has a copy of this archive.
    #[clicktally_proto::boxed]
    pub async fn with_copy(&self, location: &str) -> Result<ArchiveStore, ArchiveError> {
        let copy = (!ArchiveStore::is_absent_folder(location)).then(|| ArchiveStore::open(location)).transpose()?;
        match copy {
            Some(copy) if copy.found_id().await? == self.found_id().await? => {
                Ok(ArchiveStore { copy: Some(Arc::new(copy)), ..self.clone() })
            }
            _ => Err(ArchiveError::NoBackups { location: location.to_owned() }),
        }
    }

    /// Writes an empty file here, and into the copy if this store has one.
    #[clicktally_proto::boxed]
    pub async fn mark_with_copy(&self, name: &str) -> Result<(), ArchiveError> {
        if let Some(copy) = &self.copy {
            copy.put(name, Vec::new()).await?;
        }
        self.put(name, Vec::new()).await
    }

    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    pub(crate) fn with_own_traffic(self) -> ArchiveStore {
        ArchiveStore { traffic: Arc::default(), ..self }
    }

    /// The id that this location holds now.
    #[clicktally_proto::boxed]
    pub async fn found_id(&self) -> Result<Option<String>, ArchiveError> {
        let text = self.read_if_present(ID_FILE).await?;
        Ok(text.map(|text| String::from_utf8_lossy(&text).trim().to_owned()).filter(|id| !id.is_empty()))
    }

    pub(crate) async fn require_identity(&self) -> Result<(), ArchiveError> {
        let Some(ArchiveIdentity { id, location }) = self.identity.as_deref() else { return Ok(()) };
        let found = match self.found_id().await? {
            Some(found) if found == *id => return Ok(()),
            Some(found) => format!("its file {ID_FILE} holds {}", found.escape_debug()),
            None => format!("it has no file {ID_FILE}"),
        };
        Err(self.other_archive(format!(
            "{found}, and PostgreSQL describes the archive {id}, last seen at {location} \
             (if only that file is lost or damaged, write this id into it)"
        )))
    }

    pub(crate) fn other_archive(&self, detail: String) -> ArchiveError {
        ArchiveError::OtherArchive { location: self.location.to_string(), detail }
    }

    /// `None`: the store has no such file.
    pub(crate) async fn head(&self, name: &str) -> Result<Option<object_store::ObjectMeta>, ArchiveError> {
        match self.objects.head(&self.path(name)).await {
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            found => Ok(Some(found?)),
        }
    }

    /// `None`: the store has no such file.
    pub(crate) async fn size(&self, name: &str) -> Result<Option<u64>, ArchiveError> {
        Ok(self.head(name).await?.map(|file| file.size))
    }

    /// `None`: the store has no such file.
    pub(crate) async fn written_ms(&self, name: &str) -> Result<Option<u64>, ArchiveError> {
        Ok(self.head(name).await?.and_then(|file| file.last_modified.timestamp_millis().try_into().ok()))
    }

    /// Whether a read of a range has failed because the file ends before `end`. No store has an error of its own for that.
    pub(crate) async fn is_cut_short(&self, name: &str, end: u64, error: &object_store::Error) -> bool {
        matches!(error, object_store::Error::Generic { .. })
            && matches!(self.size(name).await, Ok(Some(bytes)) if bytes < end)
    }

    pub(crate) async fn upload(&self, name: &str, content: Bytes) -> object_store::Result<()> {
        let is_unsigned = UNSIGNED_FOLDERS.iter().any(|folder| name.starts_with(folder));
        let (objects, path) = (if is_unsigned { &self.unsigned } else { &self.objects }, &self.path(name));
        if content.len() <= PART_BYTES {
            return objects.put(path, content.into()).await.map(drop);
        }
        let mut upload = objects.put_multipart(path).await?;
        let parts: Vec<_> =
            content.chunks(PART_BYTES).map(|part| upload.put_part(content.slice_ref(part).into())).collect();
        let mut sent = futures::stream::iter(parts).buffer_unordered(PARTS_AT_ONCE).try_collect::<()>().await;
        if sent.is_ok() {
            sent = upload.complete().await.map(drop);
        }
        if sent.is_err() {
            // A lifecycle rule of the bucket removes the parts if this fails too.
            let _ = upload.abort().await;
        }
        sent
    }

    /// Writes a file whole and durably, replacing one of the same name.
    ///
    /// Callers name files by their content and hold their writer's lock, so a replaced file can only be an orphan.
    #[clicktally_proto::boxed]
    pub async fn put(&self, name: &str, content: Vec<u8>) -> Result<(), ArchiveError> {
        self.require_identity().await?;
        self.traffic.add_file(name, content.len() as u64);
        let Some(folder) = &self.folder else { return Ok(self.upload(name, content.into()).await?) };
        let path = folder.join(name);
        let root = folder.clone();
        tokio::task::spawn_blocking(move || write_synced(&root, &path, &content))
            .await?
            .map_err(|source| ArchiveError::Folder { folder: folder.display().to_string(), source })
    }

    /// Gives a file of [`ArchiveStore::put`] another name, durably. Its content does not leave the store.
    pub(crate) async fn rename(&self, from: &str, to: &str) -> Result<(), ArchiveError> {
        self.require_identity().await?;
        self.objects.rename(&self.path(from), &self.path(to)).await?;
        let Some(root) = self.folder.clone() else { return Ok(()) };
        let (path, folder) = (root.join(to), root.display().to_string());
        let synced = tokio::task::spawn_blocking(move || sync_folders(&root, &path)).await?;
        synced.map_err(|source| ArchiveError::Folder { folder, source })
    }

    /// SHA-256 of a file as it is stored now, in hexadecimal; reads it in pieces.
    #[clicktally_proto::boxed]
    pub async fn sha256(&self, name: &str) -> Result<String, ArchiveError> {
        let mut pieces = self.objects.get(&self.path(name)).await?.into_stream();
        let mut hasher = digest::Context::new(&digest::SHA256);
        while let Some(piece) = pieces.try_next().await? {
            self.traffic.add_file(name, piece.len() as u64);
            hasher.update(&piece);
        }
        Ok(hex::encode(hasher.finish()))
    }

    /// The names of all files in a folder, and in those below it.
    #[clicktally_proto::boxed]
    pub async fn files(&self, folder: &str) -> Result<Vec<String>, ArchiveError> {
        Ok(self.sizes(folder).await?.into_iter().map(|(name, _)| name).collect())
    }

    /// Lists the files below a folder, each with its size in bytes.
    pub(crate) async fn sizes(&self, folder: &str) -> Result<Vec<(String, u64)>, ArchiveError> {
        self.list(folder, |file| file.size).await
    }

    /// Lists the files below a folder, each with the time at which it was written.
    pub(crate) async fn written_at(&self, folder: &str) -> Result<Vec<(String, DateTime<Utc>)>, ArchiveError> {
        self.list(folder, |file| file.last_modified).await
    }

    /// The names of the folders in the root.
    #[clicktally_proto::boxed]
    pub async fn folders(&self) -> Result<Vec<String>, ArchiveError> {
        let listed = self.objects.list_with_delimiter(Some(&self.prefix)).await?;
        Ok(listed.common_prefixes.iter().map(|folder| self.name_of(folder)).collect())
    }

    /// Deletes the temporary files of writers that were killed, because they may hold personal data.
    pub(crate) async fn remove_abandoned(&self) -> Result<(), ArchiveError> {
        let Some(folder) = &self.folder else { return Ok(()) };
        // Take the current time from a new file, so that ages are measured by the file system's own clock.
        let now = tempfile::tempfile_in(folder).and_then(|file| file.metadata()?.modified());
        let now = now.map_err(|source| ArchiveError::Folder { folder: folder.display().to_string(), source })?;
        let mut files = self.written_at("").await?;
        // Skip `work/`, which the nightly run's sweep cleans up.
        files.retain(|(name, _)| name.ends_with(PARTIAL) && !name.starts_with("work/"));
        files.retain(|(_, at)| *at + ABANDONED_AFTER < DateTime::<Utc>::from(now));
        self.remove_all(files.into_iter().map(|(name, _)| name).collect()).await
    }

    pub(crate) async fn list<T>(
        &self,
        folder: &str,
        fact: fn(&ObjectMeta) -> T,
    ) -> Result<Vec<(String, T)>, ArchiveError> {
        let mut files = Vec::new();
        let mut folders = vec![folder.to_owned()];
        if let Some(root) = self.folder.as_ref().filter(|_| folder.is_empty()) {
            files = self.objects.list_with_delimiter(None).await?.objects;
            let unreadable = |source| ArchiveError::Folder { folder: root.display().to_string(), source };
            folders = folders_in(root).map_err(unreadable)?;
        }
        let mut facts = Vec::from_iter(files.iter().map(|file| (self.name_of(&file.location), fact(file))));
        for folder in folders {
            let mut files = self.objects.list(Some(&self.path(&folder)));
            while let Some(file) = files.try_next().await? {
                facts.push((self.name_of(&file.location), fact(&file)));
            }
        }
        Ok(facts)
    }

    /// Writes a file that takes the place of others, and reads it back. `session` is the compactor's.
    pub(crate) async fn put_verified(
        &self,
        session: &mut LockSession,
        name: &str,
        content: Bytes,
        sha256: &str,
    ) -> Result<(), ArchiveError> {
        // A dead session has lost the lock, so another session may already be writing a file with this name.
        session.require_held().await?;
        self.put(name, content.into()).await?;
        let found = self.sha256(name).await?;
        if found == sha256 {
            return Ok(());
        }
        Err(ArchiveError::FileChanged { file: name.to_owned(), expected: sha256.to_owned(), found })
    }

    /// Deletes a file. A missing file is not an error.
    ///
    /// # Errors
    /// `Store`.
    #[clicktally_proto::boxed]
    pub async fn remove(&self, name: &str) -> Result<(), ArchiveError> {
        self.remove_all(vec![name.to_owned()]).await
    }

    /// As [`ArchiveStore::remove`], in no order. A bucket deletes a thousand files in one request.
    ///
    /// # Errors
    /// `Store`.
    #[clicktally_proto::boxed]
    pub async fn remove_all(&self, names: Vec<String>) -> Result<(), ArchiveError> {
        let paths = Vec::from_iter(names.iter().map(|name| Ok(self.path(name))));
        let mut deleted = self.objects.delete_stream(futures::stream::iter(paths).boxed());
        while let Some(outcome) = deleted.next().await {
            if !matches!(outcome, Err(object_store::Error::NotFound { .. })) {
                outcome?;
            }
        }
        Ok(())
    }

    /// A whole file, as it is stored now.
    #[clicktally_proto::boxed]
    pub async fn read(&self, name: &str) -> Result<Bytes, ArchiveError> {
        Ok(self.get(name).await?)
    }

    pub(crate) async fn get(&self, name: &str) -> object_store::Result<Bytes> {
        let content = self.objects.get(&self.path(name)).await?.bytes().await?;
        self.traffic.add_file(name, content.len() as u64);
        Ok(content)
    }

    pub(crate) async fn get_ranges(&self, name: &str, ranges: &[Range<u64>]) -> object_store::Result<Vec<Bytes>> {
        self.traffic.add_file(name, ranges.iter().map(|range| range.end.saturating_sub(range.start)).sum());
        self.objects.get_ranges(&self.path(name), ranges).await
    }

    /// `None`: the store has no such file.
    #[clicktally_proto::boxed]
    pub async fn read_if_present(&self, name: &str) -> Result<Option<Bytes>, ArchiveError> {
        match self.read(name).await {
            Err(ArchiveError::Store(object_store::Error::NotFound { .. })) => Ok(None),
            read => read.map(Some),
        }
    }

    /// A whole file of the manifest. Fails with `FileChanged` unless it has the manifest's hash.
    #[clicktally_proto::boxed]
    pub async fn read_verified(&self, file: &ManifestFile) -> Result<Bytes, ArchiveError> {
        let (content, file) = (self.read(&file.file).await?, file.clone());
        off_thread(move || require_hash(&file, sha256_of(&content)).map(|()| content)).await
    }

    /// Where a file is within [`ArchiveStore::objects`].
    pub fn path(&self, name: &str) -> ObjectPath {
        self.prefix.parts().chain(ObjectPath::from(name).parts()).collect()
    }

    /// The inverse of [`ArchiveStore::path`].
    pub(crate) fn name_of(&self, path: &ObjectPath) -> String {
        path.parts().skip(self.prefix.parts().count()).collect::<ObjectPath>().to_string()
    }

    pub fn objects(&self) -> Arc<dyn ObjectStore> {
        self.objects.clone()
    }
}

fn folder_at(location: &str) -> &Path {
    Path::new(location.strip_prefix("file://").unwrap_or(location))
}
