//! An ad server's export of impressions, as a table.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail, ensure};
use chrono::{Datelike, NaiveDate, Timelike};
use clicktally_agent::foreign_log::{Given, Rereadable, TableFile, TableRules};
use clicktally_billing::Day;
use clicktally_foreign_logs::columns::Columns;
use clicktally_foreign_logs::table_row::{Column, Row, RowFault};
use clicktally_foreign_logs::time_rules::TimeRules;
use clicktally_foreign_logs::total_label::TotalLabel;
use clicktally_proto::click::publisher::{is_publisher, payee, shortened};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::text::moment::Moment;

use super::catalog::TableArguments;
use super::impressions_subtotals::{Labelled, Subtotals};

const HOUR_MS: u64 = 3_600_000;
/// They take about a gigabyte.
const SUMS_MAX: usize = 5_000_000;
/// Each takes eight bytes.
const ROWS_MAX: usize = 100_000_000;
const ALL_PUBLISHERS: [&str; 6] = ["all", "(all)", "all sites", "all publishers", "-", "--"];
const LONG_PERIODS: [&str; 6] = ["week", "month", "quarter", "woche", "monat", "quartal"];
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
    /// `None` if `given_ad` stands for it.
    ad: Option<Column>,
    given_ad: Option<String>,
    campaign: Option<Column>,
    publisher: Option<Column>,
    count: Column,
}

impl Export {
    /// `renamed`: `OURS=THEIRS`. `is_daily`: the user has confirmed that no row counts more than a day.
    pub(super) fn read(
        table: &TableArguments,
        renamed: &[String],
        given: &Given,
        is_daily: bool,
        refuse: &mut dyn FnMut(&str, RowFault, usize),
    ) -> anyhow::Result<Export> {
        let has_subtotals = !table.no_subtotals;
        let mut columns = Columns::of(&FIELDS, renamed.iter().map(String::as_str))?;
        columns.ad.clone_from(&given.ad_id);
        let times = TimeRules { date: given.date, ..table.times.rules() };
        let rules = TableRules {
            needed: &FIELDS[..3],
            dated: &[],
            columns: Some(columns),
            times,
            encoding: table.text.encoding(),
        };
        let mut table = TableFile::of(&Rereadable::open(&table.file)?, &rules)?;
        let columns = CountColumns::of(&table, given)?;
        let mut export = Export { name: table.name().to_owned(), times: table.times, ..Export::default() };
        let (mut subtotals, mut are_all_midnight) = (Subtotals::new(), !table.has_hours());
        // Meta writes the total without a label, as a row that names no ad.
        let mut perhaps_total: Option<(RowFault, u64)> = None;
        while let Some(row) = table.next_row()? {
            let labelled = row.as_ref().ok().filter(|_| has_subtotals).and_then(|row| Some((row, columns.label(row)?)));
            let read = row.as_ref().map_err(Clone::clone).and_then(|row| Ok((columns.read(&table, row)?, row.line)));
            match (read, labelled) {
                (_, Some((row, _))) if columns.has_empty_ad(row) => export.skipped += 1,
                (Ok(((key, count, _), line)), Some((row, (label, place, text)))) => {
                    // A pivot table leaves the cell after `spring Total` empty.
                    let label = if row.is_empty_at(place + 1) { TotalLabel::Whole } else { label };
                    let is_in_id = [columns.ad.as_ref(), columns.campaign.as_ref()]
                        .into_iter()
                        .flatten()
                        .any(|id| id.place == place);
                    subtotals.hold(text, Labelled { key: (key, is_in_id), count, line, label });
                }
                (Ok(((key, count, is_midnight), line)), None) => {
                    are_all_midnight &= is_midnight;
                    subtotals.pass(count);
                    export.add(key, count, line);
                }
                (Err(fault), _) => match row.as_ref().ok().and_then(|row| columns.count_without_ad(row)) {
                    Some(count) if perhaps_total.is_none() => perhaps_total = Some((fault, count)),
                    _ => refuse(&export.name, fault, 1),
                },
            }
            ensure!(
                export.sums.len() + subtotals.labelled_rows <= SUMS_MAX && subtotals.plain_rows() <= ROWS_MAX,
                "{} has more than {SUMS_MAX} different rows, or {ROWS_MAX} in all: export fewer days at a time",
                export.name
            );
        }
        let settled = export
            .settle(subtotals)
            .and_then(|()| if has_subtotals { export.require_no_unlabelled_subtotals() } else { Ok(()) });
        settled.with_context(|| format!("nothing of {} is imported", export.name))?;
        export.skipped += table.skipped();
        let all = export.sums.values().fold(0_u64, |all, sum| all.saturating_add(sum.count));
        match perhaps_total {
            Some((_, count)) if count == all => export.skipped += 1,
            Some((fault, _)) => refuse(&export.name, fault, 1),
            None => {}
        }
        // A spreadsheet may save dates with the time 00:00.
        if are_all_midnight && BTreeSet::from_iter(export.sums.keys().map(|key| key.date)).len() > 1 {
            for (key, sum) in std::mem::take(&mut export.sums) {
                let day = export.sums.entry(RowKey { is_daily: true, hour_ms: noon_ms(key.date), ..key }).or_default();
                *day = RowSum { count: day.count.saturating_add(sum.count), rows: day.rows + sum.rows, ..sum };
            }
        }
        let dates = BTreeSet::from_iter(export.sums.keys().filter(|key| key.is_daily).map(|key| key.date));
        let column = table.column("timestamp")?.map(|column| column.name).unwrap_or_default();
        let names_a_period = !table.has_hours() && LONG_PERIODS.iter().any(|word| column.to_lowercase().contains(word));
        ensure!(
            is_daily || !(names_a_period || are_weeks_or_months(&Vec::from_iter(dates))),
            "nothing of {} is imported: its column {column} seems to have weeks or months, whose counts would land on one day: \
             export it by day or by hour, or pass --daily if each row counts one day",
            export.name
        );
        export.refuse_days_beside_their_hours(refuse);
        Ok(export)
    }

