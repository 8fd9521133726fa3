//! Shows archived clicks and verdicts without the personal fields of erased subjects, while their files still hold them.

use std::sync::Arc;

use arrow::array::{Array, BooleanArray, StringArray};
use arrow::compute::nullif;
use arrow::datatypes::DataType;
use clicktally_archive_file::found_in_verdict;
use clicktally_privacy::Subjects;
use clicktally_proto::click::robots::declares_a_robot;
use datafusion::common::cast::{as_binary_array, as_string_array};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ColumnarValue, Expr, Volatility, create_udf, ident, when};
use datafusion::prelude::SessionContext;

/// The columns that are null in the row of an erased subject.
const EMPTIED: [&str; 5] = ["user_id", "ip_address", "attributes", "impression_token", "raw"];
/// Keeps a robot invalid.
const ROBOT: &str = "bot";

/// Replaces the table of clicks with this name.
pub(crate) async fn hide(session: &SessionContext, table: &str, erased: &Arc<Subjects>) -> Result<(), DataFusionError> {
    if erased.is_empty() {
        return Ok(());
    }
    let (rows, agent) = (session.table(table).await?, erased_agent(Arc::clone(erased)));
    let mut columns = Vec::new();
    for name in rows.schema().fields().iter().map(|field| field.name().as_str()) {
        let mut kept = when(agent.clone().is_null(), ident(name));
        columns.push(match name {
            "user_agent" => kept.otherwise(agent.clone())?.alias(name),
            _ if EMPTIED.contains(&name) => kept.end()?.alias(name),
            _ => ident(name),
        });
    }
    session.deregister_table(table)?;
    session.register_table(table, rows.select(columns)?.into_view())?;
    Ok(())
}

/// Replaces the table of verdicts with this name. A text that names an erased subject is null.
pub(crate) async fn hide_in_verdicts(
    session: &SessionContext,
    table: &str,
    erased: &Arc<Subjects>,
) -> Result<(), DataFusionError> {
    if erased.is_empty() {
        return Ok(());
    }
    let mut rows = session.table(table).await?;
    for (name, kind) in [("reason", DataType::Utf8), ("judge", DataType::Utf8), ("raw", DataType::Binary)] {
        let erased = Arc::clone(erased);
        let of_rows = move |arguments: &[ColumnarValue]| -> Result<ColumnarValue, DataFusionError> {
            let column = &ColumnarValue::values_to_arrays(arguments)?[0];
            let is_hidden: BooleanArray = if name == "raw" {
                as_binary_array(column)?.iter().map(|raw| raw.map(|raw| erased.is_in_bytes(raw))).collect()
            } else {
                let names_subject = |text: &str| !found_in_verdict(&erased, name, text).is_empty();
                as_string_array(column)?.iter().map(|text| text.map(names_subject)).collect()
            };
            Ok(ColumnarValue::Array(nullif(column, &is_hidden)?))
        };
        let shown =
            create_udf(&format!("shown_{name}"), vec![kind.clone()], kind, Volatility::Immutable, Arc::new(of_rows));
        rows = rows.with_column(name, shown.call(vec![ident(name)]))?;
    }
    session.deregister_table(table)?;
    session.register_table(table, rows.into_view())?;
    Ok(())
}

/// The user agent that the row of an erased subject shows. Null for other rows.
fn erased_agent(erased: Arc<Subjects>) -> Expr {
    let of_rows = move |arguments: &[ColumnarValue]| -> Result<ColumnarValue, DataFusionError> {
        let columns = ColumnarValue::values_to_arrays(arguments)?;
        let (users, addresses) = (as_string_array(&columns[0])?, as_string_array(&columns[1])?);
        let (agents, raw) = (as_string_array(&columns[2])?, as_binary_array(&columns[3])?);
        let sources = as_string_array(&columns[4])?;
        let of_row = |row: usize| {
            let is_erased = erased.covers(sources.value(row), users.value(row), addresses.value(row))
                || (raw.is_valid(row) && erased.is_in_bytes(raw.value(row)));
            is_erased.then(|| if declares_a_robot(agents.value(row).as_bytes()) { ROBOT } else { "" })
        };
        Ok(ColumnarValue::Array(Arc::new((0..users.len()).map(of_row).collect::<StringArray>())))
    };
    let types = vec![DataType::Utf8, DataType::Utf8, DataType::Utf8, DataType::Binary, DataType::Utf8];
    let function = create_udf("erased_agent", types, DataType::Utf8, Volatility::Immutable, Arc::new(of_rows));
    function.call(["user_id", "ip_address", "user_agent", "raw", "source"].map(ident).to_vec())
}
