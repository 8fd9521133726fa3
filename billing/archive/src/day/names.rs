//! The string ids of a day's ads and campaigns.
//!
//! PostgreSQL decides which string owns an id, and never changes that decision. So tasks compare a day's strings with a
//! copy of earlier decisions, and only the remaining strings reach the coordinator. The copy is a cache among the kept
//! objects. Without it, all strings of the day are looked up once more.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive_file::records::{Label, Put, Records, Take, campaign_keys, click_key, each_in_piece};
use clicktally_database::catalog::{TextCopy, keep_texts, set_text_copy, text_copy, texts_without_id};
use clicktally_database::{Database, Day};
use clicktally_proto::codec;
use clicktally_proto::event_time::UnixMillis;
use futures::TryStreamExt;
use serde::{Deserialize, Serialize};

use crate::error::ArchiveError;
use crate::work::{Context, Dataset, Fold, Task, Work, edition, pieces_of};

const BY_ID: Label = (0, 0);
const BY_CAMPAIGN: Label = (1, 0);
/// A task's memory as a multiple of its input size: it holds the names in a table, and both outputs.
const MEMORY_FACTOR: u64 = 12;

/// An id and its string.
type Name = (u64, String);

fn put_name(records: &mut Records, key: u64, arrival_ms: UnixMillis, id: u64, text: &str) {
    records.push(key, |fields| {
        fields.number(arrival_ms);
        fields.number(id);
        fields.bytes(text.as_bytes());
    });
}

fn take_name(fields: &mut Take<'_>) -> (UnixMillis, Name) {
    (fields.number(), (fields.number(), fields.text().to_owned()))
}

/// The texts that name ads and campaigns, each with its id and its first arrival. If two texts hash to the same id, the
/// first to arrive owns the id, on whichever shard it arrived.
#[derive(Debug, Default)]
pub struct ArrivedTexts(pub Vec<(UnixMillis, u64, String)>);

impl ArrivedTexts {
    /// Returns the texts whose id belongs to another text; their clicks are excluded. With `keeps`, each text whose id
    /// is free is first registered as its owner.
    ///
    /// # Errors
    /// `Database`.
    #[clicktally_proto::boxed]
    pub async fn without_id(&mut self, database: &Database, keeps: bool) -> Result<Vec<(i64, String)>, ArchiveError> {
        self.0.sort_unstable();
        let by_arrival = Vec::from_iter(self.0.iter().map(|(_, id, text)| (id.cast_signed(), text.clone())));
        if keeps {
            keep_texts(database, &by_arrival).await?;
        }
        let without_id = texts_without_id(database, &by_arrival).await?;
        for (id, text) in &without_id {
            tracing::warn!(
                id,
                text,
                "this string id has a hash collision with another one, so its clicks are excluded"
            );
        }
        Ok(without_id)
    }
}

/// Writes each name once under its id, with its first arrival, and once under each of its campaigns.
#[derive(Serialize, Deserialize)]
pub(super) struct Names;

impl Task for Names {
    const STAGE: &'static str = "names";
    const IS_KEPT: bool = true;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let mut names: BTreeMap<Name, (UnixMillis, BTreeSet<u64>)> = BTreeMap::new();
        context.each_record(0, &mut |_, mut fields| {
            let (arrival_ms, name) = take_name(&mut fields);
            let (first_ms, campaigns) = names.entry(name).or_insert((arrival_ms, BTreeSet::new()));
            *first_ms = arrival_ms.min(*first_ms);
            campaigns.insert(fields.number());
        })?;
        for ((id, text), (first_ms, campaigns)) in names {
            put_name(context.outputs.of(BY_ID), click_key(id), first_ms, id, &text);
            for campaign_id in campaigns {
                put_name(context.outputs.of(BY_CAMPAIGN), *campaign_keys(campaign_id).start(), 0, id, &text);
            }
        }
        Ok(())
    }
}

/// Writes the names of its first input that the second input lacks. All names of one id are in one piece.
#[derive(Serialize, Deserialize)]
pub(super) struct Unknown;

impl Task for Unknown {
    const STAGE: &'static str = "lookup";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let mut unknown = BTreeMap::new();
        context.each_record(0, &mut |_, mut fields| {
            let (arrival_ms, name) = take_name(&mut fields);
            unknown.insert(name, arrival_ms);
        })?;
        context.each_record(1, &mut |_, mut fields| {
            unknown.remove(&take_name(&mut fields).1);
        })?;
        for ((id, text), arrival_ms) in unknown {
            put_name(context.outputs.of(BY_ID), click_key(id), arrival_ms, id, &text);
        }
        Ok(())
    }
}

