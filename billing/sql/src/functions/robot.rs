//! `declares_a_robot(user_agent)`: the kept list of robots, as a function for the batch.

use std::sync::Arc;

use arrow::array::{Array, BooleanArray};
use arrow::datatypes::DataType;
use clicktally_proto::click::robots::declares_a_robot;
use datafusion::common::cast::as_string_array;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};

use super::dimensions::text_at;

pub(crate) const DECLARES_A_ROBOT: &str = "declares_a_robot";

pub(super) fn robot_function() -> ScalarUDF {
    let of_rows = |arguments: &[ColumnarValue]| {
        let arrays = ColumnarValue::values_to_arrays(arguments)?;
        let [agents] = &arrays[..] else {
            return Err(DataFusionError::Internal(format!("{DECLARES_A_ROBOT} takes one column")));
        };
        let agents = as_string_array(agents)?;
        let of_row = |row: usize| Some(declares_a_robot(text_at(agents, row).as_bytes()));
        Ok(ColumnarValue::Array(Arc::new((0..agents.len()).map(of_row).collect::<BooleanArray>())))
    };
    create_udf(DECLARES_A_ROBOT, vec![DataType::Utf8], DataType::Boolean, Volatility::Immutable, Arc::new(of_rows))
}
