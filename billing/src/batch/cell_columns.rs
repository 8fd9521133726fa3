//! Cells as the columns of a query result.

use arrow::array::{Array, ArrowPrimitiveType, AsArray, PrimitiveArray, StringArray};
use arrow::datatypes::{Int64Type, UInt32Type};
use arrow::record_batch::RecordBatch;
use clicktally_database::billing::StagedCell;
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::event_time::Minute;
use clicktally_proto::signed_price::SignedPrice;

use crate::error::BillingError;

/// Cells of a query result whose columns are named as the fields of [`StagedCell`], with `signed_micros` as the price.
pub(crate) fn cells_of(batch: &RecordBatch) -> Result<Vec<StagedCell>, BillingError> {
    let (minutes, dimensions) = (numbers::<UInt32Type>(batch, "minute")?, numbers::<UInt32Type>(batch, "dimensions")?);
    let bigints = |name| numbers::<Int64Type>(batch, name);
    let (campaigns, ads, revisions) = (bigints("campaign_id")?, bigints("ad_id")?, bigints("terms_revision")?);
    let (clicks, invalid, duplicates) = (bigints("clicks")?, bigints("invalid_clicks")?, bigints("duplicates")?);
    let (sophisticated, judged) = (bigints("sophisticated_clicks")?, bigints("judged_clicks")?);
    let (conflicts, strayed) = (bigints("conflicts")?, bigints("strayed_copies")?);
    let (signed_micros, collisions) = (bigints("signed_micros")?, bigints("collisions")?);
    (0..batch.num_rows())
        .map(|row| {
            Ok(StagedCell {
                campaign_id: campaigns.value(row),
                ad_id: ads.value(row),
                minute: Minute(minutes.value(row)),
                dimensions: Dimensions::from_number(dimensions.value(row)).ok_or_else(|| mistyped("dimensions"))?,
                terms_revision: revisions.value(row),
                signed_price: SignedPrice::of_micros(signed_micros.value(row)),
                clicks: clicks.value(row),
                invalid_clicks: invalid.value(row),
                sophisticated_clicks: sophisticated.value(row),
                judged_clicks: judged.value(row),
                collisions: collisions.value(row),
                duplicates: duplicates.value(row),
                conflicts: conflicts.value(row),
                strayed_copies: strayed.value(row),
            })
        })
        .collect()
}

pub(crate) fn column<'a>(batch: &'a RecordBatch, name: &'static str) -> Result<&'a dyn Array, BillingError> {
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