pub(super) struct DayNames {
    /// See [`super::PackedDay::names`].
    pub(super) by_campaign: Dataset,
    /// The strings whose ids belong to other strings.
    pub(super) without_id: BTreeSet<Name>,
}

/// Names that own their ids.
#[derive(Default)]
struct KnownNames {
    /// The day whose tasks wrote them.
    day: Option<Day>,
    names: Dataset,
}

impl Work {
    /// Resolves the day's string ids. `texts` holds records of [`clicktally_archive_file::scan::TEXTS`]. With `keeps`,
    /// new string ids are added to the catalogue.
    #[clicktally_proto::boxed]
    pub(super) async fn names(&self, day: Day, texts: Dataset, keeps: bool) -> Result<DayNames, ArchiveError> {
        if texts.is_empty() {
            return Ok(DayNames { by_campaign: Vec::new(), without_id: BTreeSet::new() });
        }
        let parts = self.parts(day, vec![texts], MEMORY_FACTOR).await?;
        let tasks = self.run(parts.into_iter().map(|part| part.with(day, Names)).collect()).await?;
        let known = self.known_names().await?;
        let without_id = match self.look_up(day, pieces_of(&tasks, BY_ID), &known, keeps).await {
            Err(error @ (ArchiveError::WorkLost { .. } | ArchiveError::Task { .. })) if !known.names.is_empty() => {
                tracing::warn!(%day, %error, "the copy of the string ids may be damaged, so PostgreSQL is asked for all");
                self.look_up(day, pieces_of(&tasks, BY_ID), &KnownNames::default(), keeps).await?
            }
            without_id => without_id?,
        };
        Ok(DayNames { by_campaign: pieces_of(&tasks, BY_CAMPAIGN), without_id })
    }

    /// Loads the cached copy of the known names. It is empty if the copy was deleted, or another build wrote it.
    async fn known_names(&self) -> Result<KnownNames, ArchiveError> {
        let Some(copy) = text_copy(&self.database, edition()).await? else { return Ok(KnownNames::default()) };
        let names: Dataset = codec::decode(&copy.pieces).map_err(ArchiveError::TaskCodec)?;
        let objects = BTreeSet::from_iter(names.iter().map(|piece| piece.object.clone()));
        for object in objects {
            if self.store.size(&object).await?.is_none() {
                return Ok(KnownNames::default());
            }
        }
        Ok(KnownNames { day: Some(copy.day), names })
    }

    /// Returns the names whose id belongs to another name. With `keeps`, the remaining names are added to the
    /// catalogue, and then to its cached copy.
    async fn look_up(
        &self,
        day: Day,
        names: Dataset,
        known: &KnownNames,
        keeps: bool,
    ) -> Result<BTreeSet<Name>, ArchiveError> {
        let parts = self.parts(day, vec![names, known.names.clone()], MEMORY_FACTOR).await?;
        let tasks = self.run(parts.into_iter().map(|part| part.with(day, Unknown)).collect()).await?;
        let mut unknown = self.read(&pieces_of(&tasks, BY_ID));
        let mut without_id = BTreeSet::new();
        let mut owners = known.names.clone();
        while let Some(pieces) = unknown.try_next().await? {
            let mut arrived = ArrivedTexts::default();
            for (_, mut fields) in each_in_piece(&pieces) {
                let (arrival_ms, (id, text)) = take_name(&mut fields);
                arrived.0.push((arrival_ms, id, text));
            }
            let refused = arrived.without_id(&self.database, keeps).await?;
            without_id.extend(refused.into_iter().map(|(id, text)| (id.cast_unsigned(), text)));
            if keeps {
                let mut new = Records::default();
                for name in arrived.0.into_iter().map(|(_, id, text)| (id, text)) {
                    if !without_id.contains(&name) {
                        put_name(&mut new, click_key(name.0), 0, name.0, &name.1);
                    }
                }
                owners.extend(self.upload(day, new).await?);
            }
        }
        // Each new day writes the copy again, because the objects of old days are deleted.
        if keeps && (owners.len() > known.names.len() || known.day < Some(day)) {
            let day = known.day.map_or(day, |newest| newest.max(day));
            let copy = self.fold(day, "names", owners, Fold::Minimum).await?;
            let pieces = codec::encode(&copy).map_err(ArchiveError::TaskCodec)?;
            set_text_copy(&self.database, edition(), &TextCopy { day, pieces }).await?;
        }
        Ok(without_id)
    }
}
