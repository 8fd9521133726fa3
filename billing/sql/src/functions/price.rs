//! `signed_micros(impression_token)`: the signed price of a click, or 0, as a function for the batch.

use std::sync::Arc;

use arrow::array::Int64Array;
use arrow::datatypes::DataType;
use clicktally_proto::signed_price::SignedPrice;
use datafusion::common::cast::as_binary_array;
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};

pub(crate) const SIGNED_MICROS: &str = "signed_micros";

pub(super) fn price_function() -> ScalarUDF {
    let of_rows = |arguments: &[ColumnarValue]| {
        let arrays = ColumnarValue::values_to_arrays(arguments)?;
        let of_token = |token: Option<&[u8]>| token.and_then(SignedPrice::of_token).map_or(0, SignedPrice::micros);
        let prices = Int64Array::from_iter_values(as_binary_array(&arrays[0])?.iter().map(of_token));
        Ok(ColumnarValue::Array(Arc::new(prices)))
    };
    create_udf(SIGNED_MICROS, vec![DataType::Binary], DataType::Int64, Volatility::Immutable, Arc::new(of_rows))
}
