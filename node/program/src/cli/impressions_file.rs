//! An ad server's export of impressions, as a table.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{bail, ensure};
use chrono::{NaiveDate, Timelike};
use clicktally_agent::foreign_log::{Rereadable, TableFile, TableRules};
use clicktally_billing::Day;
use clicktally_foreign_logs::columns::Columns;
use clicktally_foreign_logs::table_row::{Column, Row, RowFault};
use clicktally_foreign_logs::time_rules::TimeRules;
use clicktally_foreign_logs::total_label::TotalLabel;
use clicktally_proto::click::publisher::{is_publisher, payee, shortened};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::text::moment::Moment;

use super::catalog::TableArguments;

const HOUR_MS: u64 = 3_600_000;
/// They take about a gigabyte.
const SUMS_MAX: usize = 5_000_000;
/// Each takes eight bytes.
const ROWS_MAX: usize = 100_000_000;
const FIELDS: [&str; 6] = ["ad_id", "timestamp", "count", "campaign_id", "hour", "publisher"];

/// The rows of one ad and date follow each other in this order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RowKey {
    /// The row has a date alone.
    pub(super) is_daily: bool,
    /// In the zone of the file.
    pub(super) date: NaiveDate,
    pub(super) ad: String,
    /// The begin of an hour of UTC; for a date, its noon.
    pub(super) hour_ms: UnixMillis,
    pub(super) publisher: Option<String>,
    pub(super) campaign: Option<String>,
}

/// The rows that have one key.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RowSum {
    pub(super) count: u64,
    pub(super) rows: usize,
    pub(super) first_line: u64,
}

/// The rows are added up, because an export may split an hour by columns that are not read.
#[derive(Debug, Default)]
pub(super) struct Export {
    pub(super) name: String,
    pub(super) times: TimeRules,
    pub(super) sums: BTreeMap<RowKey, RowSum>,
    /// Totals, subtotals and footers.
    pub(super) skipped: usize,
}

struct CountColumns {
    ad: Column,
    campaign: Option<Column>,
    publisher: Option<Column>,
    count: Column,
}

/// A complete row with a word such as `Total`, which may also be a name.
struct Labelled {
    key: RowKey,
    count: u64,
    line: u64,
    label: TotalLabel,
    /// How many other rows precede it.
    place: usize,
}

impl Export {
    /// `renamed`: `OURS=THEIRS`. `has_subtotals`: false if a complete row is data, whatever its words.
    pub(super) fn read(
        table: &TableArguments,
        renamed: &[String],
        has_subtotals: bool,
        refuse: &mut dyn FnMut(&str, RowFault, usize),
    ) -> anyhow::Result<Export> {
        let columns = Some(Columns::of(&FIELDS, renamed.iter().map(String::as_str))?);
        let rules = TableRules { needed: &FIELDS[..3], dated: &[], columns, times: table.times.rules() };
        let mut table = TableFile::of(&Rereadable::open(&table.file)?, &rules)?;
        let columns = CountColumns::of(&table)?;
        let mut export = Export { name: table.name().to_owned(), times: table.times, ..Export::default() };
        // The sum of the counts before each row.
        let (mut running, mut labelled) = (vec![0_u64], Vec::new());
        while let Some(row) = table.next_row()? {
            let label = row.as_ref().ok().and_then(Row::total_label).filter(|_| has_subtotals);
            if label.is_some() && row.as_ref().is_ok_and(|row| row.text(&columns.ad) == Ok(None)) {
                export.skipped += 1;
                continue;
            }
            match (row.and_then(|row| Ok((columns.read(&table, &row)?, row.line))), label) {
                (Ok(((key, count), line)), Some(label)) => {
                    labelled.push(Labelled { key, count, line, label, place: running.len() - 1 })
                }
                (Ok(((key, count), line)), None) => {
                    running.push(running[running.len() - 1].saturating_add(count));
                    export.add(key, count, line);
                }
                (Err(fault), _) => refuse(&export.name, fault, 1),
            }
            let is_small = export.sums.len() + labelled.len() <= SUMS_MAX && running.len() <= ROWS_MAX;
            ensure!(
                is_small,
                "{} has more than {SUMS_MAX} different rows, or {ROWS_MAX} in all: export fewer days at a time",
                export.name
            );
        }
        export.settle(labelled, &running)?;
        export.skipped += table.skipped();
        export.refuse_days_beside_their_hours(refuse);
        Ok(export)
    }

