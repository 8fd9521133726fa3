//! The clicks behind the differences and the conflicts of a day, one by one.

use clicktally_archive::ArchiveStore;
use clicktally_database::{Database, Day};
use clicktally_proto::text::time::format_time;
use serde::Serialize;

use super::day_evidence::DayEvidence;
use super::explain::Cause;
use crate::batch::{BatchOptions, by_shard};
use crate::engines::{Evidence, EvidentClick, FurtherEvidence};
use crate::error::BillingError;

/// A click, or a copy of one, that only one side counts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DifferingClick {
    pub cause: &'static str,
    /// `batch` or `stream`.
    pub counted_by: &'static str,
    #[serde(flatten)]
    pub click: LoggedClick,
}

/// A click, or a copy of one, and where it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LoggedClick {
    /// A decimal string, because JavaScript and jq round 64-bit numbers.
    pub click_id: String,
    pub ad: String,
    pub campaign: String,
    pub event_time: String,
    /// Kafka partition of the click's record in the raw topic; `offset` is its position there.
    pub partition: u16,
    pub offset: u64,
}

impl From<EvidentClick> for LoggedClick {
    fn from(EvidentClick { click_id, event_time_ms, campaign, ad, partition, offset }: EvidentClick) -> LoggedClick {
        LoggedClick {
            click_id: click_id.to_string(),
            ad,
            campaign,
            event_time: format_time(event_time_ms),
            partition,
            offset,
        }
    }
}

impl DifferingClick {
    fn new(evidence: Evidence<'_>, click: EvidentClick) -> DifferingClick {
        let (cause, counted_by) = match evidence {
            Evidence::Late(_) => (Cause::Late, "batch"),
            Evidence::Skipped(_) => (Cause::Skipped, "batch"),
            Evidence::Imported => (Cause::Imported, "batch"),
            Evidence::Collision => (Cause::Collision, "batch"),
            Evidence::MadeValid => (Cause::Invalid, "batch"),
            Evidence::MadeInvalid => (Cause::Invalid, "stream"),
            Evidence::Strayed => (Cause::Duplicate, "stream"),
        };
        DifferingClick { cause: cause.as_str(), counted_by, click: click.into() }
    }
}

/// Lists up to `limit` clicks that only one side counts, shard by shard. Clicks that the stream lost without a trace
/// cannot be listed, because it keeps no ids of final windows.
///
/// # Errors
/// `NotRun` before the first batch run of the day.
#[clicktally_proto::boxed]
pub async fn differing_clicks(
    database: &Database,
    store: &ArchiveStore,
    day: Day,
    options: &BatchOptions,
    limit: usize,
) -> Result<Vec<DifferingClick>, BillingError> {
    let evidence = DayEvidence::open(database, store, day, options).await?;
    let mut found: Vec<DifferingClick> = Vec::new();
    for (shard, files) in by_shard(&evidence.files) {
        let known = evidence.of_shard(shard, &files).await?;
        let query = evidence.query(&files).await?;
        let asked = known.list();
        for further in FurtherEvidence::in_turn(&asked, evidence.allowed_lateness_ms) {
            let clicks = query.evident_clicks(further, limit - found.len()).await?;
            found.extend(clicks.into_iter().map(|click| DifferingClick::new(further.evidence, click)));
            if found.len() >= limit {
                return Ok(found);
            }
        }
    }
    Ok(found)
}

/// Lists up to `limit` duplicates that differ from the first copy of their click, shard by shard. Only the first copy
/// is billed.
///
/// # Errors
/// `NotRun` before the first batch run of the day.
#[clicktally_proto::boxed]
pub async fn conflicting_copies(
    database: &Database,
    store: &ArchiveStore,
    day: Day,
    options: &BatchOptions,
    limit: usize,
) -> Result<Vec<LoggedClick>, BillingError> {
    let evidence = DayEvidence::open(database, store, day, options).await?;
    let mut found: Vec<LoggedClick> = Vec::new();
    for (_, files) in by_shard(&evidence.files) {
        if found.len() >= limit {
            break;
        }
        let copies = evidence.query(&files).await?.conflicts(limit - found.len()).await?;
        found.extend(copies.into_iter().map(LoggedClick::from));
    }
    Ok(found)
}
