//! `billing.proven_line`, `billing.proven_block` and `billing.proven_run`: the leaves of the Merkle tree of proofs, and
//! its signed roots. The caller defines a leaf's content and hash.

use std::ops::Range;

use chrono::NaiveDate;
use clicktally_proto::money::{Currency, Micros};
use sqlx::postgres::PgRow;
use sqlx::{PgConnection, Postgres, Row, Transaction};

use crate::column::{from_bigint, to_bigint, to_currency};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, lock_in_transaction};

/// Number of leaves that one statement inserts.
const LEAVES_AT_ONCE: usize = 10_000;

/// A line of a final document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FinalLine {
    pub invoice_id: String,
    pub line: i32,
    pub day: Day,
    pub revision: i32,
    pub campaign_id: i64,
    /// The campaign's id as users write it.
    pub campaign: String,
    pub terms_revision: i64,
    pub currency: Currency,
    pub price_micros: Micros,
    /// The clicks that this line adds to the bill; negative where it credits them.
    pub clicks: i64,
    /// Clicks of the same day, terms and price on earlier final documents.
    pub billed_before: u64,
}

/// A leaf of the Merkle tree of proofs. It holds the record of one line of a final document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leaf {
    pub invoice_id: String,
    pub line: i32,
    pub record: String,
}

/// A line of a final document that is on a numbered invoice, with its leaf if it has one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuedLine {
    pub line: FinalLine,
    /// Number of the earlier invoice that already billed this day, and that this line corrects.
    pub corrects: Option<String>,
    pub leaf: Option<(u64, String)>,
}

/// A line of a final document, with its leaf if it has one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BilledLine {
    pub line: FinalLine,
    pub leaf: Option<(u64, String)>,
}

/// A query over the columns of [`line_of`]; `document` and `line` are the tables.
///
/// A line costs two look-ups for each earlier run of its day, however many lines that has. Terms name their advertiser
/// and currency, so a run has one document on which the line can be.
macro_rules! select_lines {
    ($more:literal) => {
        concat!(
            "SELECT line.invoice_id, line.line, document.day, document.revision, line.campaign_id,
                coalesce((SELECT text FROM catalog.id_text WHERE id = line.campaign_id), line.campaign_id::text) AS campaign,
                line.terms_revision, document.currency::text AS currency, line.price_micros, line.clicks,
                (SELECT coalesce(sum((
                    SELECT clicks FROM billing.invoice_line
                    WHERE (campaign_id, terms_revision, price_micros) = (line.campaign_id, line.terms_revision, line.price_micros)
                        AND invoice_id = earlier.invoice_id)), 0)::bigint
                 FROM billing.invoice earlier
                 WHERE (day, advertiser_id, currency) = (document.day, document.advertiser_id, document.currency)
                    AND revision = ANY (ARRAY(SELECT generate_series(1, document.revision - 1))) AND document.revision > 1
                ) AS billed_before",
            $more
        )
    };
}

/// Final runs whose documents are not in the Merkle tree yet, the oldest first.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn unproven_runs(database: &Database) -> Result<Vec<(Day, i32)>, DatabaseError> {
    let rows: Vec<(NaiveDate, i32)> = sqlx::query_as(
        "SELECT day, revision FROM billing.batch_run run WHERE state = 'final'
            AND NOT EXISTS (SELECT 1 FROM billing.proven_run WHERE day = run.day AND revision = run.revision)
         ORDER BY day, revision",
    )
    .fetch_all(database.pool())
    .await?;
    Ok(rows.into_iter().map(|(day, revision)| (day.into(), revision)).collect())
}

/// The lines of a run's final documents.
///
/// # Errors
/// `Sql`; `Currency`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn final_lines(database: &Database, day: Day, revision: i32) -> Result<Vec<FinalLine>, DatabaseError> {
    let rows = sqlx::query(select_lines!(
        " FROM (SELECT * FROM billing.invoice WHERE day = $1 AND revision = $2 AND state = 'final' ORDER BY invoice_id) document,
            LATERAL (SELECT * FROM billing.invoice_line WHERE invoice_id = document.invoice_id OFFSET 0) line
         ORDER BY document.invoice_id, line.line"
    ))
    .bind(day.date())
    .bind(revision)
    .fetch_all(database.pool())
    .await?;
    rows.iter().map(line_of).collect()
}

