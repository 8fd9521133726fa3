//! The stages that write a day's touches twice: `touches` in ranges of click ids, and `users` in ranges of users.
//! So a search hands each file only the keys of its range.

use std::sync::Arc;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Dataset, Finished, Part, Task, Work};
use clicktally_archive_file::records::{Label, Outputs, Put, Take};
use clicktally_archive_file::scan::CountedCopy;
use clicktally_archive_file::touches::{Touch, UserCipher, encode_touches};
use clicktally_database::Day;
use foldhash::HashMap;
use serde::{Deserialize, Serialize};

use super::touch_file::TouchFile;
use crate::batch::{DayClicks, each_copy};

/// A task's memory as a multiple of its input size. It covers the touches, their columns and the encoded file.
const MEMORY_FACTOR: u64 = 6;

/// Encodes every field of a touch except the user, which is the record's key.
fn put_touch(touch: &Touch, fields: &mut Vec<u8>) {
    fields.hash(touch.click_id);
    [touch.advertiser_id, touch.event_time_ms, touch.campaign_id, touch.ad_id]
        .into_iter()
        .for_each(|n| fields.number(n));
}

fn take_touch(user_key: u64, mut fields: Take<'_>) -> Touch {
    let (click_id, [advertiser_id, event_time_ms, campaign_id, ad_id]) =
        (fields.hash(), [(); 4].map(|()| fields.number()));
    Touch { advertiser_id, user_key, event_time_ms, click_id, campaign_id, ad_id }
}

/// The records that [`ByClick`] writes for [`ByUser`].
pub(crate) const TOUCHES: Label = (1, 0);

/// Plans the tasks of one day. Another stage that is partitioned by click id may run the [`ByClick`] tasks as part of
/// its own.
pub(crate) struct TouchPlan {
    pub(super) day: Day,
    pub(super) folder: String,
    pub(super) cipher: UserCipher,
    /// The advertiser of each campaign. Clicks of other campaigns are left out.
    pub(super) advertisers: Dataset,
}

impl TouchPlan {
    fn file(&self, kind: &str, part: &Part) -> TouchFile {
        let name = format!("{}/{kind}-{:016x}.parquet", self.folder, part.keys.start());
        TouchFile { name, keys: part.keys.clone(), touches: 0, checksum: 0 }
    }

    /// Creates the task for a part from [`DayClicks::parts`], and adds the advertisers to the part's inputs.
    pub(crate) fn by_click(&self, part: &mut Part) -> ByClick {
        let advertisers_input = part.inputs.len();
        part.inputs.push(self.advertisers.clone());
        ByClick { day: self.day, cipher: self.cipher, file: self.file("clicks", part), advertisers_input }
    }

    pub(super) async fn write_by_click(
        &self,
        work: &Work,
        clicks: &DayClicks,
    ) -> Result<Vec<Finished<TouchFile>>, ArchiveError> {
        let task = |mut part: Part| {
            let by_click = self.by_click(&mut part);
            part.with(self.day, by_click)
        };
        work.run(clicks.parts(work, None).await?.into_iter().map(task).collect()).await
    }

    pub(super) async fn write_by_user(&self, work: &Work, touches: Dataset) -> Result<Vec<TouchFile>, ArchiveError> {
        let task = |part: Part| {
            let by_user = ByUser(self.file("users", &part));
            part.with(self.day, by_user)
        };
        let parts = work.parts(self.day, vec![touches], MEMORY_FACTOR).await?;
        Ok(work.run(parts.into_iter().map(task).collect()).await?.into_iter().flat_map(|task| task.output).collect())
    }
}

fn write(file: TouchFile, stored: &[Touch], context: &Context<'_>) -> Result<TouchFile, ArchiveError> {
    let content = encode_touches(stored)?;
    let file = TouchFile { touches: stored.len() as u64, checksum: crc32c::crc32c(&content), ..file };
    context.put_file(&file.name, content)?;
    Ok(file)
}

/// The task that writes touches by click. Its output records are keyed by the encrypted user, so the order of a file
/// reveals nothing about a person.
#[derive(Serialize, Deserialize)]
pub(crate) struct ByClick {
    day: Day,
    cipher: UserCipher,
    file: TouchFile,
    advertisers_input: usize,
}

impl ByClick {
    /// Writes the touches, and hands each copy of the day to another stage as well.
    pub(crate) fn run_beside(
        self,
        context: &mut Context<'_>,
        see: &mut dyn FnMut(&CountedCopy<'_>, &mut Outputs),
    ) -> Result<TouchFile, ArchiveError> {
        let (advertisers, mut stored): (Arc<HashMap<u64, u64>>, _) =
            (context.shared(self.advertisers_input, std::convert::identity)?, Vec::new());
        each_copy(context, self.day, &mut |copy, outputs| {
            see(copy, outputs);
            let advertiser = advertisers.get(&copy.click.campaign_id).filter(|_| copy.is_first() && copy.is_valid());
            let Some(&advertiser_id) = advertiser else { return };
            let (user_key, click) = (self.cipher.encrypt(copy.click.user_key), &copy.click);
            let (event_time_ms, click_id, campaign_id, ad_id) =
                (click.event_time_ms, click.click_id, click.campaign_id, click.ad_id);
            let touch = Touch { advertiser_id, user_key, event_time_ms, click_id, campaign_id, ad_id };
            outputs.of(TOUCHES).push(user_key, |fields| put_touch(&touch, fields));
            // Omit the campaign and the ad, because the file by click is only used to find a named click's user.
            stored.push(Touch { campaign_id: 0, ad_id: 0, ..touch });
        })?;
        write(self.file, &stored, context)
    }
}

impl Task for ByClick {
    const STAGE: &'static str = "touches";
    const IS_KEPT: bool = false;
    type Output = TouchFile;

    fn run(self, context: &mut Context<'_>) -> Result<TouchFile, ArchiveError> {
        self.run_beside(context, &mut |_, _| ())
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct ByUser(TouchFile);

impl Task for ByUser {
    const STAGE: &'static str = "users";
    const IS_KEPT: bool = false;
    /// Only a user whose touches outgrow a task has several files. They all have the same keys.
    type Output = Vec<TouchFile>;

    fn run(self, context: &mut Context<'_>) -> Result<Vec<TouchFile>, ArchiveError> {
        let touches_max = context.memory_bytes_max() / (3 * size_of::<Touch>());
        let mut files = Vec::new();
        let mut write_next = |mut stored: Vec<Touch>, context: &Context<'_>| {
            stored.sort_unstable();
            let name = self.0.name.replace(".parquet", &format!("-{}.parquet", files.len()));
            write(TouchFile { name, ..self.0.clone() }, &stored, context).map(|file| files.push(file))
        };
        let mut stored = Vec::new();
        context.try_each_record(0, &mut |context, user_key, fields| {
            if stored.len() > touches_max {
                write_next(std::mem::take(&mut stored), context)?;
            }
            stored.push(take_touch(user_key, fields));
            Ok(())
        })?;
        write_next(stored, context)?;
        Ok(files)
    }
}
