//! Puts rows of the outbound topics into their tables, and sets aside those that PostgreSQL refuses.

use clicktally_proto::click_log::{LATE_CLICKS, WINDOW_COUNTS};
use clicktally_proto::counts::window_count::{LateClick, QUARANTINED_BYTES_MAX, WindowCount, WindowState};
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::cluster_id::ClusterId;
use prost::Message;
use sqlx::{Connection, PgConnection};

use crate::audit::Generation;
use crate::audit::generation::Owners;
use crate::binary_copy::{BinaryCopy, CopyTarget, copy_rows};
use crate::error::DatabaseError;
use crate::pieces::Pieces;

const AD_MINUTE: CopyTarget = CopyTarget { table: "reports.ad_minute", columns: MINUTE_COLUMNS };
/// A temporary table with the columns of `reports.ad_minute`.
const NEW_MINUTE: CopyTarget = CopyTarget { table: "new_minute", columns: MINUTE_COLUMNS };
const MINUTE_COLUMNS: i16 = 18;
/// A temporary table with the columns of `reports.late_click`.
const NEW_LATE: CopyTarget = CopyTarget { table: "new_late", columns: 10 };

/// A row that PostgreSQL rejected. It is recorded in `reports.refused_row`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedRow {
    pub topic: &'static str,
    /// Which window or click it is about.
    pub subject: String,
    pub reason: String,
}

/// A row of an outbound topic.
pub(crate) trait StreamRow: Sized {
    const TOPIC: &'static str;

    /// Writes all the rows, or none of them.
    async fn write(t: &mut PgConnection, rows: &[Self]) -> Result<(), DatabaseError>;

    fn subject(&self) -> String;

    fn record(&self) -> Vec<u8>;
}

/// Writes the rows into the present transaction. Refused rows are recorded, and returned.
pub(super) async fn write_rows<R: StreamRow>(
    t: &mut PgConnection,
    rows: &[R],
) -> Result<Vec<RefusedRow>, DatabaseError> {
    let mut pieces = Pieces::new(rows);
    while let Some(piece) = pieces.next() {
        let mut savepoint = t.begin().await?;
        match R::write(&mut savepoint, piece).await {
            Ok(()) => savepoint.commit().await?,
            Err(error) => {
                pieces.refuse(piece, error)?;
                savepoint.rollback().await?;
            }
        }
    }
    let mut refused = Vec::new();
    for (row, error) in pieces.into_refused() {
        let (subject, reason) = (row.subject(), error.to_string());
        let mut record = row.record();
        record.truncate(QUARANTINED_BYTES_MAX);
        sqlx::query("INSERT INTO reports.refused_row (topic, subject, record, reason) VALUES ($1, $2, $3, $4)")
            .bind(R::TOPIC)
            .bind(&subject)
            .bind(record)
            .bind(&reason)
            .execute(&mut *t)
            .await?;
        refused.push(RefusedRow { topic: R::TOPIC, subject, reason });
    }
    Ok(refused)
}

/// A window with the generation of the cluster that counted it.
pub struct StoredWindow<'a> {
    pub generation: Generation,
    pub window: &'a WindowCount,
    /// The row is expected to be absent from the table, unless the topic has delivered it twice.
    is_new: bool,
}

/// Chooses the windows that reach the table when several clusters have published to the topic.
pub struct StoredWindows<'a> {
    pub rows: Vec<StoredWindow<'a>>,
    /// Rows of a cluster that has never owned the database.
    pub strays: usize,
}

impl<'a> StoredWindows<'a> {
    /// Tags each window with its cluster's generation, and drops the strays. `first` is the state in which a row is
    /// first written.
    pub fn of(owners: &Owners, windows: &[&'a WindowCount], first: WindowState) -> StoredWindows<'a> {
        let with_generation = |&window: &&'a WindowCount| {
            let generation = owners.generation_of(ClusterId::from_bytes(&window.cluster))?;
            Some(StoredWindow { generation, window, is_new: window.state == i32::from(first) })
        };
        let rows: Vec<StoredWindow<'a>> = windows.iter().filter_map(with_generation).collect();
        let strays = windows.len() - rows.len();
        StoredWindows { rows, strays }
    }

    /// Keeps only the newest row of each cell. A cell has several rows if several clusters have published to the topic.
    pub fn newest(mut self) -> StoredWindows<'a> {
        let key = |row: &StoredWindow<'_>| {
            (row.window.minute, row.window.ad_id, row.window.campaign_id, row.window.dimensions())
        };
        assert!(self.rows.is_sorted_by_key(key), "rows of one cell follow each other");
        self.rows.dedup_by(|next, kept| {
            let is_same = key(next) == key(kept);
            if is_same && (next.generation, next.window.revision) > (kept.generation, kept.window.revision) {
                std::mem::swap(next, kept);
            }
            is_same
        });
        self
    }
}

// Unsigned numbers are stored as their bit pattern: ids of the log may use all 64 bits, and the tables' constraints
// refuse a count that turned negative.

