//! `chosen(ip_address, user_agent, device_type, country, region, ad_format)`: whether a question is about a click.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, StringArray};
use arrow::datatypes::DataType;
use clicktally_proto::click::click_rule::{ClickRule, ClickTraits};
use clicktally_proto::counts::dimensions::Dimensions;
use datafusion::common::cast::as_string_array;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};

use super::dimensions::text_at;

pub(crate) const CHOSEN: &str = "chosen";

pub(crate) fn chosen_function(rule: ClickRule) -> ScalarUDF {
    let of_rows = move |arguments: &[ColumnarValue]| Ok(ColumnarValue::Array(of_columns(&rule, arguments)?));
    create_udf(CHOSEN, vec![DataType::Utf8; 6], DataType::Boolean, Volatility::Immutable, Arc::new(of_rows))
}

fn of_columns(rule: &ClickRule, arguments: &[ColumnarValue]) -> Result<ArrayRef, DataFusionError> {
    let arrays = ColumnarValue::values_to_arrays(arguments)?;
    let columns: Vec<&StringArray> = arrays.iter().map(|array| as_string_array(array)).collect::<Result<_, _>>()?;
    let [ip_address, user_agent, device_type, country, region, ad_format] = columns[..] else {
        return Err(DataFusionError::Internal(format!("{CHOSEN} takes six columns")));
    };
    let labels = [device_type, country, region, ad_format];
    let of_row = |row: usize| {
        rule.chooses(&ClickTraits {
            ip_address: text_at(ip_address, row),
            user_agent: text_at(user_agent, row),
            dimensions: Dimensions::of(labels.map(|column| text_at(column, row).as_bytes())),
        })
    };
    Ok(Arc::new((0..ip_address.len()).map(|row| Some(of_row(row))).collect::<BooleanArray>()))
}
