//! The verdict in force on each click, as a function of SQL.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array};
use arrow::datatypes::DataType;
use clicktally_archive::ArchiveError;
use clicktally_billing::engines::VerdictIndex;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::verdict::TrafficClass;
use datafusion::common::cast::{as_uint16_array, as_uint64_array};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};

/// `verdict_on(click_id, campaign_id, shard)`: 0 is valid, 1 invalid by rules, 2 invalid by an analysis, and null no
/// verdict.
pub(crate) fn verdict_function(index: VerdictIndex) -> ScalarUDF {
    let of_rows = move |arguments: &[ColumnarValue]| Ok(ColumnarValue::Array(of_columns(&index, arguments)?));
    let arguments = vec![DataType::UInt64, DataType::UInt64, DataType::UInt16];
    create_udf("verdict_on", arguments, DataType::Int64, Volatility::Immutable, Arc::new(of_rows))
}

fn of_columns(index: &VerdictIndex, arguments: &[ColumnarValue]) -> Result<ArrayRef, DataFusionError> {
    let arrays = ColumnarValue::values_to_arrays(arguments)?;
    let [ids, campaigns, shards] = &arrays[..] else {
        return Err(DataFusionError::Internal("verdict_on takes three columns".to_owned()));
    };
    let (ids, campaigns, shards) = (as_uint64_array(ids)?, as_uint64_array(campaigns)?, as_uint16_array(shards)?);
    let of_row = |row: usize| -> Result<Option<i64>, ArchiveError> {
        let class = index.of(ids.value(row), campaigns.value(row), ShardId(shards.value(row)))?;
        Ok(class.map(|class| match class {
            TrafficClass::Valid => 0,
            TrafficClass::SophisticatedInvalid => 2,
            _ => 1,
        }))
    };
    let classes: Result<Int64Array, _> = (0..ids.len()).map(of_row).collect();
    Ok(Arc::new(classes.map_err(|error| DataFusionError::External(error.into()))?))
}
