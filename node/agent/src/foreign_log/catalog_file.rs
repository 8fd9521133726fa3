//! A file for `clicktally catalog import` or `conversions import`, read as the JSON that the HTTP interface takes.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::ensure;
use chrono::{NaiveTime, TimeDelta};
use clap::ValueEnum;
use clicktally_foreign_logs::header::is_same_name;
use clicktally_foreign_logs::rows::{RawRow, RowEnd};
use clicktally_foreign_logs::table_row::{Column, Row, RowFault};
use clicktally_foreign_logs::text::TextEncoding;
use clicktally_foreign_logs::time_format::TimeFault;
use clicktally_foreign_logs::time_rules::TimeRules;
use clicktally_foreign_logs::total_label::TotalLabel;
use clicktally_foreign_logs::zone::Zone;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::id_of;
use clicktally_proto::text::moment::Moment;
use clicktally_proto::text::time::{format_time, parse_time};
use serde_json::{Value, json};

use super::input::Rereadable;
use super::order_lines::OrderLines;
use super::table_file::{LineFile, TableFile, TableRules};

/// The fields that hold an amount and its currency.
const MONEY_FIELDS: [&str; 6] =
    ["value", "cost_per_click", "budget", "tolerance", "delivery.daily_budget", "credit_limit"];
const ID_FIELDS: [&str; 6] = ["event_id", "user_id", "click_id", "ad_id", "campaign_id", "advertiser_id"];
const DATED_FIELDS: [&str; 3] = ["effective_from", "delivery.begins_at", "delivery.ends_at"];
/// As in `delivery.daily_budget.currency`.
const FIELD_DEPTH_MAX: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// Sets the campaign of each ad (ad_id, campaign_id). Clicks that name only their ad get it.
    Ads,
    /// Creates campaigns. One that exists with other terms is refused, so that no file changes a budget.
    Campaigns,
    /// Creates advertisers. One that exists with another name or address is refused.
    Advertisers,
    /// They have a subcommand of their own.
    #[value(skip)]
    Conversions,
}

impl Kind {
    /// The columns that a table must have, and the other fields that it may set.
    fn fields(self) -> [&'static [&'static str]; 2] {
        match self {
            Kind::Ads => [&["ad_id", "campaign_id"], &[]],
            Kind::Campaigns => [
                &["campaign_id", "advertiser_id"],
                &["name", "cost_per_click", "budget", "tolerance", "delivery", "effective_from"],
            ],
            Kind::Conversions => [
                &["event_id", "timestamp", "advertiser_id"],
                &["user_id", "click_id", "value", "consent", "retracted", "goal"],
            ],
            Kind::Advertisers => {
                [&["advertiser_id", "name"], &["address", "buyer_reference", "tax", "credit_limit", "email"]]
            }
        }
    }

    /// The field that a column sets, as the HTTP interface spells it.
    fn field_of(self, column: &str) -> Option<String> {
        let mut parts = column.splitn(FIELD_DEPTH_MAX, '.');
        let first = parts.next()?;
        let outer = self.fields().into_iter().flatten().find(|field| is_same_name(field, first))?;
        let inner = parts.map(|part| format!(".{}", part.trim().to_lowercase().replace([' ', '-'], "_")));
        let field = format!("{outer}{}", inner.collect::<String>());
        (self != Kind::Ads || field == *outer).then_some(field)
    }
}

pub struct Item {
    /// Counted from 1.
    pub line: u64,
    pub json: String,
}

enum Rows {
    JsonLines(Box<LineFile>, TimeRules),
    Table(Box<Table>),
}

