//! Compares the rows of an import with the clicks that have come in other ways. The rules are those of
//! [`clicktally_archive_file::overlap`].
//!
//! *Reads* the archive around the rows' times, and Kafka beyond it. *Promises*: a row that is a known click becomes a copy
//! of it, also if that click arrives after the import.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use clicktally_archive_file::overlap::{EVENT_NEAR_S, FirstClicks, KnownClick, Rows, vague_ms};
use clicktally_archive_file::rows::{Fields, Filter, Selection};
use clicktally_database::billing::imports::{ImportedFile, NewImport, files_before_posts, imported_files};
use clicktally_database::billing::{IMPORTS, files_between};
use clicktally_database::{AdvisoryLock, Database, Day};
use clicktally_kafka::KafkaLog;
use clicktally_proto::click::record::Click;
use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::text::time::format_time;
use futures::{StreamExt, TryStreamExt};

use super::importer::Importer;
use crate::error::ArchiveError;
use crate::read::{Reader, Scope};
use crate::store::ArchiveStore;

/// Rows that are compared at once. Each batch reads the files of its time again.
pub const ROWS_COMPARED_MAX: usize = 200_000;
/// Known clicks that resemble the rows of one batch.
const KNOWN_MAX: usize = 3 * ROWS_COMPARED_MAX;
/// Known clicks that earlier batches have matched, and that no further row may match. With more, all are forgotten.
const MATCHED_MAX: usize = 4_000_000;
/// The default of `[billing] repeats_within_days`, and a day.
const SHARED_IDS_WITHIN_MS: u64 = 8 * DAY_MS;

/// What becomes of a row whose fields do not tell whether it is a known click.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Undecided {
    Refuse,
    Same,
    Separate,
}

impl Undecided {
    /// Ends the options that are stored with an import.
    pub fn as_option(self) -> &'static str {
        match self {
            Undecided::Refuse => "",
            Undecided::Same => " same",
            Undecided::Separate => " separate",
        }
    }
}

pub struct Overlaps {
    database: Database,
    store: ArchiveStore,
    /// The hash of the log. Its earlier imports are replaced, or have other rows.
    sha256: String,
    undecided: Undecided,
    /// With a time, only the clicks that Kafka has taken since then may be matched.
    posted_since_ms: Option<UnixMillis>,
    first_clicks: FirstClicks,
    matched: HashSet<u64>,
    /// The rows so far that are known clicks of another identity.
    pub known_clicks: u64,
    /// The rows so far that have the event id of another click.
    pub shared_event_ids: u64,
}

impl Overlaps {
    pub fn new(database: &Database, store: &ArchiveStore, sha256: &str, undecided: Undecided) -> Overlaps {
        Overlaps {
            database: database.clone(),
            store: store.clone(),
            sha256: sha256.to_owned(),
            undecided,
            posted_since_ms: None,
            first_clicks: FirstClicks::default(),
            matched: HashSet::new(),
            known_clicks: 0,
            shared_event_ids: 0,
        }
    }

    /// Gives each of up to [`ROWS_COMPARED_MAX`] rows the identity of its real click.
    /// `log`: for the clicks that are not archived yet.
    ///
    /// # Errors
    /// `Overlap` if a row may be a known click, and that was to be refused.
    #[clicktally_proto::boxed]
    pub async fn resolve(&mut self, rows: &mut [Click], log: Option<Arc<KafkaLog>>) -> Result<(), ArchiveError> {
        let reader = Reader::open(&self.database, &self.store).await?.continuing_in(log);
        let span_ms = span_of(rows, SHARED_IDS_WITHIN_MS);
        let imports = imported_files(&self.database, span_ms.clone()).await?;
        let ids = self.first_clicks.begin(rows);
        if !ids.is_empty() {
            let selection =
                Selection { filter: Filter::Clicks(Arc::new(ids.into_iter().collect())), fields: Fields::All };
            let mut files = files_between(&self.database, span_ms, 0).await?;
            files.retain(|file| imports.contains_key(&file.file));
            let mut stored = reader.clicks(scope_of(rows), selection.clone()).chain(reader.files(&files, selection));
            while let Some(batch) = stored.try_next().await? {
                if !self.is_own(&imports, batch.origin.file.as_ref()) {
                    batch.clicks()?.for_each(|known| self.first_clicks.note(&known.value));
                }
            }
        }
        for row in &mut *rows {
            self.shared_event_ids += u64::from(self.first_clicks.separate(row));
        }
        self.adopt(&reader, &imports, rows).await
    }

