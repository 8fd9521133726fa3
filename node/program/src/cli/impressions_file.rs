//! An ad server's export of impressions, as a table.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, ensure};
use clicktally_agent::foreign_log::TableFile;
use clicktally_billing::Day;
use clicktally_foreign_logs::skip::Shown;
use clicktally_foreign_logs::table_row::{Column, Row, RowFault};
use clicktally_foreign_logs::time_format::TimeFormat;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::text::cell;
use clicktally_proto::text::time::parse_time;

const HOUR_MS: u64 = 3_600_000;
/// They take about a gigabyte.
const SUMS_MAX: usize = 5_000_000;

/// Each field, and the names under which it is found unless `--columns` gives one.
const FIELDS: [(&str, &[&str]); 6] = [
    ("ad_id", &["ad_id"]),
    ("campaign_id", &["campaign_id"]),
    ("timestamp", &["timestamp", "date", "day", "hour"]),
    ("hour", &["hour"]),
    ("publisher", &["publisher"]),
    ("count", &["count", "impressions"]),
];

/// The rows of one ad and hour follow each other in this order.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RowKey {
    /// The row has a date alone.
    pub(super) is_daily: bool,
    pub(super) hour_ms: UnixMillis,
    pub(super) ad: String,
    pub(super) campaign: Option<String>,
    pub(super) publisher: Option<String>,
}

/// The rows that have one key.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RowSum {
    pub(super) count: u64,
    pub(super) rows: usize,
    pub(super) first_line: u64,
}

#[derive(Debug)]
struct Columns {
    ad: Column,
    campaign: Option<Column>,
    time: Column,
    /// The hour of the day, beside a date.
    hour: Option<Column>,
    publisher: Option<Column>,
    count: Column,
}

/// Adds up the rows, because an export may split an hour by columns that are not read. `renamed`: `OURS=THEIRS`.
pub(super) fn read_export(
    path: &Path,
    renamed: &[String],
    refuse: &mut dyn FnMut(&str, RowFault),
) -> anyhow::Result<(String, BTreeMap<RowKey, RowSum>)> {
    let mut theirs = BTreeMap::new();
    for pair in renamed {
        let known = pair.split_once('=').filter(|(ours, _)| FIELDS.iter().any(|(field, _)| field == ours));
        let fields = FIELDS.map(|(field, _)| field).join(", ");
        let (ours, name) =
            known.with_context(|| format!("--columns takes OURS=THEIRS, and OURS is one of {fields}"))?;
        theirs.insert(ours, name);
    }
    let mut table = TableFile::open(path, &[theirs.get("ad_id").unwrap_or(&"ad_id")])?;
    let (name, columns) = (table.name().to_owned(), Columns::of(&table, &theirs)?);
    let mut sums = BTreeMap::<RowKey, RowSum>::new();
    while let Some(row) = table.next_row()? {
        match row.and_then(|row| Ok((columns.read(&row)?, row.line))) {
            Ok(((key, count), first_line)) => {
                let sum = sums.entry(key).or_insert(RowSum { first_line, ..RowSum::default() });
                (sum.count, sum.rows) = (sum.count.saturating_add(count), sum.rows + 1);
            }
            Err(fault) => refuse(&name, fault),
        }
        ensure!(sums.len() <= SUMS_MAX, "{name} has more than {SUMS_MAX} different rows: export fewer days at a time");
    }
    Ok((name, sums))
}

impl Columns {
    fn of(table: &TableFile, theirs: &BTreeMap<&str, &str>) -> anyhow::Result<Columns> {
        let [ad, campaign, time, hour, publisher, count] = FIELDS.map(|(field, names)| match theirs.get(field) {
            Some(name) => table.needed_column(name).map(Some),
            None => names.iter().find_map(|name| table.column(name).transpose()).transpose(),
        });
        let needed = |found: Option<Column>, field: &str| match found {
            Some(column) => Ok(column),
            None => table
                .needed_column(field)
                .map_err(|error| anyhow::anyhow!("{error}; name it with --columns {field}=NAME")),
        };
        let (ad, time, count) = (needed(ad?, "ad_id")?, needed(time?, "timestamp")?, needed(count?, "count")?);
        let (campaign, hour, publisher) = (campaign?, hour?.filter(|hour| *hour != time), publisher?);
        let read = Vec::from_iter(
            [&ad, &time, &count].into_iter().chain([&campaign, &hour, &publisher].into_iter().flatten()),
        );
        table.warn_of_others(|column| read.contains(&column));
        Ok(Columns { ad, campaign, time, hour, publisher, count })
    }

    fn read(&self, row: &Row) -> Result<(RowKey, u64), RowFault> {
        let id = |column: &Option<Column>| column.as_ref().map_or(Ok(None), |column| row.id(column));
        let ad = row.id(&self.ad)?.ok_or_else(|| row.fault(&self.ad, "is empty"))?.to_owned();
        let key = RowKey {
            ad,
            hour_ms: self.time_ms(row)? / HOUR_MS * HOUR_MS,
            is_daily: self.hour.is_none() && row.text(&self.time)?.is_some_and(|text| text.parse::<Day>().is_ok()),
            campaign: id(&self.campaign)?.map(str::to_owned),
            publisher: id(&self.publisher)?.map(str::to_owned),
        };
        let count = row.text(&self.count)?.ok_or_else(|| row.fault(&self.count, "is empty"))?;
        let wrong = |fault| row.fault(&self.count, format!("is {}, which {fault}", Shown::of(count.as_bytes())));
        Ok((key, cell::count(count).map_err(wrong)?))
    }

    /// A date alone stands for its noon in UTC, which is on that date in nearly every time zone.
    fn time_ms(&self, row: &Row) -> Result<UnixMillis, RowFault> {
        let text = row.text(&self.time)?.ok_or_else(|| row.fault(&self.time, "is empty"))?;
        let Some(day) = text.parse::<Day>().ok() else {
            let time_ms = TimeFormat::Auto.parse(text).ok().or_else(|| parse_time(text).filter(|_| text.contains(':')));
            let advice = "which is not a time: write it as 2026-12-01, or as 2026-12-01 14:00 in UTC or with an offset";
            return time_ms
                .ok_or_else(|| row.fault(&self.time, format!("is {}, {advice}", Shown::of(text.as_bytes()))));
        };
        let Some(column) = &self.hour else { return Ok(day.start_ms() + 12 * HOUR_MS) };
        let hour =
            row.text(column)?.and_then(|hour| hour.split(':').next()?.parse::<u64>().ok()).filter(|hour| *hour < 24);
        Ok(day.start_ms() + hour.ok_or_else(|| row.fault(column, "must be an hour from 0 to 23"))? * HOUR_MS)
    }
}