impl Rows {
    /// Reads all conversions, and then begins again.
    fn order_lines(&mut self, file: &Rereadable, encoding: TextEncoding) -> anyhow::Result<OrderLines> {
        let mut orders = OrderLines::default();
        match self {
            Rows::JsonLines(lines, times) => {
                while let Some(item) = next_json_line(lines)? {
                    item.and_then(|item| with_plain_time(item, times))
                        .iter()
                        .for_each(|item| orders.offer(&item.json, &[]));
                }
                **lines = LineFile::decoded(file.input()?, RowEnd::Line, encoding);
            }
            Rows::Table(table) => {
                let unread = Vec::from_iter(table.file.other_columns(|column| table.is_read(column)));
                while let Some(row) = table.file.read_row()? {
                    let Ok((item, row)) = row.and_then(|row| Ok((table.item(&row)?, row))) else { continue };
                    orders.offer(
                        &item.json,
                        &Vec::from_iter(unread.iter().map(|column| row.value(column).ok().flatten())),
                    );
                }
                table.file.rewind(file, table.kind.fields()[0])?;
            }
        }
        Ok(orders)
    }
}

pub struct CatalogFile {
    pub name: String,
    kind: Kind,
    rows: Rows,
    /// The campaign and the first line of each ad so far.
    ads: BTreeMap<u64, (u64, u64)>,
    orders: OrderLines,
}

impl CatalogFile {
    /// A file holds JSON lines if it begins with `{` or its name says so. Otherwise it is a table.
    /// `has_totals`: false if a complete row is data, whatever its words.
    pub fn open(
        path: &Path,
        kind: Kind,
        encoding: TextEncoding,
        times: TimeRules,
        has_totals: bool,
    ) -> anyhow::Result<CatalogFile> {
        let file = Rereadable::open(path)?;
        let input = file.input()?;
        let name = input.name().to_owned();
        let first: Vec<u8> = input.first_text().into_iter().filter(|byte| !byte.is_ascii_whitespace()).collect();
        ensure!(
            !first.starts_with(b"[{"),
            "{name} is a JSON array: write one object in each line, as jq -c '.[]' does"
        );
        let ending = path.extension().unwrap_or_default();
        let is_named_json = ["json", "jsonl", "ndjson"].into_iter().any(|json| ending.eq_ignore_ascii_case(json));
        let mut rows = if is_named_json || first.starts_with(b"{") {
            LineFile::require_text(&file, encoding)?;
            Rows::JsonLines(Box::new(LineFile::decoded(file.input()?, RowEnd::Line, encoding)), times)
        } else {
            Rows::Table(Box::new(Table::of(&file, kind, encoding, times, has_totals)?))
        };
        let orders = if kind == Kind::Conversions { rows.order_lines(&file, encoding)? } else { OrderLines::default() };
        Ok(CatalogFile { name, kind, rows, ads: BTreeMap::new(), orders })
    }

    /// `None` after the last row.
    pub fn next_item(&mut self) -> anyhow::Result<Option<Result<Item, RowFault>>> {
        let item = match &mut self.rows {
            Rows::JsonLines(lines, times) if self.kind == Kind::Conversions => {
                next_json_line(lines)?.map(|item| with_plain_time(item?, times))
            }
            Rows::JsonLines(lines, _) => next_json_line(lines)?,
            Rows::Table(table) => table.file.next_row()?.map(|row| table.item(&row?)),
        };
        let item = item.map(|item| item.and_then(|item| self.orders.check(item.line, &item.json).map(|()| item)));
        Ok(item.map(|item| self.check_ad(item?)))
    }

    /// The totals and footers so far.
    pub fn skipped(&self) -> usize {
        if let Rows::Table(table) = &self.rows { table.file.skipped() } else { 0 }
    }

