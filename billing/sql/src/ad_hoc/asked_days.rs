//! Which days a statement asks for.
//!
//! The statement is planned over tables without rows. The optimiser folds its constants, and moves each condition down
//! to the table that it restricts, through joins, views and subqueries. A condition that is not understood restricts
//! nothing, so the days that are found are never too few.

use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow::datatypes::{DataType, SchemaRef};
use async_trait::async_trait;
use chrono::{Datelike, NaiveDate};
use clicktally_database::Day;
use clicktally_proto::event_time::DAY_MS;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionContext;

/// The columns by which rows belong to a day. Each table of days has one of the first three.
const TIME_COLUMNS: [&str; 4] = ["event_time", "minute", "begins", "day"];
const MILLISECONDS_COLUMN: &str = "event_time_ms";
/// Truncating a time to one of these keeps its day.
const UNITS_WITHIN_A_DAY: [&str; 4] = ["second", "minute", "hour", "day"];
const MS_NS: i128 = 1_000_000;
const DAY_NS: i128 = DAY_MS as i128 * MS_NS;
/// 9998-12-31, the last [`Day`].
const LAST_DAY: i128 = 2_932_531;

/// Days since 1970, both inclusive. The extremes of the type stand for an open end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Bounds {
    first: i128,
    last: i128,
}

impl Bounds {
    const ALL: Bounds = Bounds { first: i128::MIN, last: i128::MAX };
    const NONE: Bounds = Bounds { first: i128::MAX, last: i128::MIN };

    fn of(days: &RangeInclusive<Day>) -> Bounds {
        Bounds { first: number_of(*days.start()), last: number_of(*days.end()) }
    }

    fn and(self, other: Bounds) -> Bounds {
        Bounds { first: self.first.max(other.first), last: self.last.min(other.last) }
    }

    fn or(self, other: Bounds) -> Bounds {
        Bounds { first: self.first.min(other.first), last: self.last.max(other.last) }
    }

    fn days(self) -> Option<RangeInclusive<Day>> {
        let day = |number: i128| Day::of(u64::try_from(number.clamp(0, LAST_DAY)).ok()? * DAY_MS);
        Some(day(self.first)?..=day(self.last)?).filter(|_| self.first <= self.last)
    }
}

fn number_of(day: Day) -> i128 {
    i128::from(day.start_ms() / DAY_MS)
}

/// A table of days without rows. It takes every condition, so that the plan shows them.
#[derive(Debug)]
struct Probe(SchemaRef);

#[async_trait]
impl TableProvider for Probe {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.0)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        _: &dyn Session,
        _: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Err(DataFusionError::Internal("a probe is only planned".to_owned()))
    }
}

/// Replaces a table by one without rows, which [`asked_days`] understands.
pub(super) async fn probe(session: &SessionContext, table: &str) -> Result<()> {
    let schema = session.table_provider(table).await?.schema();
    session.deregister_table(table)?;
    session.register_table(table, Arc::new(Probe(schema))).map(drop)
}

/// The days that an optimised plan over probes needs. `None`: it reads no table of days. The `given` days are those of
/// each table for which the statement names none.
///
/// # Errors
/// `Plan` if a table has no first day, or if the statement asks for more than the given days.
pub(super) fn asked_days(
    plan: &LogicalPlan,
    given: Option<RangeInclusive<Day>>,
    today: Day,
) -> Result<Option<RangeInclusive<Day>>> {
    let mut all = Bounds::NONE;
    plan.apply_with_subqueries(|step| {
        let LogicalPlan::TableScan(scan) = step else { return Ok(TreeNodeRecursion::Continue) };
        let schema = scan.source.schema();
        let Some(column) = TIME_COLUMNS.into_iter().find(|name| schema.field_with_name(name).is_ok()) else {
            return Ok(TreeNodeRecursion::Continue);
        };
        let (table, asked) = (&scan.table_name, scan.filters.iter().map(bounds_of).fold(Bounds::ALL, Bounds::and));
        let fault = match given.as_ref().map(Bounds::of) {
            Some(given) if asked == Bounds::ALL || is_within(asked, given, today) => None,
            Some(_) => Some(format!(
                "the statement asks {table} for days outside --from and --to: leave both out, or make them agree"
            )),
            None if asked.first == i128::MIN => Some(format!(
                "the statement names no first day for {table}: add a condition such as {column} >= '{today}', or give \
                 the days as --from and --to"
            )),
            None => None,
        };
        all = all.or(asked);
        fault.map_or(Ok(TreeNodeRecursion::Continue), |fault| Err(DataFusionError::Plan(fault)))
    })?;
    Ok(given.or(all.days()))
}

