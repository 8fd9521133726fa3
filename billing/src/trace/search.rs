//! Finds the copies of a click and the verdicts on it, in the archive and in Kafka.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use clicktally_archive::{ArchiveError, ReadOptions, Reader, Scope};
use clicktally_archive_file::rows::{ArchivedClick, ClickIds, Fields, Filter, Logged, Selection};
use clicktally_archive_file::{CopyRole, FirstCopies, RankedVerdict};
use clicktally_database::Day;
use clicktally_proto::click::record::Click;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::{SALTS, ShardId, salt};
use futures::TryStreamExt;

/// Maximum number of records that a search finds before it ends.
pub(super) const FOUND_MAX: usize = 10_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TraceTarget {
    Click(ClickId),
    /// One event is a click of its own in each campaign.
    Event {
        source: String,
        event_id: String,
    },
}

impl TraceTarget {
    fn is(&self, click: &ArchivedClick<'_>) -> bool {
        match self {
            TraceTarget::Click(id) => click.click_id == id.0,
            TraceTarget::Event { source, event_id } => click.source == source && click.event_id == event_id,
        }
    }
}

pub(super) struct FoundCopy {
    pub(super) logged: Logged<Click>,
    pub(super) role: CopyRole,
    /// `None`: it is not archived yet.
    pub(super) file: Option<String>,
}

pub(super) struct FoundVerdict {
    pub(super) logged: Logged<RankedVerdict>,
    pub(super) reason: String,
    pub(super) judge: String,
}

/// All in the order of the log.
#[derive(Default)]
pub(super) struct FoundClick {
    /// The click's copies; there is at least one.
    pub(super) copies: Vec<FoundCopy>,
    /// The verdicts with the click's id, whether they apply to the click or not.
    pub(super) verdicts: Vec<FoundVerdict>,
}

/// The target's clicks in the files that have event times in the span.
pub(super) async fn search(
    reader: &Reader,
    target: &TraceTarget,
    span_ms: Range<UnixMillis>,
    options: &ReadOptions,
) -> Result<Vec<FoundClick>, ArchiveError> {
    let (filter, partitions) = match target {
        TraceTarget::Click(id) => {
            (only(id.0), Some((salt(*id)..u16::MAX).step_by(SALTS.into()).map(ShardId).collect()))
        }
        TraceTarget::Event { event_id, .. } => (Filter::Event(event_id.clone()), None),
    };
    let scope = Scope { span_ms: Some(span_ms), partitions };
    let mut read = reader.clicks(scope, Selection { filter, fields: Fields::Counting });
    let (mut first_copies, mut copies) = (FirstCopies::default(), 0);
    let mut clicks: BTreeMap<_, FoundClick> = BTreeMap::new();
    while copies < FOUND_MAX
        && let Some(rows) = read.try_next().await?
    {
        let rules = reader.copy_rules(&rows, options.max_ahead_ms).await?;
        for copy in rows.clicks()?.filter(|copy| target.is(&copy.value)).take(FOUND_MAX - copies) {
            let ArchivedClick { click_id, campaign_id, source, event_id, .. } = copy.value;
            let click = clicks.entry((click_id, campaign_id, source.to_owned(), event_id.to_owned())).or_default();
            let role = rules.role(&copy, &mut first_copies);
            click.copies.push(FoundCopy {
                logged: copy.map(ArchivedClick::to_click),
                role,
                file: rows.origin.file.clone(),
            });
            copies += 1;
        }
    }
    let mut clicks: Vec<FoundClick> = clicks.into_values().collect();
    for click in &mut clicks {
        click.verdicts = verdicts_on(reader, &click.shown().logged.value, options.margin_ms).await?;
    }
    Ok(clicks)
}

impl FoundClick {
    /// The copy that counts, or else the first one.
    pub(super) fn shown(&self) -> &FoundCopy {
        self.copies.iter().find(|copy| copy.role == CopyRole::First).unwrap_or(&self.copies[0])
    }
}

fn only(click_id: u64) -> Filter {
    Filter::Clicks(Arc::new(ClickIds::from_iter([click_id])))
}

/// From the files that a run of the click's day reads.
async fn verdicts_on(reader: &Reader, click: &Click, margin_ms: u64) -> Result<Vec<FoundVerdict>, ArchiveError> {
    let with_margin = |day: Day| day.start_ms().saturating_sub(margin_ms)..day.end_ms().saturating_add(margin_ms);
    let scope = Scope { span_ms: Some(Day::of(click.event_time_ms).map_or(0..0, with_margin)), partitions: None };
    let mut read = reader.verdicts(scope, Selection { filter: only(click.click_id), fields: Fields::All });
    let mut found = Vec::new();
    while found.len() < FOUND_MAX
        && let Some(rows) = read.try_next().await?
    {
        found.extend(rows.verdicts()?.map(|verdict| FoundVerdict {
            logged: verdict.map(|verdict| verdict.ranked),
            reason: verdict.value.reason.to_owned(),
            judge: verdict.value.judge.to_owned(),
        }));
    }
    for verdict in &mut found {
        reader.hide_erased("reason", &mut verdict.reason).await?;
        reader.hide_erased("judge", &mut verdict.judge).await?;
    }
    Ok(found)
}
