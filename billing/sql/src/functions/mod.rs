//! Definitions that the batch shares with the stream, as functions of SQL.

mod chosen;
mod dimensions;
mod price;
mod robot;
mod verdict;

use datafusion::logical_expr::ScalarUDF;

pub(crate) use chosen::{CHOSEN, chosen_function};
pub(crate) use dimensions::DIMENSIONS;
pub(crate) use price::SIGNED_MICROS;
pub(crate) use robot::DECLARES_A_ROBOT;
pub(crate) use verdict::verdict_function;

/// The SQL functions that do not depend on the query. A plan names them, so an executor needs them too.
pub(crate) fn counting_functions() -> [ScalarUDF; 3] {
    [dimensions::dimensions_function(), price::price_function(), robot::robot_function()]
}
