//! Cells and clicks, from the columns of a query result.

use arrow::array::{Array, ArrowPrimitiveType, AsArray, PrimitiveArray, StringArray};
use arrow::datatypes::{Int64Type, UInt16Type, UInt32Type, UInt64Type};
use arrow::record_batch::RecordBatch;
use clicktally_archive_file::scan::ScannedCell;
use clicktally_billing::engines::KeyedClick;
use clicktally_billing::error::{BillingError, unsigned};
use clicktally_proof::ClickRecord;
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::event_time::Minute;
use clicktally_proto::signed_price::SignedPrice;
use sha2::{Digest, Sha256};

/// Cells of a query result whose columns are named as the fields of [`ScannedCell`], with `signed_micros` as the price.
pub(crate) fn cells_of(batch: &RecordBatch) -> Result<Vec<ScannedCell>, BillingError> {
    let (minutes, dimensions) = (numbers::<UInt32Type>(batch, "minute")?, numbers::<UInt32Type>(batch, "dimensions")?);
    let bigints = |name| numbers::<Int64Type>(batch, name);
    let (campaigns, ads, revisions) = (bigints("campaign_id")?, bigints("ad_id")?, bigints("terms_revision")?);
    let (clicks, invalid, duplicates) = (bigints("clicks")?, bigints("invalid_clicks")?, bigints("duplicates")?);
    let (sophisticated, judged) = (bigints("sophisticated_clicks")?, bigints("judged_clicks")?);
    let (conflicts, strayed) = (bigints("conflicts")?, bigints("strayed_copies")?);
    let (signed_micros, collisions) = (bigints("signed_micros")?, bigints("collisions")?);
    let (late, given_back) = (bigints("late_clicks")?, bigints("given_back_clicks")?);
    let count = |clicks: i64| unsigned(clicks, "the clicks of a cell");
    (0..batch.num_rows())
        .map(|row| {
            Ok(ScannedCell {
                campaign_id: unsigned(campaigns.value(row), "campaign id")?,
                ad_id: unsigned(ads.value(row), "ad id")?,
                minute: Minute(minutes.value(row)),
                dimensions: Dimensions::from_number(dimensions.value(row)).ok_or_else(|| mistyped("dimensions"))?,
                terms_revision: revisions.value(row),
                signed_price: SignedPrice::of_micros(signed_micros.value(row)),
                clicks: count(clicks.value(row))?,
                invalid_clicks: count(invalid.value(row))?,
                sophisticated_clicks: count(sophisticated.value(row))?,
                judged_clicks: count(judged.value(row))?,
                collisions: count(collisions.value(row))?,
                duplicates: count(duplicates.value(row))?,
                conflicts: count(conflicts.value(row))?,
                strayed_copies: count(strayed.value(row))?,
                late_clicks: count(late.value(row))?,
                given_back_clicks: count(given_back.value(row))?,
                ..ScannedCell::default()
            })
        })
        .collect()
}

pub(crate) fn clicks_of(rows: &RecordBatch) -> Result<Vec<KeyedClick>, BillingError> {
    let (campaigns, terms) =
        (numbers::<Int64Type>(rows, "campaign_id")?, numbers::<Int64Type>(rows, "terms_revision")?);
    let (arrivals, partitions) = (numbers::<UInt64Type>(rows, "arrival_ms")?, numbers::<UInt16Type>(rows, "shard")?);
    let (offsets, places) = (numbers::<UInt64Type>(rows, "log_offset")?, numbers::<UInt32Type>(rows, "position")?);
    let (ids, times) = (numbers::<UInt64Type>(rows, "click_id")?, numbers::<UInt64Type>(rows, "event_time_ms")?);
    let ads = numbers::<UInt64Type>(rows, "ad_id")?;
    let prices = numbers::<Int64Type>(rows, "billed_micros")?;
    let (events, texts) = (texts(rows, "colliding_event")?, texts(rows, "ad_text")?);
    let click = |row: usize| ClickRecord {
        arrival_ms: arrivals.value(row),
        partition: partitions.value(row),
        offset: offsets.value(row),
        place: places.value(row),
        click_id: ids.value(row),
        campaign: String::new(),
        ad: if texts.value(row).is_empty() { ads.value(row).to_string() } else { texts.value(row).to_owned() },
        event_time_ms: times.value(row),
        event_hash: events.is_valid(row).then(|| Sha256::digest(events.value(row)).into()),
    };
    Ok((0..rows.num_rows())
        .map(|row| ((campaigns.value(row), terms.value(row), prices.value(row)), click(row)))
        .collect())
}

fn column<'a>(batch: &'a RecordBatch, name: &'static str) -> Result<&'a dyn Array, BillingError> {
    batch.column_by_name(name).map(AsRef::as_ref).ok_or_else(|| mistyped(name))
}

pub(crate) fn numbers<'a, T: ArrowPrimitiveType>(
    batch: &'a RecordBatch,
    name: &'static str,
) -> Result<&'a PrimitiveArray<T>, BillingError> {
    column(batch, name)?.as_primitive_opt::<T>().ok_or_else(|| mistyped(name))
}

pub(crate) fn texts<'a>(batch: &'a RecordBatch, name: &'static str) -> Result<&'a StringArray, BillingError> {
    column(batch, name)?.as_string_opt::<i32>().ok_or_else(|| mistyped(name))
}

pub(crate) fn mistyped(name: &'static str) -> BillingError {
    BillingError::Worker(format!("the batch query's column {name} is not what it should be"))
}