    /// An ad has one campaign. The node would take both rows, and the last would win.
    fn check_ad(&mut self, item: Item) -> Result<Item, RowFault> {
        if self.kind != Kind::Ads {
            return Ok(item);
        }
        let object: Value = serde_json::from_str(&item.json).unwrap_or_default();
        let id = |field: &str| match &object[field] {
            Value::String(text) => id_of(text).ok(),
            Value::Number(number) => id_of(&number.to_string()).ok(),
            _ => None,
        };
        let Some((ad, campaign)) = id("ad_id").zip(id("campaign_id")) else { return Ok(item) };
        let (first_campaign, first_line) = *self.ads.entry(ad).or_insert((campaign, item.line));
        if first_campaign == campaign {
            return Ok(item);
        }
        let cause = format!("ad_id {} has another campaign_id in line {first_line}: remove one row", object["ad_id"]);
        Err(RowFault { line: item.line, cause })
    }
}

/// An order that has only a date is placed at the end of that day, so that the clicks of the day can earn it.
fn order_time_ms(moment: Moment, times: &TimeRules) -> Result<UnixMillis, TimeFault> {
    let Moment::Date(date) = moment else { return Ok(times.instant(moment)?.timestamp_millis().cast_unsigned()) };
    let last_second = Moment::Local(date.and_time(NaiveTime::MIN - TimeDelta::seconds(1)));
    let placed = |moment| times.zone.unwrap_or(Zone::UTC).place(moment).ok_or(TimeFault::LeftOut);
    let [start_ms, end_ms] =
        [placed(moment)?, placed(last_second)?].map(|time| time.timestamp_millis().cast_unsigned());
    // The node refuses the end of today, which is in the future.
    Ok(SystemClock.now_ms().clamp(start_ms, end_ms))
}

/// Reads a conversion's time as `import` reads that of a click. The node judges any other text.
fn with_plain_time(item: Item, times: &TimeRules) -> Result<Item, RowFault> {
    let mut object: Value = serde_json::from_str(&item.json).unwrap_or_default();
    let Some(time) = object.get_mut("timestamp") else { return Ok(item) };
    let text = time.as_str().map_or_else(|| time.to_string(), str::to_owned);
    match times.moment(&text, None).and_then(|moment| order_time_ms(moment, times)) {
        Ok(time_ms) if parse_time(&text) != Some(time_ms) => *time = format_time(time_ms).into(),
        Err(fault @ (TimeFault::NeedsOrder(_) | TimeFault::LeftOut)) => {
            return Err(RowFault { line: item.line, cause: format!("timestamp is {time}, which {fault}") });
        }
        _ => return Ok(item),
    }
    Ok(Item { json: object.to_string(), ..item })
}

/// A date of a campaign, as the node takes it. Without a zone of the file it stays local, because it is in the campaign's zone.
/// The node judges any other text, such as `never`.
fn plain_date(text: &str, times: &TimeRules) -> Result<String, TimeFault> {
    // The node would take a year or a spreadsheet's serial date for seconds since 1970.
    let is_number = text != "0" && text.parse::<f64>().is_ok();
    let moment = match times.moment(text, None) {
        Err(TimeFault::NotATime | TimeFault::OutOfRange) if !is_number => return Ok(text.to_owned()),
        Ok(moment @ Moment::Local(_)) if times.zone.is_some() => Moment::Instant(times.instant(moment)?),
        moment => moment?,
    };
    // A repeated import must send the same text as before.
    let is_understood = parse_time(text).is_some_and(|time_ms| match moment {
        Moment::Instant(instant) => instant.timestamp_millis().cast_unsigned() == time_ms,
        _ => !is_number,
    });
    Ok(if is_understood { text.to_owned() } else { moment.to_string() })
}

fn next_json_line(lines: &mut LineFile) -> anyhow::Result<Option<Result<Item, RowFault>>> {
    while let Some(RawRow { line, bytes }) = lines.next_line()? {
        let json = bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).map_err(|reason| reason.to_string());
        match json {
            Ok(json) if json.trim().is_empty() => {}
            Ok(json) => return Ok(Some(Ok(Item { line, json }))),
            Err(cause) => return Ok(Some(Err(RowFault { line, cause }))),
        }
    }
    Ok(None)
}