impl StreamRow for StoredWindow<'_> {
    const TOPIC: &'static str = WINDOW_COUNTS;

    async fn write(t: &mut PgConnection, rows: &[Self]) -> Result<(), DatabaseError> {
        let (new, mut others): (Vec<&Self>, Vec<&Self>) = rows.iter().partition(|row| row.is_new);
        if !add_if_new(t, &new).await? {
            others = rows.iter().collect();
        }
        if others.is_empty() {
            return Ok(());
        }
        sqlx::raw_sql("CREATE TEMP TABLE new_minute (LIKE reports.ad_minute)").execute(&mut *t).await?;
        copy_windows(t, NEW_MINUTE, &others).await?;
        sqlx::raw_sql(if is_broken("sink") { ADD_UP } else { UPSERT }).execute(&mut *t).await?;
        sqlx::raw_sql("DROP TABLE new_minute").execute(&mut *t).await?;
        Ok(())
    }

    fn subject(&self) -> String {
        let WindowCount { ad_id, campaign_id, minute, device_type, country, region, ad_format, .. } = self.window;
        let labels = [device_type, country, region, ad_format].into_iter().filter(|label| !label.is_empty());
        let labels: String = labels.flat_map(|label| [", ", label]).collect();
        format!("ad {ad_id}, campaign {campaign_id}, minute {minute}{labels}")
    }

    fn record(&self) -> Vec<u8> {
        self.window.encode_to_vec()
    }
}

/// Inserts rows with COPY, which costs half as much as an upsert. Returns `false`, with nothing written, if PostgreSQL
/// rejects the COPY.
async fn add_if_new(t: &mut PgConnection, rows: &[&StoredWindow<'_>]) -> Result<bool, DatabaseError> {
    if rows.is_empty() {
        return Ok(true);
    }
    let mut savepoint = t.begin().await?;
    match copy_windows(&mut savepoint, AD_MINUTE, rows).await {
        Ok(()) => savepoint.commit().await?,
        // Fall back to the upsert. It succeeds if the cause was an existing row, or a row-level security policy that
        // forbids COPY. Otherwise it reports the same error.
        Err(DatabaseError::Sql(sqlx::Error::Database(_))) => {
            savepoint.rollback().await?;
            return Ok(false);
        }
        Err(error) => {
            savepoint.rollback().await?;
            return Err(error);
        }
    }
    Ok(true)
}

async fn copy_windows(t: &mut PgConnection, to: CopyTarget, rows: &[&StoredWindow<'_>]) -> Result<(), DatabaseError> {
    copy_rows(t, to, rows, |fields, row| encode_minute(fields, row.window, row.generation.store(row.window.revision)?))
        .await
}

/// The columns of `reports.ad_minute`.
fn encode_minute(fields: &mut BinaryCopy, window: &WindowCount, stored_revision: i64) -> Result<(), DatabaseError> {
    fields.timestamptz(Minute(window.minute).start_ms())?;
    fields.int8(window.ad_id.cast_signed());
    fields.int8(window.campaign_id.cast_signed());
    fields.int8(window.clicks.cast_signed());
    fields.int8(window.invalid_clicks.cast_signed());
    fields.int8(window.spend_micros);
    fields.int8(stored_revision);
    fields.text(WindowState::try_from(window.state).unwrap_or(WindowState::Unspecified).as_str());
    fields.int8(window.unique_users.cast_signed());
    fields.bytea(&window.user_sketch);
    fields.int8(window.cost_sum_micros);
    fields.int8(window.cost_count.cast_signed());
    fields.text(&window.ad_text);
    fields.text(&window.campaign_text);
    fields.text(&window.device_type);
    fields.text(&window.country);
    fields.text(&window.region);
    fields.text(&window.ad_format);
    Ok(())
}

impl StreamRow for &LateClick {
    const TOPIC: &'static str = LATE_CLICKS;

    async fn write(t: &mut PgConnection, rows: &[Self]) -> Result<(), DatabaseError> {
        sqlx::raw_sql("CREATE TEMP TABLE new_late (LIKE reports.late_click)").execute(&mut *t).await?;
        copy_rows(t, NEW_LATE, rows, |fields, click| {
            fields.int8(click.click_id.cast_signed());
            fields.int8(click.campaign_id.cast_signed());
            fields.int8(click.ad_id.cast_signed());
            fields.timestamptz(click.event_time_ms)?;
            fields.int4(click.shard.cast_signed());
            fields.int8(click.offset);
            fields.timestamptz(click.watermark_ms)?;
            fields.bool(click.valid);
            fields.text(&click.ad_text);
            fields.text(&click.campaign_text);
            Ok(())
        })
        .await?;
        let insert =
            "INSERT INTO reports.late_click SELECT * FROM new_late ON CONFLICT DO NOTHING; DROP TABLE new_late";
        sqlx::raw_sql(insert).execute(&mut *t).await?;
        Ok(())
    }

    fn subject(&self) -> String {
        format!("click {}, shard {}, offset {}", self.click_id, self.shard, self.offset)
    }

    fn record(&self) -> Vec<u8> {
        self.encode_to_vec()
    }
}

/// Upserts the rows of `new_minute`, replacing only rows with a lower revision.
const UPSERT: &str = "INSERT INTO reports.ad_minute SELECT * FROM new_minute \
    ON CONFLICT (minute, ad_id, campaign_id, device_type, country, region, ad_format) DO UPDATE SET clicks = excluded.clicks, \
    invalid_clicks = excluded.invalid_clicks, spend_micros = excluded.spend_micros, revision = excluded.revision, \
    state = excluded.state, unique_users = excluded.unique_users, user_sketch = excluded.user_sketch, \
    cost_sum_micros = excluded.cost_sum_micros, cost_count = excluded.cost_count, ad_text = excluded.ad_text, campaign_text = excluded.campaign_text \
    WHERE excluded.revision > reports.ad_minute.revision";

/// The bug that the mutant `sink` injects: it adds up rows, although they may be delivered more than once.
const ADD_UP: &str = "INSERT INTO reports.ad_minute SELECT * FROM new_minute \
    ON CONFLICT (minute, ad_id, campaign_id, device_type, country, region, ad_format) DO UPDATE SET clicks = reports.ad_minute.clicks + excluded.clicks, \
    revision = excluded.revision, state = excluded.state";
