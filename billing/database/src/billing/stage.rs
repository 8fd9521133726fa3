//! A temporary table that collects the cells of every shard, so that memory holds one shard at a time and the
//! transaction that replaces results stays short.

use clicktally_proto::counts::dimensions::{Dimension, Dimensions};
use clicktally_proto::event_time::Minute;
use clicktally_proto::signed_price::SignedPrice;
use sqlx::PgConnection;

use crate::binary_copy::{CopyTarget, copy_rows};
use crate::connection::Database;
use crate::error::DatabaseError;

const STAGE: CopyTarget = CopyTarget { table: "pg_temp.batch_stage", columns: 16 };

/// One (campaign, ad, minute, dimensions, terms revision, signed price) of one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StagedCell {
    pub campaign_id: i64,
    pub ad_id: i64,
    pub minute: Minute,
    pub dimensions: Dimensions,
    /// 0: the catalogue has no terms.
    pub terms_revision: i64,
    /// As it was signed, also above the campaign's price.
    pub signed_price: Option<SignedPrice>,
    pub clicks: i64,
    pub invalid_clicks: i64,
    /// Those of them that an analysis found.
    pub sophisticated_clicks: i64,
    /// Distinct clicks that have a verdict.
    pub judged_clicks: i64,
    /// Distinct clicks that have the click id of an earlier one. Only their sum is stored.
    pub collisions: i64,
    pub duplicates: i64,
    pub conflicts: i64,
    pub strayed_copies: i64,
}

/// The session of one batch run. The stage ends with it.
#[derive(Debug)]
pub struct Stage {
    connection: PgConnection,
    cells: u64,
    pub(super) has_signed_prices: bool,
}

impl Stage {
    /// # Errors
    /// `Sql`.
    pub async fn create(database: &Database) -> Result<Stage, DatabaseError> {
        let mut connection = database.detached().await?;
        sqlx::raw_sql(
            "CREATE TEMPORARY TABLE batch_stage (
                campaign_id bigint NOT NULL, ad_id bigint NOT NULL, minute timestamptz NOT NULL,
                terms_revision bigint NOT NULL, clicks bigint NOT NULL, invalid_clicks bigint NOT NULL,
                sophisticated_clicks bigint NOT NULL, duplicates bigint NOT NULL, conflicts bigint NOT NULL,
                strayed_copies bigint NOT NULL, judged_clicks bigint NOT NULL, signed_micros bigint NOT NULL,
                device_type text COLLATE \"C\" NOT NULL, country text COLLATE \"C\" NOT NULL,
                region text COLLATE \"C\" NOT NULL, ad_format text COLLATE \"C\" NOT NULL)",
        )
        .execute(&mut connection)
        .await?;
        Ok(Stage { connection, cells: 0, has_signed_prices: false })
    }

    /// Adds cells of one shard.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`; `Miscounted`.
    pub async fn add(&mut self, cells: &[StagedCell]) -> Result<(), DatabaseError> {
        if cells.is_empty() {
            return Ok(());
        }
        copy_rows(&mut self.connection, STAGE, cells, |fields, cell| {
            assert!(cell.clicks >= 0 && cell.invalid_clicks >= 0, "a shard counts clicks, it never takes one back");
            assert!(cell.sophisticated_clicks <= cell.invalid_clicks, "an analysis finds clicks invalid");
            assert!(cell.conflicts <= cell.duplicates, "only a duplicate can conflict with the first copy");
            fields.int8(cell.campaign_id);
            fields.int8(cell.ad_id);
            fields.timestamptz(cell.minute.start_ms())?;
            fields.int8(cell.terms_revision);
            fields.int8(cell.clicks);
            fields.int8(cell.invalid_clicks);
            fields.int8(cell.sophisticated_clicks);
            fields.int8(cell.duplicates);
            fields.int8(cell.conflicts);
            fields.int8(cell.strayed_copies);
            fields.int8(cell.judged_clicks);
            fields.int8(cell.signed_price.map_or(0, SignedPrice::micros));
            Dimension::ALL.into_iter().for_each(|dimension| fields.text(&cell.dimensions.text(dimension)));
            Ok(())
        })
        .await?;
        self.cells += cells.len() as u64;
        self.has_signed_prices |= cells.iter().any(|cell| cell.signed_price.is_some());
        Ok(())
    }

    /// Cells added so far, over all shards.
    pub fn cells(&self) -> u64 {
        self.cells
    }

    pub(super) fn connection(&mut self) -> &mut PgConnection {
        &mut self.connection
    }
}