    fn is_own(&self, imports: &BTreeMap<String, ImportedFile>, file: Option<&String>) -> bool {
        file.and_then(|file| imports.get(file)).is_some_and(|imported| imported.sha256 == self.sha256)
    }

    /// Replaces each row that is a known click by a copy of that click.
    async fn adopt(
        &mut self,
        reader: &Reader,
        imports: &BTreeMap<String, ImportedFile>,
        rows: &mut [Click],
    ) -> Result<(), ArchiveError> {
        let (index, ids) = (std::sync::OnceLock::new(), HashSet::<u64>::from_iter(rows.iter().map(|row| row.click_id)));
        let (mut known, mut stored) = (BTreeMap::new(), HashSet::new());
        let ads = Filter::Ads(Arc::new(rows.iter().map(|row| row.ad_id).collect()));
        let mut batches = reader.clicks(scope_of(rows), Selection { filter: ads, fields: Fields::All });
        while let Some(batch) = batches.try_next().await? {
            let (file, is_imported) = (&batch.origin.file, batch.origin.generation == IMPORTS);
            if self.is_own(imports, file.as_ref()) || is_imported && self.posted_since_ms.is_some() {
                continue;
            }
            let imported = is_imported.then_some(vague_ms(batch.times_and_ids()?.map(|(time_ms, _)| time_ms)));
            for copy in batch.clicks()? {
                let click = copy.value;
                // An erasure makes different visitors look alike, and a later post is compared again at each run.
                let was_distinct = click.is_erased && self.posted_since_ms.is_some();
                let counts_undecided = self.undecided != Undecided::Separate && !was_distinct;
                if ids.contains(&click.click_id) {
                    stored.insert(click.click_id);
                } else if Some(copy.arrival_ms) > self.posted_since_ms
                    && !self.matched.contains(&click.click_id)
                    && index.get_or_init(|| Rows::of(rows)).resembles(&click, imported.unwrap_or(0), counts_undecided)
                {
                    let first = || KnownClick { click: click.to_click(), file: file.clone(), imported };
                    known.entry(click.click_id).or_insert_with(first);
                }
            }
            if known.len() > KNOWN_MAX {
                break;
            }
        }
        let known = Vec::from_iter(known.into_values());
        let mut matches = index.into_inner().map(|index| index.matches(&known, &stored)).unwrap_or_default();
        matches.retain(|found| found.is_certain || self.undecided != Undecided::Separate);
        let undecided = Vec::from_iter(matches.iter().filter(|found| !found.is_certain));
        if let Some(first) = undecided.first().filter(|_| self.undecided == Undecided::Refuse) {
            return Err(refusal(undecided.len(), &known[first.known], imports));
        }
        if known.len() > KNOWN_MAX {
            return Err(ArchiveError::OverlapTooLarge { clicks_max: KNOWN_MAX });
        }
        // Further rows with the identity of a matched row are copies of the same click.
        let copies =
            BTreeMap::from_iter(matches.iter().map(|found| (rows[found.row].click_id, &known[found.known].click)));
        for row in rows {
            if let Some(known) = copies.get(&row.click_id) {
                row.clone_from(known);
                self.known_clicks += 1;
            }
        }
        if self.matched.len() > MATCHED_MAX {
            self.matched.clear();
        }
        self.matched.extend(copies.values().map(|known| known.click_id).chain(stored));
        Ok(())
    }
}