struct Table {
    file: TableFile,
    kind: Kind,
    fields: Vec<(String, Column)>,
    /// The currency of amounts that have no column of their own for it.
    currency: Option<Column>,
    /// Where the word of a total may stand: in the first column, or in place of the record's own id.
    labels: Vec<Column>,
}

impl Table {
    fn of(
        file: &Rereadable,
        kind: Kind,
        encoding: TextEncoding,
        times: TimeRules,
        has_totals: bool,
    ) -> anyhow::Result<Table> {
        let [needed, _] = kind.fields();
        let file = TableFile::of(file, &TableRules { needed, dated: &DATED_FIELDS, columns: None, times, encoding })?;
        let fields = file.columns().filter_map(|column| Some((kind.field_of(&column.name)?, column)));
        let fields = fields.filter(|(field, _)| field != "timestamp").collect();
        let currency = if kind == Kind::Ads { None } else { file.column("currency")? };
        let labels = file.columns().take(1).chain(file.column(needed[0])?).filter(|_| has_totals).collect();
        let table = Table { file, kind, fields, currency, labels };
        let has_value = table.fields.iter().any(|(field, _)| field.starts_with("value"));
        ensure!(
            kind != Kind::Conversions || has_value || table.currency.is_none(),
            "nothing of {} is taken: it has a column currency and none named value, so its orders would be worth nothing: \
             name the column of amounts value, or remove the currency",
            table.file.name()
        );
        // Ads have no optional column that could be misspelt.
        if kind != Kind::Ads {
            table.file.warn_of_others(|column| table.is_read(column));
        }
        Ok(table)
    }

    fn is_read(&self, column: &Column) -> bool {
        self.kind.field_of(&column.name).is_some() || self.currency.as_ref() == Some(column)
    }

    /// An empty cell is a field that is left out.
    fn item(&self, row: &Row) -> Result<Item, RowFault> {
        let total = "looks like a total: remove the row, or pass --no-subtotals if the word is a name";
        let is_total = |text: &str| TotalLabel::of(text.as_bytes()) == Some(TotalLabel::Whole);
        for column in self.labels.iter().filter(|column| row.text(column).is_ok()) {
            row.read(column, |text| if is_total(text) { Err(total) } else { Ok(()) })?;
        }
        let mut object = json!({});
        if self.kind == Kind::Conversions {
            let time_ms = self.file.moment(row, |moment| order_time_ms(moment, &self.file.times))?;
            object["timestamp"] = format_time(time_ms).into();
        }
        for (field, column) in &self.fields {
            let Some((field, value)) = value_of(self.kind, field, column, row, &self.file.times)? else { continue };
            let place = field.splitn(FIELD_DEPTH_MAX, '.').try_fold(&mut object, |outer, part| {
                if outer.is_object() || outer.is_null() { Some(&mut outer[part]) } else { None }
            });
            let twice = || row.fault(column, "sets a field that another column sets, too");
            *place.filter(|place| place.is_null()).ok_or_else(twice)? = value;
        }
        if let Some(currency) = self.currency.as_ref().map_or(Ok(None), |column| row.value(column))? {
            for field in MONEY_FIELDS {
                if let Some(Value::Object(money)) = object.pointer_mut(&format!("/{}", field.replace('.', "/"))) {
                    money.entry("currency").or_insert_with(|| currency.to_uppercase().into());
                }
            }
        }
        Ok(Item { line: row.line, json: object.to_string() })
    }
}

