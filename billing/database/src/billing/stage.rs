//! The cells of a run in PostgreSQL: `billing.batch_ad_minute`, and a temporary table with their sums by campaign,
//! from which the day is billed.

use std::collections::BTreeMap;

use clicktally_proto::counts::cell_counts::{CellKey, Counts};
use clicktally_proto::counts::dimensions::Dimension;
use clicktally_proto::signed_price::SignedPrice;
use sqlx::PgConnection;

use crate::binary_copy::{CopyTarget, copy_rows};
use crate::column::to_bigint;
use crate::connection::Database;
use crate::error::DatabaseError;

const STAGE: CopyTarget = CopyTarget { table: "pg_temp.batch_stage", columns: 9 };
const AD_MINUTE: CopyTarget = CopyTarget {
    table: "billing.batch_ad_minute (minute, ad_id, campaign_id, device_type, country, region, ad_format,
        clicks, invalid_clicks, sophisticated_clicks, duplicates, strayed_copies)",
    columns: 12,
};

/// One (minute, ad, campaign, dimensions, terms revision, signed price), over all shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StagedCell {
    pub key: CellKey,
    /// 0: the catalogue has no terms.
    pub terms_revision: i64,
    /// As it was signed, also above the campaign's price.
    pub signed_price: Option<SignedPrice>,
    pub counts: Counts,
    /// The users of some valid clicks are erased, and are missing from the sketch.
    pub has_erased_users: bool,
    /// The invalid clicks that an analysis found.
    pub sophisticated_clicks: u64,
    pub duplicates: u64,
    /// Valid duplicates of a first copy in another cell.
    pub strayed_copies: u64,
    /// The stream may have counted so many more valid clicks.
    pub disputed_clicks: u64,
}

impl StagedCell {
    /// Adds the counts of the other cell.
    pub fn merge(&mut self, other: &StagedCell) {
        self.counts.merge(&other.counts);
        self.has_erased_users |= other.has_erased_users;
        self.sophisticated_clicks += other.sophisticated_clicks;
        self.duplicates += other.duplicates;
        self.strayed_copies += other.strayed_copies;
        self.disputed_clicks += other.disputed_clicks;
    }

    /// Adds the four counts that both tables have, and the `last` one in which they differ.
    fn add_to(&self, sums: &mut [u64; 5], last: u64) {
        let own = [self.counts.clicks, self.counts.invalid_clicks, self.sophisticated_clicks, self.duplicates, last];
        sums.iter_mut().zip(own).for_each(|(sum, count)| *sum += count);
    }
}

/// The session of one batch run. The temporary table ends with it.
#[derive(Debug)]
pub struct Stage {
    connection: PgConnection,
}

impl Stage {
    /// # Errors
    /// `Sql`.
    pub async fn create(database: &Database) -> Result<Stage, DatabaseError> {
        let mut connection = database.detached().await?;
        sqlx::raw_sql(
            "CREATE TEMPORARY TABLE batch_stage (
                minute timestamptz NOT NULL, campaign_id bigint NOT NULL, terms_revision bigint NOT NULL,
                signed_micros bigint NOT NULL, clicks bigint NOT NULL, invalid_clicks bigint NOT NULL,
                sophisticated_clicks bigint NOT NULL, duplicates bigint NOT NULL, disputed_clicks bigint NOT NULL)",
        )
        .execute(&mut connection)
        .await?;
        Ok(Stage { connection })
    }

    pub(super) fn connection(&mut self) -> &mut PgConnection {
        &mut self.connection
    }
}

/// Writes all cells of some minutes into both tables. Cells with one key follow each other.
pub(super) async fn write_cells(t: &mut PgConnection, cells: &[StagedCell]) -> Result<(), DatabaseError> {
    let rows: Vec<&[StagedCell]> = cells.chunk_by(|one, next| one.key == next.key).collect();
    copy_rows(t, AD_MINUTE, &rows, |fields, cells| {
        let CellKey { minute, id } = cells[0].key;
        fields.timestamptz(minute.start_ms())?;
        fields.int8(to_bigint(id.ad_id, "ad id")?);
        fields.int8(to_bigint(id.campaign_id, "campaign id")?);
        Dimension::ALL.into_iter().for_each(|dimension| fields.text(&id.dimensions.text(dimension)));
        let mut sums = [0; 5];
        cells.iter().for_each(|cell| cell.add_to(&mut sums, cell.strayed_copies));
        sums.into_iter().try_for_each(|sum| to_bigint(sum, "clicks").map(|sum| fields.int8(sum)))
    })
    .await?;

    let mut by_price = BTreeMap::new();
    for cell in cells {
        assert!(cell.sophisticated_clicks <= cell.counts.invalid_clicks, "an analysis finds clicks invalid");
        let key = (cell.key.minute, cell.key.id.campaign_id, cell.terms_revision, cell.signed_price);
        cell.add_to(by_price.entry(key).or_default(), cell.disputed_clicks);
    }
    copy_rows(t, STAGE, &Vec::from_iter(by_price), |fields, &((minute, campaign_id, revision, price), sums)| {
        fields.timestamptz(minute.start_ms())?;
        fields.int8(to_bigint(campaign_id, "campaign id")?);
        fields.int8(revision);
        fields.int8(price.map_or(0, SignedPrice::micros));
        sums.into_iter().try_for_each(|sum| to_bigint(sum, "clicks").map(|sum| fields.int8(sum)))
    })
    .await
}