fn span_of(rows: &[Click], margin_ms: u64) -> Range<UnixMillis> {
    let times_ms = || rows.iter().map(|row| row.event_time_ms);
    times_ms().min().unwrap_or(0).saturating_sub(margin_ms)..times_ms().max().unwrap_or(0).saturating_add(margin_ms)
}

fn scope_of(rows: &[Click]) -> Scope {
    let margin_ms = (EVENT_NEAR_S + 1) * 1_000 + vague_ms(rows.iter().map(|row| row.event_time_ms));
    Scope { span_ms: Some(span_of(rows, margin_ms)), partitions: None }
}

fn refusal(
    rows: usize,
    KnownClick { click, file, .. }: &KnownClick,
    imports: &BTreeMap<String, ImportedFile>,
) -> ArchiveError {
    let written = |id, text: &String| TextId { id, text: text.clone() }.written();
    let origin = match file.as_ref().and_then(|file| imports.get(file)) {
        Some(imported) => format!("imported from {}", imported.log),
        None if click.source.is_empty() => "posted".to_owned(),
        None => format!("sent by '{}'", click.source),
    };
    let (ad, campaign) = (written(click.ad_id, &click.ad_text), written(click.campaign_id, &click.campaign_text));
    let first =
        format!("of ad '{ad}' and campaign '{campaign}' at {}, which was {origin}", format_time(click.event_time_ms));
    ArchiveError::Overlap { rows, first }
}

/// Turns the day's imported rows into copies of the clicks that were posted after their import. A post cannot be refused,
/// so undecided rows are copies too, unless the import was told otherwise. Call it before a run. A change makes the day due.
///
/// # Errors
/// The imports stay as they were.
#[clicktally_proto::boxed]
pub async fn match_later_posts(
    database: &Database,
    store: &ArchiveStore,
    partitioner: Partitioner,
    day: Day,
) -> Result<(), ArchiveError> {
    for (import, names) in files_before_posts(database, day).await? {
        let is_separate = import.options.ends_with(Undecided::Separate.as_option());
        let undecided = if is_separate { Undecided::Separate } else { Undecided::Same };
        let mut overlaps = Overlaps::new(database, store, &import.sha256, undecided);
        overlaps.posted_since_ms = Some(import.at_ms);
        let reader = Reader::open(database, store).await?;
        let files = files_between(database, day.start_ms()..day.end_ms(), 0).await?;
        let files = BTreeMap::from_iter(files.into_iter().map(|file| (file.file.clone(), file)));
        let mut files = Vec::from_iter(names.iter().filter_map(|name| files.get(name).cloned())).into_iter().peekable();
        while files.peek().is_some() {
            let (mut some, mut rows) = (Vec::new(), Vec::new());
            while let Some(file) = files.next_if(|_| rows.len() < ROWS_COMPARED_MAX) {
                let mut batches = reader.files(std::slice::from_ref(&file), Selection::ALL);
                while let Some(batch) = batches.try_next().await? {
                    if batch.clicks()?.any(|row| row.value.is_erased) {
                        overlaps.undecided = Undecided::Separate;
                    }
                    rows.extend(batch.clicks()?.map(|row| row.value.to_click()));
                }
                some.push(file.file);
            }
            let known_before = overlaps.known_clicks;
            overlaps.adopt(&reader, &BTreeMap::new(), &mut rows).await?;
            if overlaps.known_clicks > known_before {
                let log = NewImport { sha256: &import.sha256, file: &import.log, options: &import.options };
                let session = database.lock(AdvisoryLock::Importer).await?;
                Importer::start(session, database, store.clone(), partitioner, log)
                    .await?
                    .rewrite(import.id, &some, rows)
                    .await?;
                let clicks = overlaps.known_clicks - known_before;
                tracing::info!(%day, clicks, log = import.log, "these imported clicks were also posted, and count once");
            }
        }
    }
    Ok(())
}