/// An open end is within days that reach today.
fn is_within(asked: Bounds, given: Bounds, today: Day) -> bool {
    let last = if asked.last == i128::MAX { number_of(today).max(asked.first) } else { asked.last };
    given.first <= asked.first.max(0) && last <= given.last
}

fn bounds_of(condition: &Expr) -> Bounds {
    match condition {
        Expr::BinaryExpr(pair) => match pair.op {
            Operator::And => bounds_of(&pair.left).and(bounds_of(&pair.right)),
            Operator::Or => bounds_of(&pair.left).or(bounds_of(&pair.right)),
            op => compared(&pair.left, op, &pair.right)
                .or_else(|| compared(&pair.right, op.swap()?, &pair.left))
                .unwrap_or(Bounds::ALL),
        },
        Expr::InList(among) if !among.negated => {
            let each = among.list.iter().map(|value| compared(&among.expr, Operator::Eq, value).unwrap_or(Bounds::ALL));
            each.fold(Bounds::NONE, Bounds::or)
        }
        _ => Bounds::ALL,
    }
}

/// `None` unless this compares the time of a row with a constant.
fn compared(time: &Expr, op: Operator, value: &Expr) -> Option<Bounds> {
    if let Some((unit, inner)) = truncation(time).filter(|(unit, _)| !UNITS_WITHIN_A_DAY.contains(unit)) {
        let bounds = compared(inner, op, value)?;
        return Some(Bounds {
            last: if bounds.last == i128::MAX { i128::MAX } else { end_of(unit, bounds.last)? },
            ..bounds
        });
    }
    let Expr::Literal(value, _) = value else { return None };
    // The value covers `length_ns` from its start: a date is a whole day.
    let (count, unit_ns, length_ns) = match (time, value) {
        (Expr::Column(column), ScalarValue::UInt64(Some(ms))) if column.name == MILLISECONDS_COLUMN => {
            (i128::from(*ms), MS_NS, 1)
        }
        _ if !keeps_the_day(time) => return None,
        (_, ScalarValue::Date32(Some(days))) => (i128::from(*days), DAY_NS, DAY_NS),
        (_, ScalarValue::TimestampSecond(Some(count), _)) => (i128::from(*count), 1_000 * MS_NS, 1),
        (_, ScalarValue::TimestampMillisecond(Some(count), _)) => (i128::from(*count), MS_NS, 1),
        (_, ScalarValue::TimestampMicrosecond(Some(count), _)) => (i128::from(*count), 1_000, 1),
        (_, ScalarValue::TimestampNanosecond(Some(count), _)) => (i128::from(*count), 1, 1),
        _ => return None,
    };
    let day = |offset_ns: i128| (count * unit_ns + offset_ns).div_euclid(DAY_NS);
    Some(match op {
        Operator::Eq => Bounds { first: day(0), last: day(0) },
        Operator::GtEq => Bounds { first: day(0), ..Bounds::ALL },
        Operator::Gt => Bounds { first: day(length_ns), ..Bounds::ALL },
        Operator::LtEq => Bounds { last: day(0), ..Bounds::ALL },
        Operator::Lt => Bounds { last: day(-1), ..Bounds::ALL },
        _ => return None,
    })
}

/// Whether the expression is a date or a time on the UTC day of its row.
fn keeps_the_day(time: &Expr) -> bool {
    match time {
        Expr::Column(column) => TIME_COLUMNS.contains(&column.name.as_str()),
        Expr::Cast(cast) => {
            let is_utc = match cast.field.data_type() {
                DataType::Timestamp(_, zone) => matches!(zone.as_deref(), None | Some("UTC" | "+00:00")),
                other => *other == DataType::Date32,
            };
            is_utc && keeps_the_day(&cast.expr)
        }
        _ => truncation(time).is_some_and(|(unit, time)| UNITS_WITHIN_A_DAY.contains(&unit) && keeps_the_day(time)),
    }
}

/// The unit and the time of a call of `date_trunc`.
fn truncation(time: &Expr) -> Option<(&str, &Expr)> {
    let Expr::ScalarFunction(call) = time else { return None };
    let [Expr::Literal(unit, _), time] = &call.args[..] else { return None };
    Some((unit.try_as_str()??, time)).filter(|_| call.name() == "date_trunc")
}

/// The last day of the week, month, quarter or year that holds this day.
fn end_of(unit: &str, day: i128) -> Option<i128> {
    let period: fn(NaiveDate) -> u32 = match unit {
        "week" => |date| date.iso_week().week(),
        "month" => |date| date.month(),
        "quarter" => |date| date.month0() / 3,
        "year" => |date| date.year_ce().1,
        _ => return None,
    };
    let date = Bounds { first: day, last: day }.days()?.start().date();
    Some(day + date.iter_days().skip(1).take_while(|later| period(*later) == period(date)).count() as i128)
}
