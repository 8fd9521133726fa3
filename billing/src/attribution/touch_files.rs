//! Files of touches in the archive: `touches/DAY/keyed-HASH/`. They are a cache, and PostgreSQL has no row for them.
//!
//! The hash covers all that they are made from. A late verdict, an erasure or an expiry changes it, so outdated files
//! are never read again. The index is written last, and lists the files with their checksums.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_archive::{ArchiveStore, sha256_of};
use clicktally_archive_file::touches::{TOUCHES_FOLDER, Touch, TouchSearch, UserCipher, encode_touches};
use clicktally_database::billing::attribution::advertisers_of_day;
use clicktally_database::billing::{ManifestFile, files_of_newest_run};
use clicktally_database::{Database, DatabaseError, Day};
use serde::{Deserialize, Serialize};

use crate::batch::{BatchOptions, TouchScan};
use crate::error::BillingError;
use crate::off_thread::off_thread;

/// It sorts before the names of the files.
const INDEX: &str = "0-index.json";
/// A file is read whole, and has about 6 MiB then.
const TOUCHES_PER_FILE: usize = 1 << 18;

/// What the touches of a day are made from.
pub(super) struct TouchInputs {
    day: Day,
    files: Vec<ManifestFile>,
    advertisers: BTreeMap<u64, u64>,
    pub(super) sha256: String,
}

impl TouchInputs {
    /// `None`: the day has no billing run, or its files have expired.
    pub(super) async fn of(database: &Database, day: Day) -> Result<Option<TouchInputs>, BillingError> {
        let files = match files_of_newest_run(database, day).await {
            Ok(None) | Err(DatabaseError::DayExpired(_)) => return Ok(None),
            files => files?.unwrap_or_default(),
        };
        let advertisers = advertisers_of_day(database, day).await?;
        let mut text: String = files.iter().map(|file| file.sha256.as_str()).collect();
        text.extend(advertisers.iter().map(|(campaign, advertiser)| format!(" {campaign}:{advertiser}")));
        Ok(Some(TouchInputs { day, files, advertisers, sha256: sha256_of(text.as_bytes()) }))
    }

    /// Earlier releases wrote unkeyed hashes to a folder without the prefix. So those count as outdated.
    fn folder(&self) -> String {
        format!("{TOUCHES_FOLDER}/{}/keyed-{}", self.day, self.sha256)
    }
}

/// The files of one day.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct DayTouches {
    #[serde(skip)]
    folder: String,
    pub(super) touches: u64,
    /// The encryption of 0, which tells whether the files have this installation's key.
    key_check: u64,
    /// The CRC-32C of each file.
    checksums: Vec<u32>,
}

impl DayTouches {
    /// Writes the files unless they exist. A day without a billing run has none.
    ///
    /// The caller holds the archive's files. So an erasure ends only after these are written, and then finds them.
    pub(super) async fn of(
        database: &Database,
        store: &ArchiveStore,
        day: Day,
        cipher: UserCipher,
        options: &BatchOptions,
    ) -> Result<DayTouches, BillingError> {
        let Some(inputs) = TouchInputs::of(database, day).await? else { return Ok(DayTouches::default()) };
        let folder = inputs.folder();
        let index = format!("{folder}/{INDEX}");
        let stored = store.read_if_present(&index).await?;
        let stored: Option<DayTouches> = stored.and_then(|content| serde_json::from_slice(&content).ok());
        let key_check = cipher.encrypt(0);
        if let Some(stored) = stored.filter(|stored| stored.key_check == key_check) {
            return Ok(DayTouches { folder, ..stored });
        }
        let mut made = DayTouches { folder, key_check, ..DayTouches::default() };
        let mut scan = TouchScan::start(store, day, inputs.files, inputs.advertisers, options).await?;
        let mut waiting = Vec::new();
        while let Some(mut touches) = scan.next_part(database).await? {
            waiting.append(&mut touches);
            while waiting.len() >= TOUCHES_PER_FILE {
                made.add(store, waiting.split_off(waiting.len() - TOUCHES_PER_FILE), cipher).await?;
            }
        }
        made.add(store, waiting, cipher).await?;
        store.put(&index, serde_json::to_vec(&made).expect("numbers can be serialised")).await?;
        Ok(made)
    }

    async fn add(&mut self, store: &ArchiveStore, touches: Vec<Touch>, cipher: UserCipher) -> Result<(), BillingError> {
        self.touches += touches.len() as u64;
        let content = off_thread(move || Ok(encode_touches(&touches, cipher)?)).await?;
        self.checksums.push(crc32c::crc32c(&content));
        Ok(store.put(&self.file(self.checksums.len()), content).await?)
    }

    /// Files count from 1.
    fn file(&self, number: usize) -> String {
        format!("{}/{number}.parquet", self.folder)
    }

    pub(super) fn files(&self) -> usize {
        self.checksums.len()
    }

    /// Searches one file; `place` counts from 0.
    ///
    /// # Errors
    /// `TouchesLost`: the next run writes the day's files again.
    pub(super) async fn find(
        &self,
        store: &ArchiveStore,
        place: usize,
        search: &Arc<TouchSearch>,
    ) -> Result<Vec<Touch>, BillingError> {
        let (file, checksum, search) = (self.file(place + 1), self.checksums[place], Arc::clone(search));
        let found = match store.read_if_present(&file).await? {
            None => None,
            Some(content) => {
                let is_whole = move |content: &[u8]| crc32c::crc32c(content) == checksum;
                off_thread(move || Ok(is_whole(&content).then(|| search.find_in(content)).transpose()?)).await?
            }
        };
        let Some(found) = found else {
            store.remove(&format!("{}/{INDEX}", self.folder)).await?;
            return Err(BillingError::TouchesLost(file));
        };
        Ok(found)
    }
}

/// Deletes the touches whose inputs have changed, and those of days before `kept_from`. An erasure or an expiry calls
/// this after its rewrite: no touch of a rewritten file is left then.
///
/// # Errors
/// `Database`; `Store`.
pub async fn remove_outdated_touches(
    database: &Database,
    store: &ArchiveStore,
    kept_from: Option<Day>,
) -> Result<(), BillingError> {
    let mut files = store.files(TOUCHES_FOLDER).await?;
    // An index goes before its files.
    files.sort();
    let mut folders: BTreeMap<Day, Option<String>> = BTreeMap::new();
    for file in files {
        let Some(day) = file.split('/').nth(1).and_then(|day| day.parse::<Day>().ok()) else { continue };
        let current = match folders.get(&day) {
            Some(current) => current.clone(),
            None if Some(day) < kept_from => None,
            None => TouchInputs::of(database, day).await?.map(|inputs| inputs.folder()),
        };
        if current.as_ref().is_none_or(|folder| !file.starts_with(folder.as_str())) {
            store.remove(&file).await?;
        }
        folders.insert(day, current);
    }
    Ok(())
}
