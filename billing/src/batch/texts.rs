//! The texts that name ads and campaigns. Of two texts with one id, the one that arrived first has it, whatever shard
//! it came to.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive::ArchiveStore;
use clicktally_archive_file::scan::ArchivedText;
use clicktally_database::billing::ManifestFile;
use clicktally_database::catalog::{keep_texts, texts_without_id};
use clicktally_database::{Database, Day};
use clicktally_proto::event_time::UnixMillis;

use super::clicks_sql::{ShardQuery, by_shard};
use super::options::BatchOptions;
use crate::error::{BillingError, bigint};

/// Texts with their ids, and when each first arrived.
#[derive(Debug, Default)]
pub(crate) struct ArrivedTexts(BTreeMap<(i64, String), UnixMillis>);

impl ArrivedTexts {
    /// Reads them from files.
    pub(crate) async fn read(
        store: &ArchiveStore,
        day: Day,
        files: &[ManifestFile],
        options: &BatchOptions,
    ) -> Result<ArrivedTexts, BillingError> {
        let mut arrived = ArrivedTexts::default();
        for (_, files) in by_shard(files) {
            let query = ShardQuery::open(store, &files, day.start_ms()..day.end_ms(), options).await?;
            arrived.add(query.texts().await?)?;
        }
        Ok(arrived)
    }

    pub(crate) fn of(texts: Vec<ArchivedText>) -> Result<ArrivedTexts, BillingError> {
        let mut arrived = ArrivedTexts::default();
        arrived.add(texts)?;
        Ok(arrived)
    }

    pub(super) fn add(&mut self, texts: Vec<ArchivedText>) -> Result<(), BillingError> {
        for ArchivedText { id, text, first_ms } in texts {
            let first = self.0.entry((bigint(id, "the id of a text")?, text)).or_insert(first_ms);
            *first = first_ms.min(*first);
        }
        Ok(())
    }

    /// Gives an id to every text whose id is free.
    pub(super) async fn keep(&self, database: &Database) -> Result<(), BillingError> {
        Ok(keep_texts(database, &self.by_arrival()).await?)
    }

    /// The texts whose ids belong to others. Their clicks are left out.
    pub(crate) async fn without_id(&self, database: &Database) -> Result<Vec<(i64, String)>, BillingError> {
        let without_id = texts_without_id(database, &self.by_arrival()).await?;
        for (id, text) in &without_id {
            tracing::warn!(
                id,
                text,
                "this string id has a hash collision with another one, so its clicks are excluded"
            );
        }
        Ok(without_id)
    }

    /// Each text by its id, except those that have none.
    pub(super) fn by_id(self, without_id: &BTreeSet<(u64, String)>) -> BTreeMap<u64, String> {
        let named = self.0.into_keys().map(|(id, text)| (id.cast_unsigned(), text));
        named.filter(|named| !without_id.contains(named)).collect()
    }

    fn by_arrival(&self) -> Vec<(i64, String)> {
        let mut arrived: Vec<(&(i64, String), &UnixMillis)> = self.0.iter().collect();
        // The sort is stable, so equal times leave the texts in their order.
        arrived.sort_by_key(|(_, first_ms)| **first_ms);
        arrived.into_iter().map(|(text, _)| text.clone()).collect()
    }
}