    fn add(&mut self, key: RowKey, count: u64, first_line: u64) {
        let sum = self.sums.entry(key).or_insert(RowSum { first_line, ..RowSum::default() });
        (sum.count, sum.rows) = (sum.count.saturating_add(count), sum.rows + 1);
    }

    /// A labelled row is a subtotal if its count is the sum of rows directly above or below it.
    fn settle(&mut self, labelled: Vec<Labelled>, running: &[u64]) -> anyhow::Result<()> {
        let mut first_line = None;
        for Labelled { key, count, line, label, place } in labelled {
            let ends = [running[place].checked_sub(count), running[place].checked_add(count)];
            let has_others = running.len() > 1;
            if has_others && ends.into_iter().flatten().any(|sum| running.binary_search(&sum).is_ok()) {
                first_line.get_or_insert(line);
                self.skipped += 1;
            } else if has_others && label == TotalLabel::Whole {
                bail!(
                    "{}, line {line} looks like a total, and is not the sum of the rows beside it: remove it, or pass \
                     --no-subtotals if the word is a name; nothing is imported",
                    self.name
                );
            } else {
                self.add(key, count, line);
            }
        }
        if let Some(line) = first_line {
            tracing::warn!(
                "{}: subtotals are skipped, the first in line {line}; --no-subtotals imports them",
                self.name
            );
        }
        Ok(())
    }

    /// Such a row may be the total of the day, or its first hour as a spreadsheet saves it.
    fn refuse_days_beside_their_hours(&mut self, refuse: &mut dyn FnMut(&str, RowFault, usize)) {
        let hourly =
            BTreeSet::from_iter(self.sums.keys().filter(|key| !key.is_daily).map(|key| (key.date, key.ad.clone())));
        for (_, sum) in self.sums.extract_if(.., |key, _| key.is_daily && hourly.contains(&(key.date, key.ad.clone())))
        {
            let cause = "its date has no hour, unlike other rows of that ad and date: write 00:00, or remove a total"
                .to_owned();
            refuse(&self.name, RowFault { line: sum.first_line, cause }, sum.rows);
        }
    }
}

impl CountColumns {
    fn of(table: &TableFile) -> anyhow::Result<CountColumns> {
        let (ad, count) = (table.needed_column("ad_id")?, table.needed_column("count")?);
        let (campaign, publisher) = (table.column("campaign_id")?, table.column("publisher")?);
        table.warn_of_others(|column| {
            [Some(&ad), Some(&count), campaign.as_ref(), publisher.as_ref()].contains(&Some(column))
        });
        Ok(CountColumns { ad, campaign, publisher, count })
    }

    fn read(&self, table: &TableFile, row: &Row) -> Result<(RowKey, u64), RowFault> {
        let id = |column: &Option<Column>| column.as_ref().map_or(Ok(None), |column| row.id(column));
        let ad = row.id(&self.ad)?.ok_or_else(|| row.fault(&self.ad, "is empty"))?.to_owned();
        let (is_daily, date, hour_ms) = table.moment(row, |moment| {
            if let Moment::Date(date) = moment {
                return Ok((true, date, Day::from(date).start_ms() + 12 * HOUR_MS));
            }
            // A local hour such as 00:00 in Asia/Kolkata counts in the hour of UTC that begins in it, and so stays on its date.
            let time = table.times.instant(moment)?;
            let begin_s = time.timestamp() - i64::from(time.num_seconds_from_midnight() % 3_600);
            Ok((false, time.date_naive(), (begin_s.cast_unsigned() * 1_000).next_multiple_of(HOUR_MS)))
        })?;
        // The node names the fault of a publisher that it refuses.
        let publisher = id(&self.publisher)?
            .map(|name| if is_publisher(name) { shortened(payee(name)) } else { name.into() }.into_owned());
        let key = RowKey { is_daily, date, ad, hour_ms, publisher, campaign: id(&self.campaign)?.map(str::to_owned) };
        Ok((key, row.count(&self.count)?.ok_or_else(|| row.fault(&self.count, "is empty"))?))
    }
}