/// The value of a cell, and the field that takes it. `None` for an empty cell, except that an empty `consent` is a
/// refusal.
fn value_of(
    kind: Kind,
    field: &str,
    column: &Column,
    row: &Row,
    times: &TimeRules,
) -> Result<Option<(String, Value)>, RowFault> {
    // The catalogue has the word `none` for a limit or a pacing that is switched off.
    let none =
        row.text(column)?.filter(|text| *text == "none" && kind != Kind::Conversions && !ID_FIELDS.contains(&field));
    let Some(text) = row.value(column)?.or(none).or((field == "consent").then_some("")) else { return Ok(None) };
    if MONEY_FIELDS.contains(&field) && text != "none" {
        return Ok(row.micros(column)?.map(|micros| (format!("{field}.amount_micros"), micros.to_string().into())));
    }
    let value: Value = if ID_FIELDS.contains(&field) {
        row.id(column)?.into()
    } else if DATED_FIELDS.contains(&field) && none.is_none() {
        row.read(column, |text| plain_date(text, times))?.into()
    } else if field.ends_with(".amount_micros") {
        row.whole_micros(column)?.map(|micros| micros.to_string()).into()
    } else if field.ends_with(".currency") {
        text.to_uppercase().into()
    } else if field == "tax.rate_basis_points" {
        let not_whole = |_| row.fault(column, "must be a whole number, such as 1900 for 19 percent");
        text.parse::<u32>().map_err(not_whole)?.into()
    } else {
        text.into()
    };
    Ok(Some((field.to_owned(), value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each line with its number, as JSON or with the reason why it is none. The file `names` has no totals.
    fn read(name: &str, text: &str, kind: Kind) -> anyhow::Result<Vec<String>> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join(name);
        std::fs::write(&path, text)?;
        let mut file = CatalogFile::open(&path, kind, TextEncoding::default(), TimeRules::default(), name != "names")?;
        let mut read = Vec::new();
        while let Some(item) = file.next_item()? {
            read.push(item.map_or_else(|fault| fault.to_string(), |item| format!("{} {}", item.line, item.json)));
        }
        Ok(read)
    }

    #[test]
    fn the_content_tells_a_table_from_json_lines() {
        let ad = r#"{"ad_id":"ad,1","campaign_id":"7"}"#;
        for (name, text) in [
            ("ADS.CSV", "ad_id,x,campaign_id\n\"ad,1\",y,7\n,,\n"),
            ("ads.txt", "Ad ID;Campaign ID\nad,1 ;7\n"),
            ("ads", format!("\u{feff}\r\n{ad}\r\n").as_str()),
        ] {
            assert_eq!(read(name, text, Kind::Ads).unwrap(), [format!("2 {ad}")]);
        }
        let refusal = |text: &str| read("ads", text, Kind::Ads).unwrap_err().to_string();
        assert!(refusal("ad,campaign\n1,2\n").contains("line 1: the header has no column ad_id"));
        assert!(refusal(&format!("[\n {ad}]")).contains("JSON array"));
    }

    #[test]
    fn an_empty_consent_of_a_conversion_is_sent() {
        let table = "event_id,timestamp,advertiser_id,consent\ne,1795874400,a,\n";
        let read = read("orders", table, Kind::Conversions).unwrap();
        assert!(read[0].contains(r#""consent":"""#), "{read:?}");
    }

    #[test]
    fn a_conversion_may_have_every_time_that_a_click_may_have() {
        for time in ["1795874400000", "20261128140000", "2026-11-28 15:00:00+01", "28/Nov/2026:15:00:00 +0100"] {
            let table = format!("event_id,timestamp,advertiser_id\ne,{time},a\n");
            for text in [table, json!({"timestamp": time}).to_string()] {
                let read = read("orders", &text, Kind::Conversions).unwrap();
                let sent: Value = serde_json::from_str(read[0].split_once(' ').unwrap().1).unwrap();
                assert_eq!(parse_time(sent["timestamp"].as_str().unwrap()), Some(1_795_874_400_000), "{read:?}");
            }
        }
    }

    #[test]
    fn the_dates_of_a_campaign_stay_in_its_own_zone() {
        for (written, sent) in [
            ("20261213", "2026-12-13\""),
            ("12/13/26 3:00 PM", "2026-12-13T15:00:00\""),
            ("2026-12-13 15:00", "2026-12-13 15:00\""),
            ("1795874400000", "2026-11-28T14:00:00Z"),
            ("46369", "not a time from 2000"),
        ] {
            let text = format!("campaign_id,advertiser_id,effective_from\nc,a,{written}\n");
            let read = read("campaigns", &text, Kind::Campaigns).unwrap();
            assert!(read[0].contains(sent), "{read:?}");
        }
    }

    #[test]
    fn an_ad_under_two_campaigns_is_refused_with_both_lines() {
        let table = read("ads.csv", "ad_id,campaign_id\na,1\na,1\na,2\n", Kind::Ads).unwrap();
        assert!(table[1].starts_with("3 {"), "a repeat is harmless: {table:?}");
        assert_eq!(table[2], "line 4: ad_id \"a\" has another campaign_id in line 2: remove one row");
        let lines = "{\"ad_id\":5,\"campaign_id\":1}\n{\"ad_id\":\"5\",\"campaign_id\":2}\n";
        assert!(read("ads.jsonl", lines, Kind::Ads).unwrap()[1].starts_with("line 2: ad_id \"5\" has another"));
    }

    #[test]
    fn a_complete_row_that_looks_like_a_total_is_refused_unless_it_is_declared_a_name() {
        for (kind, table) in [
            (Kind::Ads, "ad_id,campaign_id\nTotal Wine,total\nTotal,2\n"),
            (Kind::Campaigns, "name,campaign_id,advertiser_id\nSpring,a,total\nGrand total,12,3\n"),
            (Kind::Advertisers, "name,advertiser_id\nTotal Wine,a\n1,Summe\n"),
        ] {
            let [careful, literal] = ["table", "names"].map(|name| read(name, table, kind).unwrap());
            assert!(careful[0].starts_with("2 {") && careful[1].contains("--no-subtotals"), "{careful:?}");
            assert!(literal[1].starts_with("3 {"), "{literal:?}");
        }
    }

    #[test]
    fn prices_are_in_units_or_in_micros() {
        let table = "Campaign ID;advertiser_id;Cost per click;Budget.Amount Micros;budget;Currency;Remarks\n\
                     a;b;0,42;5000000;;EUR;x\n\
                     a;b;1;0.42;;EUR;x\n\
                     a;b;1;1;1;EUR;x\n";
        let read = read("campaigns.csv", table, Kind::Campaigns).unwrap();
        let money = |micros: &str| json!({"amount_micros": micros, "currency": "EUR"});
        let campaign = json!({
            "campaign_id": "a", "advertiser_id": "b", "cost_per_click": money("420000"), "budget": money("5000000"),
        });
        assert_eq!(read[0], format!("2 {campaign}"));
        assert!(
            read[1].starts_with("line 3: column Budget.Amount Micros is \"0.42\", which is not a whole"),
            "{read:?}"
        );
        assert_eq!(read[2], "line 4: column budget sets a field that another column sets, too");
    }

    #[test]
    fn a_table_can_set_every_field_of_the_http_interface() {
        let without_effect = [
            "credit_available",
            "credit_exceeded",
            "planned",
            "revision",
            "state",
            "stopped",
            "stream_clicks",
            "stream_spend",
            "warnings",
        ];
        let document = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/openapi.json")).unwrap();
        let document: Value = serde_json::from_slice(&document).unwrap();
        for (kind, schema) in [(Kind::Campaigns, "CampaignInput"), (Kind::Advertisers, "AdvertiserInput")] {
            for field in document["components"]["schemas"][schema]["properties"].as_object().unwrap().keys() {
                assert!(kind.field_of(field).is_some() || without_effect.contains(&field.as_str()), "{field}");
            }
        }
    }

    /// The rows that are sent, by the letter `s`, and those that are refused.
    fn sent_orders(rows: &[&str]) -> String {
        let rows = rows.iter().map(|row| format!("2026-12-01 10:00,a,USD,{row}\n")).collect::<String>();
        let table = format!("timestamp,advertiser_id,currency,event_id,value,retracted,article\n{rows}");
        let read = read("orders", &table, Kind::Conversions).unwrap();
        read.iter().map(|row| if row.contains("one row for each order") { 'R' } else { 's' }).collect()
    }

    #[test]
    fn an_order_with_a_row_for_each_article_is_refused_in_all_its_rows() {
        assert_eq!(sent_orders(&["o1,10,,", "o2,5,,", "o1,20,,"]), "RsR");
        assert_eq!(sent_orders(&["o1,10,,hat", "o1,10,,cap"]), "RR");
        assert_eq!(sent_orders(&["o1,10,,hat", "o1,10,,hat", "o1,,,cap", "o1,4,yes,"]), "ssss");
        let line = |micros| json!({"event_id": 1, "timestamp": 1_795_874_400, "value": {"amount_micros": micros}});
        let read = read("orders", &format!("{}\n{}\n", line(1), line(2)), Kind::Conversions).unwrap();
        assert!(read.len() == 2 && read.iter().all(|row| row.contains("one row for each order")), "{read:?}");
    }

    #[test]
    fn an_order_may_have_only_a_date_and_a_currency_in_lower_case() {
        let table = "event_id,Date (Europe/Berlin),advertiser_id,value,currency\ne,2020-12-01,a,5,usd\n";
        let sent = read("orders", table, Kind::Conversions).unwrap();
        assert!(sent[0].contains("2020-12-01T22:59:59Z") && sent[0].contains("USD"), "{sent:?}");
        let sent = read("orders", r#"{"timestamp": "2020-12-01"}"#, Kind::Conversions).unwrap();
        assert!(sent[0].contains("2020-12-01T23:59:59Z"), "{sent:?}");
    }

    #[test]
    fn a_word_for_no_value_reads_like_an_empty_cell() {
        let order = |word: &str| {
            let header = "event_id,timestamp,advertiser_id,user_id,click_id,value,currency,goal,retracted,consent";
            read("orders", &format!("{header}\ne,1795874400,a,{}\n", [word; 7].join(",")), Kind::Conversions).unwrap()
        };
        for word in ["NULL", "\\N", "undefined", "none"] {
            assert_eq!(order(word), order(""), "{word}");
        }
        let read = read("names", "advertiser_id,name,credit_limit,email\na,A,none,NULL\n", Kind::Advertisers).unwrap();
        assert!(read[0].contains(r#""credit_limit":"none""#) && !read[0].contains("email"), "{read:?}");
    }

    #[test]
    fn a_file_is_read_in_the_named_encoding_or_refused_as_a_whole() {
        for content in [&b"ad_id,campaign_id\na,1\nDvo\xf8\xe1k,1\n"[..], b"{}\n\n{\"ad_id\":\"Dvo\xf8\xe1k\"}\n"] {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, content).unwrap();
            let open = |encoding| CatalogFile::open(file.path(), Kind::Ads, encoding, TimeRules::default(), true);
            let refusal = open(TextEncoding::default()).err().unwrap().to_string();
            assert!(refusal.contains("line 3 is not valid UTF-8") && refusal.contains("--encoding"), "{refusal}");
            let mut named = open("windows-1250".parse().unwrap()).unwrap();
            let last = std::iter::from_fn(|| named.next_item().unwrap()).last().unwrap().unwrap();
            assert!(last.json.contains("Dvořák"), "{}", last.json);
        }
    }

    #[test]
    fn orders_with_a_currency_and_no_column_of_values_are_refused() {
        let table = "event_id,timestamp,advertiser_id,Revenue,currency\ne,1795874400,a,10,USD\n";
        assert!(read("orders", table, Kind::Conversions).unwrap_err().to_string().contains("none named value"));
    }
}