/// The lines of a campaign at one price on those documents that an invoice is over, or that belong to a credit note.
/// They are in order of day, revision and line.
///
/// # Errors
/// `Sql`; `Currency`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn issued_lines(
    database: &Database,
    number: &str,
    campaign: &str,
    price_micros: Micros,
) -> Result<Vec<IssuedLine>, DatabaseError> {
    // A debtor's documents are linked to the first number of its issue, and its other numbers follow that one.
    let rows = sqlx::query(select_lines!(
        ", leaf.leaf, leaf.record,
            (SELECT nullif(first.number, issued.number)
             FROM billing.invoice sibling JOIN billing.issued_document first USING (invoice_id)
             WHERE sibling.day = document.day AND sibling.advertiser_id = document.advertiser_id
                AND sibling.currency = document.currency
                AND (first.number = issued.number OR EXISTS (
                    SELECT 1 FROM billing.billed_document billed
                    WHERE billed.invoice_id = first.invoice_id AND billed.number = first.number))
             ORDER BY sibling.revision, first.number <> issued.number LIMIT 1) AS corrects
         FROM billing.issued_document issued
         JOIN billing.invoice document USING (invoice_id)
         JOIN billing.invoice_line line USING (invoice_id)
         LEFT JOIN billing.proven_line leaf ON leaf.invoice_id = line.invoice_id AND leaf.line = line.line
         WHERE issued.number = (
                SELECT holder.number FROM billing.issued_invoice asked
                JOIN billing.issued_invoice holder ON holder.series = asked.series AND holder.sequence <= asked.sequence
                WHERE asked.number = $1
                    AND EXISTS (SELECT 1 FROM billing.issued_document WHERE number = holder.number)
                ORDER BY holder.sequence DESC LIMIT 1)
            AND catalog.written(line.campaign_id) = $2 AND line.price_micros = $3
         ORDER BY document.day, document.revision, line.line"
    ))
    .bind(number)
    .bind(campaign)
    .bind(price_micros)
    .fetch_all(database.pool())
    .await?;
    let issued = |row| Ok(IssuedLine { line: line_of(row)?, corrects: row.try_get("corrects")?, leaf: leaf_of(row)? });
    rows.iter().map(issued).collect()
}

/// What is billed for some days by now: the newest final line of each campaign, terms and price, in the order of
/// day, campaign, terms and price.
///
/// # Errors
/// `Sql`; `Currency`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn newest_lines(database: &Database, first: Day, last: Day) -> Result<Vec<BilledLine>, DatabaseError> {
    let rows = sqlx::query(select_lines!(
        ", leaf.leaf, leaf.record
         FROM (SELECT DISTINCT ON (day, campaign_id, terms_revision, price_micros) invoice_id, line
               FROM billing.invoice JOIN billing.invoice_line USING (invoice_id)
               WHERE state = 'final' AND day BETWEEN $1 AND $2
               ORDER BY day, campaign_id, terms_revision, price_micros, revision DESC) newest
         JOIN billing.invoice document ON document.invoice_id = newest.invoice_id
         JOIN billing.invoice_line line ON line.invoice_id = newest.invoice_id AND line.line = newest.line
         LEFT JOIN billing.proven_line leaf ON leaf.invoice_id = line.invoice_id AND leaf.line = line.line
         ORDER BY document.day, line.campaign_id, line.terms_revision, line.price_micros"
    ))
    .bind(first.date())
    .bind(last.date())
    .fetch_all(database.pool())
    .await?;
    rows.iter().map(|row| Ok(BilledLine { line: line_of(row)?, leaf: leaf_of(row)? })).collect()
}

fn leaf_of(row: &PgRow) -> Result<Option<(u64, String)>, DatabaseError> {
    let leaf: Option<i64> = row.try_get("leaf")?;
    leaf.map(|leaf| Ok((from_bigint(leaf, "leaf")?, row.try_get("record")?))).transpose()
}

fn line_of(row: &PgRow) -> Result<FinalLine, DatabaseError> {
    Ok(FinalLine {
        invoice_id: row.try_get("invoice_id")?,
        line: row.try_get("line")?,
        day: row.try_get::<NaiveDate, _>("day")?.into(),
        revision: row.try_get("revision")?,
        campaign_id: row.try_get("campaign_id")?,
        campaign: row.try_get("campaign")?,
        terms_revision: row.try_get("terms_revision")?,
        currency: to_currency(row.try_get("currency")?)?,
        price_micros: row.try_get("price_micros")?,
        clicks: row.try_get("clicks")?,
        billed_before: from_bigint(row.try_get("billed_before")?, "clicks")?,
    })
}

/// A transaction on the Merkle tree of proofs. Added leaves become visible with [`ProofTree::commit`].
#[derive(Debug)]
pub struct ProofTree<'a> {
    t: Transaction<'a, Postgres>,
}

