//! `dimensions(device_type, country, region, ad_format)`: the combination of a click, as a function for the batch.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, StringArray, UInt32Array};
use arrow::datatypes::DataType;
use clicktally_proto::counts::dimensions::Dimensions;
use datafusion::common::cast::as_string_array;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};

pub(crate) const DIMENSIONS: &str = "dimensions";

pub(super) fn dimensions_function() -> ScalarUDF {
    let of_rows = |arguments: &[ColumnarValue]| Ok(ColumnarValue::Array(of_columns(arguments)?));
    create_udf(DIMENSIONS, vec![DataType::Utf8; 4], DataType::UInt32, Volatility::Immutable, Arc::new(of_rows))
}

fn of_columns(arguments: &[ColumnarValue]) -> Result<ArrayRef, DataFusionError> {
    let arrays = ColumnarValue::values_to_arrays(arguments)?;
    let columns: Vec<&StringArray> = arrays.iter().map(|array| as_string_array(array)).collect::<Result<_, _>>()?;
    let [device_type, country, region, ad_format] = columns[..] else {
        return Err(DataFusionError::Internal(format!("{DIMENSIONS} takes four columns")));
    };
    let of_row = |row: usize| {
        Dimensions::of([device_type, country, region, ad_format].map(|column| text_at(column, row).as_bytes())).number()
    };
    Ok(Arc::new(UInt32Array::from_iter_values((0..device_type.len()).map(of_row))))
}

/// Empty where the column is null.
pub(super) fn text_at(column: &StringArray, row: usize) -> &str {
    if column.is_null(row) { "" } else { column.value(row) }
}
