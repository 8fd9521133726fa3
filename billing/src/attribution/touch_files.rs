//! Files of touches in the archive: `touches/DAY/ranged-3-HASH/`. They are a cache, and PostgreSQL has no row for them.
//!
//! The hash covers all that they are made from. A late verdict, an erasure or an expiry changes it, so outdated files
//! are never read again. The index is written last, and lists the files with their checksums.

use std::collections::BTreeMap;

use clicktally_archive::work::{Dataset, Work, pieces_of};
use clicktally_archive::{ArchiveError, ArchiveStore, sha256_of};
use clicktally_archive_file::touches::{TOUCHES_FOLDER, UserCipher};
use clicktally_billing_privacy::PrivacyRequests;
use clicktally_database::billing::attribution::advertisers_of_day;
use clicktally_database::billing::unknown_campaigns::assignments_of_run;
use clicktally_database::billing::{conversion_files, files_of_newest_run};
use clicktally_database::{Database, DatabaseError, Day};
use clicktally_proto::codec;
use serde::{Deserialize, Serialize};

use super::touch_file::{INDEX, TouchFile};
use super::write_touches::{TOUCHES, TouchPlan};
use crate::batch::{BatchOptions, DayClicks, RunFiles};
use crate::error::BillingError;

/// What the touches of a day are made from.
pub(super) struct TouchInputs {
    day: Day,
    files: RunFiles,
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
        let files = RunFiles { assignments: assignments_of_run(database, day, None).await?, ..RunFiles::of(files) };
        text.extend(files.assignments.0.iter().map(|assignment| format!(" {}>{}", assignment.from, assignment.to)));
        Ok(Some(TouchInputs { day, files, advertisers, sha256: sha256_of(text.as_bytes()) }))
    }

    async fn plan(&self, work: &Work, cipher: UserCipher) -> Result<TouchPlan, BillingError> {
        let advertisers = work.share(self.day, &self.advertisers).await?;
        Ok(TouchPlan { day: self.day, folder: self.folder(), cipher, advertisers })
    }

    async fn write(self, work: &Work, cipher: UserCipher) -> Result<DayTouches, BillingError> {
        let plan = self.plan(work, cipher).await?;
        let clicks = DayClicks::of(work, self.day, &self.files, false).await?;
        let tasks = plan.write_by_click(work, &clicks).await?;
        let touches = pieces_of(&tasks, TOUCHES);
        plan.finish(work, tasks.into_iter().map(|task| task.output).collect(), touches).await
    }

    /// The folder of the day's touches. Earlier releases used other prefixes, so their files count as outdated.
    fn folder(&self) -> String {
        format!("{TOUCHES_FOLDER}/{}/ranged-3-{}", self.day, self.sha256)
    }
}

/// The files of one day, in the order of their keys.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct DayTouches {
    /// The encryption of 0, which tells whether the files have this installation's key.
    key_check: u64,
    pub(super) by_click: Vec<TouchFile>,
    pub(super) by_user: Vec<TouchFile>,
}

impl DayTouches {
    /// Returns the day's touch files, and writes them first if they do not exist. A day without a billing run has none.
    ///
    /// The caller must hold the lease on the archive's files. An erasure then ends only after these files are written,
    /// and finds them.
    ///
    /// A caller with an open `Work` must pass it. Opening a second would deadlock behind an erasure that waits for the
    /// first.
    pub(super) async fn of(
        database: &Database,
        store: &ArchiveStore,
        day: Day,
        cipher: UserCipher,
        options: &BatchOptions,
        open_work: Option<&Work>,
    ) -> Result<DayTouches, BillingError> {
        let Some(inputs) = TouchInputs::of(database, day).await? else { return Ok(DayTouches::default()) };
        let folder = inputs.folder();
        let index = format!("{folder}/{INDEX}");
        let stored = store.read_if_present(&index).await?;
        let stored: Option<DayTouches> = stored.and_then(|content| codec::decode(&content).ok());
        let key_check = cipher.encrypt(0);
        if let Some(stored) = stored.filter(|stored| stored.key_check == key_check) {
            return Ok(stored);
        }
        if let Some(work) = open_work {
            return inputs.write(work, cipher).await;
        }
        // Use a separate `Work`, so that each day's temporary objects are deleted before the next day begins.
        let work = options.open(database, store).await?;
        let made = inputs.write(&work, cipher).await?;
        work.close().await;
        Ok(made)
    }
}

impl TouchPlan {
    /// Plans the day's touches for a stage that reads the run's `files` anyway. `None` if the touches already exist or
    /// come from other files. Also `None` if neither the day nor the next has conversions, because attribution may
    /// never need them.
    pub(crate) async fn if_due(work: &Work, day: Day, files: &RunFiles) -> Result<Option<TouchPlan>, BillingError> {
        let Work { database, store, .. } = work;
        let next_day = Day::of(day.end_ms()).unwrap_or(day);
        if conversion_files(database, day..=next_day).await?.is_empty() {
            return Ok(None);
        }
        let Some(inputs) = TouchInputs::of(database, day).await? else { return Ok(None) };
        if inputs.files != *files || store.read_if_present(&format!("{}/{INDEX}", inputs.folder())).await?.is_some() {
            return Ok(None);
        }
        let cipher = UserCipher(PrivacyRequests { database, store }.secret().await?.subject_key());
        Ok(Some(inputs.plan(work, cipher).await?))
    }

    /// Takes what the tasks by click have written. Writes the files by user, and then the index.
    pub(crate) async fn finish(
        &self,
        work: &Work,
        by_click: Vec<TouchFile>,
        touches: Dataset,
    ) -> Result<DayTouches, BillingError> {
        let by_user = self.write_by_user(work, touches).await?;
        let made = DayTouches { key_check: self.cipher.encrypt(0), by_click, by_user };
        let index = codec::encode(&made).map_err(ArchiveError::TaskCodec)?;
        work.store.put(&format!("{}/{INDEX}", self.folder), index).await?;
        Ok(made)
    }
}

/// Deletes the touches whose inputs have changed, and those of days before `kept_from`. An erasure or an expiry calls
/// this after its rewrite: no touch of a rewritten file is left then.
///
/// # Errors
/// `Database`; `Store`.
#[clicktally_proto::boxed]
pub async fn remove_outdated_touches(
    database: &Database,
    store: &ArchiveStore,
    kept_from: Option<Day>,
) -> Result<(), BillingError> {
    let mut files = store.files(TOUCHES_FOLDER).await?;
    // Sort the names, so that an index is deleted before its files.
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
