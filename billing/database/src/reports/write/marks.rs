//! `reports.marked_minute`: the clicks that live verdicts have made invalid, copied from replicated state.
//!
//! The table holds the changes of each mark, so writing a mark again adds nothing. A change counts until the batch has
//! counted its clicks.

use clicktally_proto::counts::cell_counts::CellKey;
use clicktally_proto::counts::dimensions::Dimension;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::shard_key::GroupId;
use sqlx::PgConnection;

use crate::audit::Generation;
use crate::audit::cluster::claim;
use crate::column::{from_timestamp, to_bigint, to_timestamp};
use crate::connection::Database;
use crate::error::DatabaseError;
use crate::reports::rules::report_counts::Marked;

const MARKS_PER_STATEMENT: usize = 10_000;

/// Stores the difference between each mark and the sum of its stored changes.
const ADD_CHANGES: &str = "INSERT INTO reports.marked_minute
    SELECT minute, ad_id, campaign_id, device_type, country, region, ad_format, clicks - known_clicks,
        micros - known_micros, revision
    FROM unnest($1::timestamptz[], $2::bigint[], $3::bigint[], $4::text[], $5::text[], $6::text[], $7::text[],
            $8::bigint[], $9::bigint[], $10::bigint[])
        new (minute, ad_id, campaign_id, device_type, country, region, ad_format, clicks, micros, revision),
        LATERAL (SELECT coalesce(sum(old.clicks), 0), coalesce(sum(spend_micros), 0) FROM reports.marked_minute old
            WHERE (old.minute, old.ad_id, old.campaign_id, old.device_type, old.country, old.region, old.ad_format)
                = (new.minute, new.ad_id, new.campaign_id, new.device_type, new.country, new.region, new.ad_format)
        ) known (known_clicks, known_micros)
    WHERE (clicks, micros) <> (known_clicks, known_micros)";

/// The log index up to which PostgreSQL has the marks of the group. It is 0 for a cluster that has adopted the database.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn marks_written(database: &Database, group: GroupId) -> Result<u64, DatabaseError> {
    let sql = "SELECT revision, coalesce((SELECT max(generation) FROM audit.cluster), 0)::smallint
        FROM reports.marks_written WHERE group_id = $1";
    let found: Option<(i64, i16)> =
        sqlx::query_as(sql).bind(i32::from(group.0)).fetch_optional(database.pool()).await?;
    Ok(found.and_then(|(stored, generation)| Generation(generation).revision(stored)).unwrap_or(0))
}

/// Writes all marks of the group that changed after [`marks_written`], in one transaction. Changes nothing if another
/// leader has written newer marks meanwhile.
///
/// # Errors
/// `ForeignDatabase`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn write_marks(
    database: &Database,
    cluster: Option<ClusterId>,
    group: GroupId,
    marks: &[(CellKey, Marked)],
) -> Result<(), DatabaseError> {
    let Some(newest) = marks.iter().map(|(_, marked)| marked.revision).max() else { return Ok(()) };
    let mut t = database.pool().begin().await?;
    let generation = claim(&mut t, cluster).await?.generation();
    let advance = "INSERT INTO reports.marks_written AS known VALUES ($1, $2)
        ON CONFLICT (group_id) DO UPDATE SET revision = $2 WHERE known.revision < $2";
    let advance = sqlx::query(advance).bind(i32::from(group.0)).bind(generation.store(newest)?);
    if advance.execute(&mut *t).await?.rows_affected() > 0 {
        for chunk in marks.chunks(MARKS_PER_STATEMENT) {
            add_changes(&mut t, generation, chunk).await?;
        }
    }
    Ok(t.commit().await?)
}

async fn add_changes(
    t: &mut PgConnection,
    generation: Generation,
    marks: &[(CellKey, Marked)],
) -> Result<(), DatabaseError> {
    let mut minutes = Vec::new();
    let mut texts: [Vec<String>; 4] = Default::default();
    let mut numbers: [Vec<i64>; 5] = Default::default();
    for (CellKey { minute, id }, marked) in marks {
        // Reports have no row for an id beyond a `bigint`, and its mark must not hold up the others.
        let (Ok(ad_id), Ok(campaign_id)) = (to_bigint(id.ad_id, "id"), to_bigint(id.campaign_id, "id")) else {
            continue;
        };
        minutes.push(to_timestamp(minute.start_ms())?);
        for (column, dimension) in texts.iter_mut().zip(Dimension::ALL) {
            column.push(id.dimensions.text(dimension).into_owned());
        }
        let row = [ad_id, campaign_id, marked.clicks, marked.micros, generation.store(marked.revision)?];
        numbers.iter_mut().zip(row).for_each(|(column, number)| column.push(number));
    }
    let [ad_ids, campaign_ids, clicks, micros, revisions] = numbers;
    let keys = sqlx::query(ADD_CHANGES).bind(minutes).bind(ad_ids).bind(campaign_ids);
    let keys = texts.into_iter().fold(keys, |query, column| query.bind(column));
    keys.bind(clicks).bind(micros).bind(revisions).execute(t).await?;
    Ok(())
}

/// The time by the clock that dates the marks. Marks that are written after the start of a recount stay in force.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn marks_time(database: &Database) -> Result<UnixMillis, DatabaseError> {
    from_timestamp(sqlx::query_scalar("SELECT now()").fetch_one(database.pool()).await?)
}
