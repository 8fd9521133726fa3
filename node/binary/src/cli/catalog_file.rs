//! A file for `clicktally catalog import`, read as the JSON that the HTTP interface takes.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use anyhow::ensure;
use csv::ByteRecord;
use serde_json::{Value, json};

const NOT_UTF8: &str = "the line is not UTF-8";

pub(super) struct Item {
    /// Counted from 1.
    pub(super) line: u64,
    /// Or why the line cannot be read. The lines after it are not affected.
    pub(super) json: Result<String, String>,
}

type Items = Box<dyn Iterator<Item = io::Result<Item>> + Send>;

/// A file is CSV unless its name has another ending. `columns`: those that CSV must have; others are left out then.
pub(super) fn items(path: &Path, columns: Option<&[&str]>) -> anyhow::Result<Items> {
    let file = File::open(path)?;
    if path.extension().is_some_and(|ending| ending != "csv") { Ok(json_lines(file)) } else { table(file, columns) }
}

fn json_lines(file: File) -> Items {
    let lines = (1..).zip(BufReader::new(file).split(b'\n'));
    let filled = lines.filter(|(_, bytes)| !bytes.as_ref().is_ok_and(|bytes| bytes.trim_ascii().is_empty()));
    Box::new(
        filled.map(|(line, bytes)| Ok(Item { line, json: String::from_utf8(bytes?).map_err(|_| NOT_UTF8.into()) })),
    )
}

fn table(file: File, columns: Option<&[&str]>) -> anyhow::Result<Items> {
    let mut reader = csv::ReaderBuilder::new().flexible(true).trim(csv::Trim::Headers).from_reader(file);
    let header = reader.headers()?;
    if let Some(columns) = columns {
        let has_all = columns.iter().all(|column| header.iter().any(|name| name == *column));
        ensure!(has_all, "the first line must name the columns {}", columns.join(" and "));
    }
    let taken = |name: &str| columns.is_none_or(|columns| columns.contains(&name)).then(|| name.to_owned());
    let names: Vec<Option<String>> = header.iter().map(taken).collect();
    Ok(Box::new(reader.into_byte_records().map(move |record| {
        let record = record?;
        Ok(Item { line: record.position().map_or(0, csv::Position::line), json: row_as_json(&names, &record) })
    })))
}

/// An empty cell is a field that is left out.
fn row_as_json(names: &[Option<String>], row: &ByteRecord) -> Result<String, String> {
    if row.len() != names.len() {
        return Err(format!("the first line has {} columns, and this one has {}", names.len(), row.len()));
    }
    let mut object = json!({});
    for (name, cell) in names.iter().zip(row).filter(|(_, cell)| !cell.is_empty()) {
        let Some(name) = name else { continue };
        let field = name
            .split('.')
            .try_fold(&mut object, |outer, part| if outer.is_string() { None } else { Some(&mut outer[part]) });
        let field = field.filter(|field| field.is_null()).ok_or_else(|| format!("another column sets {name}, too"))?;
        *field = Value::from(str::from_utf8(cell).map_err(|_| NOT_UTF8)?);
    }
    Ok(object.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADS: Option<&[&str]> = Some(&["ad_id", "campaign_id"]);

    /// Each line with its number, as JSON or with the reason why it is none.
    fn read(name: &str, bytes: &[u8], columns: Option<&[&str]>) -> anyhow::Result<Vec<String>> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join(name);
        std::fs::write(&path, bytes)?;
        let shown = |Item { line, json: Ok(text) | Err(text) }| format!("{line} {text}");
        Ok(items(&path, columns)?.map(|item| shown(item.unwrap())).collect())
    }

    #[test]
    fn a_table_and_json_lines_name_the_same_ads() {
        let ad = r#"{"ad_id":"ad,1","campaign_id":"7"}"#;
        assert_eq!(read("ads.csv", b"ad_id,x,campaign_id\n\"ad,1\",y,7\n\n", ADS).unwrap(), [format!("2 {ad}")]);
        assert_eq!(read("ads.jsonl", format!("\n{ad}\n").as_bytes(), ADS).unwrap(), [format!("2 {ad}")]);
        assert!(read("ads.csv", b"ad,campaign\n1,2\n", ADS).unwrap_err().to_string().contains("ad_id and campaign_id"));
    }

    #[test]
    fn a_bad_row_is_named_and_the_next_one_is_read() {
        let table = b"budget,budget.currency\n1\n,\xff\n5,USD\n,USD\n";
        let expected = [
            "2 the first line has 2 columns, and this one has 1",
            "3 the line is not UTF-8",
            "4 another column sets budget.currency, too",
            r#"5 {"budget":{"currency":"USD"}}"#,
        ];
        assert_eq!(read("campaigns.csv", table, None).unwrap(), expected);
    }
}