impl ProofTree<'_> {
    /// Opens a read-only snapshot of the tree.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn read(database: &Database) -> Result<ProofTree<'static>, DatabaseError> {
        let mut t = database.pool().begin().await?;
        sqlx::query("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY").execute(&mut *t).await?;
        Ok(ProofTree { t })
    }

    /// Begins a transaction and takes the billing lock, so that leaves are added serially.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn begin(database: &Database) -> Result<ProofTree<'static>, DatabaseError> {
        let mut t = database.pool().begin().await?;
        lock_in_transaction(&mut t, AdvisoryLock::Billing).await?;
        Ok(ProofTree { t })
    }

    /// Whether this revision of the day's batch run is already recorded as proven.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn has_run(&mut self, day: Day, revision: i32) -> Result<bool, DatabaseError> {
        let found = "SELECT EXISTS (SELECT 1 FROM billing.proven_run WHERE day = $1 AND revision = $2)";
        Ok(sqlx::query_scalar(found).bind(day.date()).bind(revision).fetch_one(&mut *self.t).await?)
    }

    /// The newest signed root, which is over all leaves. `None`: nothing is proven yet.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn checkpoint(&mut self) -> Result<Option<String>, DatabaseError> {
        newest_checkpoint(&mut self.t).await
    }

    /// The roots of all whole blocks, in order.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn blocks(&mut self) -> Result<Vec<[u8; 32]>, DatabaseError> {
        let roots: Vec<Vec<u8>> =
            sqlx::query_scalar("SELECT root FROM billing.proven_block ORDER BY block").fetch_all(&mut *self.t).await?;
        let root = |root: Vec<u8>| root.try_into().map_err(|_| DatabaseError::OutOfRange("the root of a block"));
        roots.into_iter().map(root).collect()
    }

    /// The records of some leaves, in order: fewer at the tree's end.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn records(&mut self, leaves: Range<u64>) -> Result<Vec<String>, DatabaseError> {
        let records = "SELECT record FROM billing.proven_line WHERE leaf >= $1 AND leaf < $2 ORDER BY leaf";
        Ok(sqlx::query_scalar(records)
            .bind(to_bigint(leaves.start, "leaf")?)
            .bind(to_bigint(leaves.end, "leaf")?)
            .fetch_all(&mut *self.t)
            .await?)
    }

    /// Inserts the leaves at consecutive indices, starting at `first`.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn add_leaves(&mut self, first: u64, leaves: &[Leaf]) -> Result<(), DatabaseError> {
        let mut first = to_bigint(first, "leaf")?;
        for leaves in leaves.chunks(LEAVES_AT_ONCE) {
            let texts = |text: fn(&Leaf) -> &String| leaves.iter().map(|leaf| text(leaf).clone()).collect::<Vec<_>>();
            let added = sqlx::query(
                "INSERT INTO billing.proven_line (leaf, invoice_id, line, record)
                 SELECT $1 + number - 1, invoice_id, line, record
                 FROM unnest($2::text[], $3::integer[], $4::text[]) WITH ORDINALITY
                    AS new (invoice_id, line, record, number)",
            )
            .bind(first)
            .bind(texts(|leaf| &leaf.invoice_id))
            .bind(leaves.iter().map(|leaf| leaf.line).collect::<Vec<i32>>())
            .bind(texts(|leaf| &leaf.record))
            .execute(&mut *self.t)
            .await?;
            first += to_bigint(added.rows_affected(), "leaf")?;
        }
        Ok(())
    }

    /// Inserts the Merkle roots of complete blocks of leaves at consecutive block indices, starting at `first`.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn add_blocks(&mut self, first: u64, roots: &[[u8; 32]]) -> Result<(), DatabaseError> {
        sqlx::query(
            "INSERT INTO billing.proven_block (block, root)
             SELECT $1 + number - 1, root FROM unnest($2::bytea[]) WITH ORDINALITY AS new (root, number)",
        )
        .bind(to_bigint(first, "block")?)
        .bind(roots.iter().map(|root| root.to_vec()).collect::<Vec<Vec<u8>>>())
        .execute(&mut *self.t)
        .await?;
        Ok(())
    }

    /// Records the run as proven, and commits. `size` is the number of leaves that `checkpoint` covers.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn commit(mut self, day: Day, revision: i32, size: u64, checkpoint: &str) -> Result<(), DatabaseError> {
        sqlx::query("INSERT INTO billing.proven_run (day, revision, size, checkpoint) VALUES ($1, $2, $3, $4)")
            .bind(day.date())
            .bind(revision)
            .bind(to_bigint(size, "leaf")?)
            .bind(checkpoint)
            .execute(&mut *self.t)
            .await?;
        self.t.commit().await?;
        Ok(())
    }
}

pub(super) async fn newest_checkpoint(t: &mut PgConnection) -> Result<Option<String>, DatabaseError> {
    let newest = "SELECT checkpoint FROM billing.proven_run ORDER BY size DESC, signed_at DESC LIMIT 1";
    Ok(sqlx::query_scalar(newest).fetch_optional(t).await?)
}
