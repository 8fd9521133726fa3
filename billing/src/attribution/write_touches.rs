//! The stages that write a day's touches twice: `touches` in ranges of click ids, and `users` in ranges of users.
//! So a search hands each file only the keys of its range.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Part, Task, Work, pieces_of};
use clicktally_archive_file::records::{Put, Take};
use clicktally_archive_file::touches::{Touch, UserCipher, encode_touches};
use clicktally_database::Day;
use foldhash::HashMap;
use serde::{Deserialize, Serialize};

use super::touch_file::TouchFile;
use crate::batch::{DayClicks, OWN_INPUT, each_copy};

/// The touches, their columns, and their file.
const MEMORY_FACTOR: u64 = 6;

/// All but the user.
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

/// Returns the files by click, and those by user. `advertisers`: by campaign; clicks of others are left out.
pub(super) async fn write_touches(
    work: &Work,
    (day, folder): (Day, &str),
    clicks: &DayClicks,
    advertisers: &BTreeMap<u64, u64>,
    cipher: UserCipher,
) -> Result<[Vec<TouchFile>; 2], ArchiveError> {
    let file = |kind: &str, part: &Part| TouchFile {
        name: format!("{folder}/{kind}-{:016x}.parquet", part.keys.start()),
        keys: part.keys.clone(),
        touches: 0,
        checksum: 0,
    };
    let table = work.share(day, advertisers).await?;
    let task = |mut part: Part| {
        let by_click = ByClick { day, cipher, file: file("clicks", &part) };
        part.inputs.push(table.clone());
        part.with(day, by_click)
    };
    let by_click = work.run(clicks.parts(work, None).await?.into_iter().map(task).collect()).await?;
    let task = |part: Part| {
        let by_user = ByUser(file("users", &part));
        part.with(day, by_user)
    };
    let parts = work.parts(day, vec![pieces_of(&by_click, (0, 0))], MEMORY_FACTOR).await?;
    let by_user = work.run(parts.into_iter().map(task).collect()).await?;
    let by_user = by_user.into_iter().flat_map(|task| task.output).collect();
    Ok([by_click.into_iter().map(|task| task.output).collect(), by_user])
}

fn write(file: TouchFile, stored: &[Touch], context: &Context<'_>) -> Result<TouchFile, ArchiveError> {
    let content = encode_touches(stored)?;
    let file = TouchFile { touches: stored.len() as u64, checksum: crc32c::crc32c(&content), ..file };
    context.put_file(&file.name, content)?;
    Ok(file)
}

/// Its records are keyed by the encrypted user, so the order of a file tells nothing about a person.
#[derive(Serialize, Deserialize)]
pub(super) struct ByClick {
    day: Day,
    cipher: UserCipher,
    file: TouchFile,
}

impl Task for ByClick {
    const STAGE: &'static str = "touches";
    const IS_KEPT: bool = false;
    type Output = TouchFile;

    fn run(self, context: &mut Context<'_>) -> Result<TouchFile, ArchiveError> {
        let (advertisers, mut stored): (Arc<HashMap<u64, u64>>, _) =
            (context.shared(OWN_INPUT, std::convert::identity)?, Vec::new());
        each_copy(context, self.day, &mut |copy, outputs| {
            let advertiser = advertisers.get(&copy.click.campaign_id).filter(|_| copy.is_first() && copy.is_valid());
            let Some(&advertiser_id) = advertiser else { return };
            let (user_key, click) = (self.cipher.encrypt(copy.click.user_key), &copy.click);
            let (event_time_ms, click_id, campaign_id, ad_id) =
                (click.event_time_ms, click.click_id, click.campaign_id, click.ad_id);
            let touch = Touch { advertiser_id, user_key, event_time_ms, click_id, campaign_id, ad_id };
            outputs.of((0, 0)).push(user_key, |fields| put_touch(&touch, fields));
            // A named click only leads to its user.
            stored.push(Touch { campaign_id: 0, ad_id: 0, ..touch });
        })?;
        write(self.file, &stored, context)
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