    fn add(&mut self, key: RowKey, count: u64, first_line: u64) {
        let sum = self.sums.entry(key).or_insert(RowSum { first_line, ..RowSum::default() });
        (sum.count, sum.rows) = (sum.count.saturating_add(count), sum.rows + 1);
    }

    /// Each key comes with whether its label is in the column of the ad or the campaign.
    fn settle(&mut self, subtotals: Subtotals<(RowKey, bool)>) -> anyhow::Result<()> {
        let (labelled, ads) = (subtotals.labelled_rows, BTreeSet::from_iter(self.sums.keys().map(|key| &key.ad)));
        // In another column, the subtotal of an ad needs other rows of that ad.
        let data = subtotals.data(|Labelled { key: (key, is_in_id), label, .. }| {
            *is_in_id || *label == TotalLabel::Whole || ads.contains(&key.ad)
        })?;
        self.skipped += labelled - data.len();
        data.into_iter().for_each(|row| self.add(row.key.0, row.count, row.line));
        if self.skipped > 0 {
            tracing::warn!("{}: subtotals are skipped: {}; --no-subtotals imports them", self.name, self.skipped);
        }
        Ok(())
    }

    /// Some exports leave the publisher of a subtotal empty. Then every such row is the sum of the named rows of its ad and time.
    fn require_no_unlabelled_subtotals(&self) -> anyhow::Result<()> {
        let mut first_line = None;
        for (key, sum) in self.sums.iter().filter(|(key, _)| key.publisher.is_none()) {
            let same =
                self.sums.range(key..).take_while(|(next, _)| (next.hour_ms, &next.ad) == (key.hour_ms, &key.ad));
            let named = Vec::from_iter(
                same.filter(|(next, _)| next.publisher.is_some() && next.campaign == key.campaign)
                    .map(|(_, sum)| sum.count),
            );
            if named.iter().fold(0, |all, count| count.saturating_add(all)) != sum.count {
                return Ok(());
            }
            first_line = first_line.or((named.len() > 1).then_some(sum.first_line));
        }
        let Some(line) = first_line else { return Ok(()) };
        bail!(
            "line {line} has no publisher, and is the sum of those that have one: remove such subtotals, or pass --no-subtotals"
        )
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
    fn of(table: &TableFile, given: &Given) -> anyhow::Result<CountColumns> {
        let (ad, count) = (table.column("ad_id")?, table.needed_column("count")?);
        let campaign = table.column("campaign_id")?;
        let publisher =
            ["publisher", "site", "website"].into_iter().find_map(|name| table.column(name).transpose()).transpose()?;
        table.warn_of_others(|column| {
            [ad.as_ref(), Some(&count), campaign.as_ref(), publisher.as_ref()].contains(&Some(column))
        });
        Ok(CountColumns { ad, given_ad: given.ad_id.as_ref().map(TextId::written), campaign, publisher, count })
    }

    fn has_empty_ad(&self, row: &Row) -> bool {
        self.ad.as_ref().is_some_and(|ad| row.is_empty_at(ad.place))
    }

    fn count_without_ad(&self, row: &Row) -> Option<u64> {
        row.count(&self.count).ok()?.filter(|_| self.ad.is_none() || self.has_empty_ad(row))
    }

    /// As [`Row::total_label`]. The column of publishers may also sum them under a word such as `All`.
    fn label<'a>(&self, row: &'a Row) -> Option<(TotalLabel, usize, &'a [u8])> {
        row.total_label().or_else(|| {
            let column = self.publisher.as_ref()?;
            let name = row.text(column).ok()??;
            ALL_PUBLISHERS.iter().any(|all| name.eq_ignore_ascii_case(all)).then_some((
                TotalLabel::Part,
                column.place,
                name.as_bytes(),
            ))
        })
    }

