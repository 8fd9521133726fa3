//! Definitions that the batch shares with the stream, as functions of SQL.

mod chosen;
mod dimensions;
mod price;
mod robot;

use datafusion::logical_expr::ScalarUDF;

pub(super) use chosen::{CHOSEN, chosen_function};
pub(super) use dimensions::DIMENSIONS;
pub(super) use price::SIGNED_MICROS;
pub(super) use robot::DECLARES_A_ROBOT;

/// Those that are the same in every query. A plan names them, so an executor needs them too.
pub(super) fn counting_functions() -> [ScalarUDF; 3] {
    [dimensions::dimensions_function(), price::price_function(), robot::robot_function()]
}
