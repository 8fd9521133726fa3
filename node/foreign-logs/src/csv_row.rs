//! A table of clicks: its header is checked against `--columns` and `--where`, and its rows become fields.

use std::borrow::Cow;

use thiserror::Error;

use crate::click_count;
use crate::columns::{Columns, ColumnsFault, FIELDS};
use crate::conditions::{ConditionFault, Conditions};
use crate::fields::{FieldValue, Fields};
use crate::header::{Header, HeaderSearch, NoHeader};
use crate::rows::{CsvQuotes, RawRow, RowCutter};
use crate::skip::{FieldFault, Shown, SkipReason};
use crate::time_rules::TimeRules;
use clicktally_proto::text::cell;

/// The fields that a spreadsheet may have taken for numbers.
const ID_FIELDS: [&str; 4] = ["ad_id", "campaign_id", "event_id", "user_id"];

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum HeaderFault {
    #[error(transparent)]
    Unreadable(#[from] NoHeader),
    #[error("line {0}: {1}")]
    Columns(u64, ColumnsFault),
    #[error("line {0}: {1}")]
    Condition(u64, ConditionFault),
}

/// A column under a name by which it is asked for.
#[derive(Debug)]
struct Named {
    name: String,
    place: usize,
    is_id: bool,
}

#[derive(Debug)]
pub struct CsvRows {
    columns: Columns,
    conditions: Conditions,
    search: HeaderSearch,
    header: Option<Header>,
    named: Vec<Named>,
}

impl CsvRows {
    pub fn new(quotes: CsvQuotes, columns: &Columns, conditions: &Conditions) -> CsvRows {
        let search = HeaderSearch::new(columns.needed(), quotes);
        CsvRows { columns: columns.clone(), conditions: conditions.clone(), search, header: None, named: Vec::new() }
    }

    pub fn has_header(&self) -> bool {
        self.header.is_some()
    }

    /// Adds what the header shows of the times, once there is one.
    pub fn complete(&self, times: &mut TimeRules) {
        let Some(header) = &self.header else { return };
        let name = |ours| {
            let column = self.named.iter().find(|named| self.columns.theirs(ours) == Some(&named.name))?;
            Some(header.names[column.place].as_str())
        };
        times.take_header(header.zone, name("timestamp"), name("hour"));
    }

    /// Takes each row until [`CsvRows::has_header`], and then tells the cutter the separator.
    pub fn read_header(&mut self, row: &RawRow, cutter: &mut RowCutter) -> Result<(), HeaderFault> {
        let Some(header) = self.search.offer(row)? else { return Ok(()) };
        cutter.separate_by(header.separator);
        self.accept(header)
    }

    /// No more rows follow. Fails if there were rows, but no header.
    pub fn end(&mut self) -> Result<(), HeaderFault> {
        self.search.end()?.map_or(Ok(()), |header| self.accept(header))
    }

    pub fn parse(&mut self, row: &[u8]) -> Result<Fields<'_>, SkipReason> {
        let cells = self.header.as_mut().ok_or(SkipReason::Header)?.cells(row)?;
        let mut fields = Fields::default();
        for Named { name, place, is_id } in &self.named {
            let cell = cells.get(*place).cloned().unwrap_or_default();
            fields.push(Cow::Borrowed(name), if *is_id { id_value(cell) } else { FieldValue::of(cell) });
        }
        Ok(fields)
    }

    fn accept(&mut self, header: Header) -> Result<(), HeaderFault> {
        let columns = &self.columns;
        columns.check_header(&header.names).map_err(|fault| HeaderFault::Columns(header.line, fault))?;
        let mut names: Vec<(String, usize)> = header.names.iter().cloned().zip(0..).collect();
        // A column that spells its name otherwise is there under both spellings.
        let filtered = self.conditions.fields().filter(|field| !columns.is_mapped(field));
        let aliases = FIELDS.into_iter().filter_map(|ours| columns.theirs(columns.alias(ours)?));
        for asked in columns.asked().chain(aliases).chain(filtered) {
            if let [place] = columns.places(&header.names, asked)[..]
                && names.iter().all(|(name, _)| name != asked)
            {
                names.push((asked.to_owned(), place));
            }
        }
        let spellings: Vec<String> = names.iter().map(|(name, _)| name.clone()).collect();
        let checked = self.conditions.check_header(&spellings, columns);
        checked.map_err(|fault| HeaderFault::Condition(header.line, fault))?;
        let checked = click_count::check_header(&spellings, columns, &|name| self.conditions.names(name));
        checked.map_err(|fault| HeaderFault::Columns(header.line, fault))?;
        let is_id = |name: &str| ID_FIELDS.iter().any(|ours| columns.theirs(ours) == Some(name));
        self.named = names.into_iter().map(|(name, place)| Named { is_id: is_id(&name), name, place }).collect();
        self.header = Some(header);
        Ok(())
    }
}

fn id_value(bytes: Cow<'_, [u8]>) -> FieldValue<'_> {
    match str::from_utf8(bytes.trim_ascii()).map_or(Ok(()), cell::check_id) {
        Ok(()) => FieldValue::of(bytes),
        Err(fault) => FieldValue::Fault(FieldFault::Cell(Shown::of(&bytes), fault)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log_place::LogPlace;
    use crate::rows::RowEnd;

    /// The values of our fields in one row.
    fn values(mappings: &[&str], header: &str, row: &str, ours: &[&str]) -> Vec<String> {
        let columns = Columns::parse(mappings.iter().copied()).unwrap();
        let mut rows = CsvRows::new(CsvQuotes::Doubled, &columns, &Conditions::default());
        let mut cutter = RowCutter::new(RowEnd::Csv(CsvQuotes::Doubled), LogPlace::START);
        rows.read_header(&RawRow { line: 1, bytes: Ok(header.into()) }, &mut cutter).unwrap();
        let fields = rows.parse(row.as_bytes()).unwrap();
        let text = |ours: &&str| match columns.value(ours, &fields) {
            FieldValue::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            FieldValue::Fault(fault) => fault.to_string(),
            other => format!("{other:?}"),
        };
        ours.iter().map(text).collect()
    }

    #[test]
    fn an_exact_name_wins_over_another_spelling_and_a_column_that_is_left_out_stays_out() {
        let header = "When,AD_ID,Country,country,Region,event_id";
        let ours = ["timestamp", "ad_id", "country", "region", "event_id"];
        let read = values(&["timestamp=when", "=Region"], header, "1,7,Germany,DE,north, e1", &ours);
        assert_eq!(read, ["1", "7", "DE", "Absent", " e1"], "a click's id derives from the event id as it is written");
    }

    #[test]
    fn an_id_that_a_spreadsheet_has_changed_is_a_fault_of_its_field() {
        let (header, row) = ("timestamp,ad_id,Campaign_ID,id", "1790000000.0,7,1201.0,1.79860E+15");
        let read = values(&["event_id=id"], header, row, &["timestamp", "campaign_id", "event_id"]);
        assert_eq!(read[0], "1790000000.0");
        assert!(read[1].starts_with("is \"1201.0\", which is an id that was saved as a decimal"), "{read:?}");
        assert!(read[2].starts_with("is \"1.79860E+15\", which a spreadsheet has rounded"), "{read:?}");
    }
}
