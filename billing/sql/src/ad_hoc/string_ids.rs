//! Lets `campaign_id = 'spring'` find its rows in the archive, which has ids as numbers.

use arrow::datatypes::DataType;
use clicktally_proto::identity::id_text::id_of;
use datafusion::common::DFSchema;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{Expr, Operator, lit};

const ID_COLUMNS: [&str; 3] = ["campaign_id", "ad_id", "click_campaign_id"];
/// The numbers of strings have no meaningful order.
const EQUALITIES: [Operator; 4] =
    [Operator::Eq, Operator::NotEq, Operator::IsDistinctFrom, Operator::IsNotDistinctFrom];

/// Replaces a string that is compared with a numeric id by the number that it stands for.
#[derive(Debug)]
pub(super) struct StringIds;

impl FunctionRewrite for StringIds {
    fn name(&self) -> &str {
        "string_ids"
    }

    fn rewrite(&self, mut expr: Expr, schema: &DFSchema, _: &ConfigOptions) -> Result<Transformed<Expr>> {
        let mut is_changed = false;
        match &mut expr {
            Expr::BinaryExpr(pair) if EQUALITIES.contains(&pair.op) => {
                if is_numeric_id(&pair.left, schema) {
                    is_changed = replace_string(&mut pair.right)?;
                } else if is_numeric_id(&pair.right, schema) {
                    is_changed = replace_string(&mut pair.left)?;
                }
            }
            Expr::InList(among) if is_numeric_id(&among.expr, schema) => {
                for value in &mut among.list {
                    is_changed |= replace_string(value)?;
                }
            }
            _ => {}
        }
        Ok(Transformed::new_transformed(expr, is_changed))
    }
}

fn is_numeric_id(expr: &Expr, schema: &DFSchema) -> bool {
    let Expr::Column(column) = expr else { return false };
    ID_COLUMNS.contains(&column.name.as_str())
        && schema.qualified_field_from_column(column).is_ok_and(|(_, field)| *field.data_type() == DataType::UInt64)
}

/// Returns whether the value was a string. Plain digits are that number, so an id copied from an answer works in quotes.
fn replace_string(value: &mut Expr) -> Result<bool> {
    let Expr::Literal(literal, _) = &*value else { return Ok(false) };
    let Some(text) = literal.try_as_str().flatten() else { return Ok(false) };
    let id = match text.parse::<u64>() {
        Ok(number) if number.to_string() == text => number,
        _ => id_of(text).map_err(|fault| DataFusionError::Plan(format!("the id {text:?} {fault}")))?,
    };
    *value = lit(id);
    Ok(true)
}
