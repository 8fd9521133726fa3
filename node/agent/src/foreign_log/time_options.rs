//! The arguments that say how the times of a file are read, and the look ahead that settles the order of their dates.

use anyhow::Context;
use clap::{Args, ValueEnum};
use clicktally_foreign_logs::time_rules::{OrderSearch, TimeRules};
use clicktally_foreign_logs::zone::Zone;
use clicktally_proto::text::moment::{DateOrder, OrderHint};

/// A look ahead ends after so many rows if none of their dates needs an order, or a zone.
pub(super) const ROWS_WITHOUT_HINT_MAX: u64 = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Order {
    /// 31/12/2026.
    Dmy,
    /// 12/31/2026.
    Mdy,
    /// 26/12/31.
    Ymd,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Args)]
pub struct TimeOptions {
    /// The zone of times without an offset, such as Europe/Berlin or +05:30. Default: the zone that a table names in
    /// the name of its column of times, in a title or in a footer, or else UTC.
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    time_zone: Option<Zone>,
    /// Whether dates such as 01/02/27 have the day, the month or the year first. Default: as the other dates of the file
    /// show. A watched log needs it for such dates.
    #[arg(long, value_enum, value_name = "ORDER")]
    date_order: Option<Order>,
}

impl TimeOptions {
    pub fn rules(self) -> TimeRules {
        let order = |order| match order {
            Order::Dmy => DateOrder::DayFirst,
            Order::Mdy => DateOrder::MonthFirst,
            Order::Ymd => DateOrder::YearFirst,
        };
        TimeRules { zone: self.time_zone, order: self.date_order.map(order), ..TimeRules::default() }
    }
}

/// `next_row` reads a row without an order, and returns the line and the hint of each date that needs one.
pub(super) fn settled_order(
    file: &str,
    asked: Option<DateOrder>,
    mut next_row: impl FnMut() -> anyhow::Result<Option<Vec<(u64, OrderHint)>>>,
) -> anyhow::Result<Option<DateOrder>> {
    let (mut search, mut rows) = (OrderSearch::default(), 0);
    let mut rows_with_hint = 0;
    while (rows < ROWS_WITHOUT_HINT_MAX || search.has_hint())
        && let Some(hints) = next_row()?
    {
        rows_with_hint += u64::from(!hints.is_empty());
        hints.into_iter().for_each(|(line, hint)| search.offer(line, hint));
        rows += 1;
    }
    match search.order(asked) {
        // A few stray dates cost only their rows.
        Err(_) if 2 * rows_with_hint < rows => Ok(asked),
        order => order.with_context(|| format!("nothing of {file} is taken")),
    }
}

/// A title or a footer is easily overlooked, and its zone moves every time.
pub(super) fn tell_of_zone(file: &str, found: Option<Zone>) {
    let is_utc = |zone: &Zone| matches!(zone, Zone::Offset(offset) if offset.local_minus_utc() == 0);
    if let Some(zone @ (Zone::Named(_) | Zone::Offset(_))) = found.filter(|zone| !is_utc(zone)) {
        tracing::warn!(
            "{file}: times without an offset are read in {zone}, as the file says; --time-zone overrides that"
        );
    }
}