    /// The key, the count, and whether the time is 00:00.
    fn read(&self, table: &TableFile, row: &Row) -> Result<(RowKey, u64, bool), RowFault> {
        let id = |column: &Option<Column>| column.as_ref().map_or(Ok(None), |column| row.id(column));
        let ad = match &self.ad {
            Some(column) => row.id(column)?.ok_or_else(|| row.fault(column, "is empty"))?.to_owned(),
            None => self.given_ad.clone().unwrap_or_default(),
        };
        let (is_daily, date, hour_ms, second) = table.moment(row, |moment| {
            if let Moment::Date(date) = moment {
                return Ok((true, date, noon_ms(date), 0));
            }
            // A local hour such as 00:00 in Asia/Kolkata counts in the hour of UTC that begins in it, and so stays on its date.
            let time = table.times.instant(moment)?;
            let second = time.num_seconds_from_midnight();
            let begin_s = time.timestamp() - i64::from(second % 3_600);
            Ok((false, time.date_naive(), (begin_s.cast_unsigned() * 1_000).next_multiple_of(HOUR_MS), second))
        })?;
        // The node warns of a publisher that it cannot use.
        let publisher = id(&self.publisher)?
            .map(|name| if is_publisher(name) { shortened(payee(name)) } else { name.into() }.into_owned());
        let key = RowKey { is_daily, date, ad, hour_ms, publisher, campaign: id(&self.campaign)?.map(str::to_owned) };
        Ok((key, row.count(&self.count)?.ok_or_else(|| row.fault(&self.count, "is empty"))?, second == 0))
    }
}

/// `dates` ascend. The range of a report may cut its first or its last period.
fn are_weeks_or_months(dates: &[NaiveDate]) -> bool {
    let are_regular = |dates: &[NaiveDate]| {
        dates.iter().all(|date| date.day() == 1)
            || dates.iter().all(|date| date.day() == u32::from(date.num_days_in_month()))
            || dates.iter().all(|date| date.weekday() == dates[0].weekday())
    };
    match dates.len() {
        0 | 1 => false,
        2 => are_regular(dates),
        all => are_regular(&dates[1..]) || are_regular(&dates[..all - 1]),
    }
}

fn noon_ms(date: NaiveDate) -> UnixMillis {
    Day::from(date).start_ms() + 12 * HOUR_MS
}
