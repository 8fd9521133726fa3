//! Samples of each kind of file, saved again in every ordinary way, read like the clean ones.

use std::io::Write;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use clicktally_foreign_logs::log_reader::{LogFormat, LogRow, LogRules};
use clicktally_foreign_logs::rows::CsvQuotes;
use clicktally_foreign_logs::time_rules::TimeRules;
use flate2::write::GzEncoder;

use super::{LogFile, Rereadable, TableFile, TableRules};

const TABLE: [[&str; 6]; 3] = [
    ["timestamp", "ad_id", "campaign_id", "event_id", "user_agent", "price"],
    ["1790000000", "café", "1201", "e1", "Mozilla (a; \"b\", c)", "0.42"],
    ["1790000001", "boots", "1305", "e2", "Œil €", "1234.50"],
];
const JSON_LINES: &str = r#"{"timestamp":1790000000,"ad_id":"café","campaign_id":1201,"event_id":"e1","user_agent":"Mozilla (a; \"b\", c)"}

{"timestamp":1790000001,"ad_id":"boots","campaign_id":1305,"event_id":"e2","user_agent":"Œil €"}
"#;
const ACCESS_LOG: &str = r#"192.0.2.1 - - [21/Sep/2026:14:13:20 +0000] "GET /c?ad_id=caf%C3%A9&campaign_id=1201&event_id=e1 HTTP/1.1" 302 0 "-" "Mozilla (a; \"b\", c)"
192.0.2.1 - - [21/Sep/2026:14:13:21 +0000] "GET /c?ad_id=boots&campaign_id=1305&event_id=e2 HTTP/1.1" 302 0 "-" "\xC5\x92il \xE2\x82\xAC"
"#;
const CLICKS: [&str; 2] = ["1790000000000 café 1201 e1 Mozilla (a; \"b\", c)", "1790000001000 boots 1305 e2 Œil €"];

type Cells = Vec<Vec<String>>;

/// Changes of a table that keep its meaning.
const LAYOUTS: [fn(&mut Cells); 10] = [
    |_| {},
    |rows| rows[0].iter_mut().for_each(|name| *name = format!("{} ", name.to_uppercase())),
    |rows| rows[0].iter_mut().for_each(|name| *name = name.replace('_', " ")),
    |rows| drop(rows.splice(0..0, [vec!["Ad report".into()], vec!["May 1, 2026".into(), String::new()], vec![]])),
    |rows| drop(rows.splice(2..2, [vec![], vec![String::new(); 6]])),
    |rows| rows.iter_mut().for_each(|row| row.reverse()),
    |rows| rows.iter_mut().for_each(|row| row.extend(["Two\nlines".into(), String::new()])),
    |rows| rows.iter_mut().skip(1).for_each(|row| row[1].push(' ')),
    |rows| (rows[1][5], rows[2][5]) = ("0,42".into(), "1.234,50".into()),
    |rows| rows.insert(2, rows[0].clone()),
];

/// The table in each layout and dialect.
fn tables() -> Vec<String> {
    let mut texts = Vec::new();
    for layout in LAYOUTS {
        let mut rows: Cells = TABLE.iter().map(|row| row.map(str::to_owned).to_vec()).collect();
        layout(&mut rows);
        for (separator, quotes_all) in [(",", false), (";", false), ("\t", false), (", ", false), (";", true)] {
            let written = |cell: &String| {
                let needs_quotes = quotes_all || cell.contains(['"', '\n']) || cell.contains(&separator[..1]);
                if needs_quotes { format!("\"{}\"", cell.replace('"', "\"\"")) } else { cell.clone() }
            };
            let line = |row: &Vec<String>| row.iter().map(written).collect::<Vec<_>>().join(separator) + "\n";
            texts.push(rows.iter().map(line).collect());
        }
    }
    texts
}

/// The text with each line end and in each encoding that needs no option. The compressions take turns.
fn saved(text: &str, line_ends: &[&str]) -> Vec<Vec<u8>> {
    let mut files: Vec<Vec<u8>> = Vec::new();
    for text in line_ends.iter().map(|end| text.trim_end_matches('\n').replace('\n', end)) {
        let marked = format!("\u{feff}{text}\r\n");
        files.push(marked.encode_utf16().flat_map(u16::to_le_bytes).collect());
        files.push(marked.encode_utf16().flat_map(u16::to_be_bytes).collect());
        files.extend([marked.into_bytes(), text.into_bytes()]);
    }
    let packed = |(turn, bytes): (usize, Vec<u8>)| match turn % 5 {
        1 => bytes.chunks(100).flat_map(gzip).collect(),
        3 => bytes.chunks(100).flat_map(zstd_frame).collect(),
        _ => bytes,
    };
    files.into_iter().enumerate().map(packed).collect()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn zstd_frame(bytes: &[u8]) -> Vec<u8> {
    zstd::bulk::compress(bytes, 1).unwrap()
}

/// Calls `read` with the path of a pipe that holds the bytes.
fn piped<T>(bytes: &[u8], read: impl FnOnce(&Path) -> T) -> T {
    let (reader, mut writer) = std::io::pipe().unwrap();
    writer.write_all(bytes).unwrap();
    drop(writer);
    read(&PathBuf::from(format!("/dev/fd/{}", reader.as_raw_fd())))
}

fn clicks(path: &Path, format: LogFormat) -> anyhow::Result<Vec<String>> {
    let (columns, conditions, clicks) = Default::default();
    let mut log = LogFile::open(path.to_owned(), LogRules { format, columns, conditions, clicks })?;
    let mut read = Vec::new();
    while let Some(row) = log.next_row()? {
        match row {
            LogRow::Click(row) => {
                let (ad, campaign) = (row.ad.written(), row.campaign.as_ref().unwrap().written());
                read.push(format!("{} {ad} {campaign} {} {}", row.time_ms, row.event_id, row.user_agent));
            }
            LogRow::Skipped { line, reason, .. } => anyhow::ensure!(!reason.is_fault(), "line {line}: {reason}"),
        }
    }
    Ok(read)
}

/// Each row's ad and price, or its fault.
fn prices(path: &Path) -> anyhow::Result<Vec<String>> {
    let mut table = TableFile::open(path, &["ad_id", "price"])?;
    let (ad, price) = (table.needed_column("ad_id")?, table.needed_column("price")?);
    let mut read = Vec::new();
    while let Some(row) = table.next_row()? {
        let shown = row.and_then(|row| Ok(format!("{} {}", row.id(&ad)?.unwrap(), row.micros(&price)?.unwrap())));
        read.push(shown.unwrap_or_else(|fault| fault.to_string()));
    }
    Ok(read)
}

#[test]
fn a_table_reads_the_same_however_it_is_saved() {
    for text in tables() {
        for (way, file) in saved(&text, &["\n", "\r\n", "\r", "\r\r\n"]).iter().enumerate() {
            let read = piped(file, |path| clicks(path, LogFormat::Csv(CsvQuotes::Doubled)));
            assert_eq!(read.unwrap_or_else(|error| vec![format!("{error:#}")]), CLICKS, "way {way} of {text}");
            let read = piped(file, prices).unwrap_or_else(|error| vec![format!("{error:#}")]);
            assert_eq!(read, ["café 420000", "boots 1234500000"], "way {way} of {text}");
        }
    }
}

#[test]
fn a_log_reads_the_same_however_it_is_saved() {
    for (format, text) in [(LogFormat::Jsonl, JSON_LINES), (LogFormat::Combined, ACCESS_LOG)] {
        for (way, file) in saved(text, &["\n", "\r\n", "\r"]).iter().enumerate() {
            let read = piped(file, |path| clicks(path, format.clone()));
            assert_eq!(read.unwrap_or_else(|error| vec![format!("{error:#}")]), CLICKS, "way {way} of {text}");
        }
    }
}

#[test]
fn a_footer_gives_local_times_their_zone_and_a_column_of_zones_needs_the_option() {
    let first_time = |time: &str, zone: &str, footer: &str| {
        let rows = format!("{time},a,c,e,{zone}\n").repeat(1_500);
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("timestamp,ad_id,campaign_id,event_id,Time Zone\n{rows}{footer}")).unwrap();
        let read = clicks(file.path(), LogFormat::Auto(CsvQuotes::Doubled));
        read.map_or_else(|error| error.to_string(), |clicks| clicks[0][..10].to_owned())
    };
    for (time, zone, footer) in [
        ("2026-12-01 15:00", "", "Time zone,Europe/Berlin"),
        ("2026-12-01 15:00", "Asia/Tokyo", "\nTime zone:,UTC+01:00,,,\n"),
        ("2026-12-01 15:00", "", "All times are in Europe/Berlin."),
        ("2026-12-01 14:00", "UTC", ""),
        ("2026-12-01 14:00Z", "Asia/Tokyo", ""),
    ] {
        assert_eq!(first_time(time, zone, footer), "1796133600", "{time} {zone} {footer}");
    }
    for (zone, footer) in [
        ("Europe/Berlin", ""),
        ("", "\nAll times are in PST"),
        ("", "Time zone,Asia/Tokyo\n2026-12-01 15:00,a,c,e,\nTime zone,Europe/Berlin"),
    ] {
        assert!(first_time("2026-12-01 15:00", zone, footer).contains("pass --time-zone"), "{zone} {footer}");
    }
}

#[test]
fn a_damaged_row_is_named_with_line_column_and_cause_and_the_next_one_is_read() {
    let table =
        b"ad_id;Price;title\na;1;\"Big sale\n1201.0;1;\nb;1,234;\n\xcf\xf0\xe8\xe2;1;\nc;1\nd;1;5\" screen\ne;2;\n";
    let expected = [
        "line 2: the row is not valid CSV: the quote in column 3 is not closed",
        "line 3: column ad_id is \"1201.0\", which is an id that was saved as a decimal",
        "line 4: column Price is \"1,234\", which may have a thousands separator",
        "line 5: column ad_id is not valid UTF-8",
        "line 6: the row has 2 fields, and the header has 3",
        "d 1000000",
        "e 2000000",
    ];
    let read = piped(table, prices).unwrap();
    assert_eq!(read.len(), expected.len(), "{read:#?}");
    assert!(read.iter().zip(expected).all(|(read, expected)| read.starts_with(expected)), "{read:#?}");
}

#[test]
fn a_file_that_cannot_be_read_is_refused_with_its_cause() {
    let table = b"ad_id,price\na,1\n";
    let cut = |packed: Vec<u8>| packed[..packed.len() - 5].to_vec();
    for (file, expected) in [
        (b"\n,,\n".to_vec(), "is empty"),
        (b"Report\nad;cost\na;1\n".to_vec(), "line 2: the header has no column ad_id; it has ad, cost"),
        (b"ad_id,Price,PRICE\n".to_vec(), "line 1: columns 2 and 3 are both named price"),
        (b"\"ad_id,price\na,1\n".to_vec(), "line 1: the row is not valid CSV: the quote in column 1"),
        (b"PK\x03\x04\x14".to_vec(), "save the sheet as CSV"),
        (cut(gzip(table)), "gzip data may be damaged or cut short"),
        (cut(zstd_frame(table)), "zstd data may be damaged or cut short"),
    ] {
        let error = format!("{:#}", piped(&file, prices).unwrap_err());
        assert!(error.contains("/dev/fd/") && error.contains(expected), "{error}");
    }
}

#[test]
fn a_log_has_one_hash_whether_it_is_plain_compressed_or_piped_and_while_it_grows() {
    const SHA256_OF_ABC: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(b"abc").unwrap();
    let growing = Rereadable::open(file.path()).unwrap();
    file.write_all(b"d").unwrap();
    for log in [growing, piped(&gzip(b"abc"), Rereadable::open).unwrap()] {
        assert_eq!([log.sha256().unwrap(), log.sha256().unwrap()], [SHA256_OF_ABC; 2]);
    }
}

fn saved_file(content: impl AsRef<[u8]>) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    file
}

#[test]
fn a_report_or_a_log_with_other_events_is_refused_as_a_whole() {
    let refusal =
        |text: &str| clicks(saved_file(text).path(), LogFormat::Auto(CsvQuotes::Doubled)).unwrap_err().to_string();
    let table = |name: &str, first: &str, last: &str| {
        let rows = format!("1790000000,a,c,{first}\n").repeat(1_500);
        format!("timestamp,ad_id,campaign_id,{name}\n{rows}1790000000,a,c,{last}\n")
    };
    assert!(refusal(&table("Clicks", "1", "12")).contains("line 1502: Clicks is \"12\""));
    assert!(refusal(&table("Activity", "view", "Click")).contains("--where 'Activity=Click'"));
    let line = |kind| format!("{{\"timestamp\":1790000000,\"ad_id\":1,\"campaign_id\":1,\"type\":\"{kind}\"}}\n");
    assert!(refusal(&(line("click") + &line("impression"))).contains("--where 'type=click'"));
    assert!(clicks(saved_file(table("type", "click", "Click")).path(), LogFormat::Csv(CsvQuotes::Doubled)).is_ok());
}

#[test]
fn a_row_that_ends_on_a_later_day_is_refused() {
    let days = |text: &str, date: Option<&str>| {
        let times = TimeRules { date: date.map(|date| date.parse().unwrap()), ..TimeRules::default() };
        let rules = TableRules { needed: &["timestamp", "count"], times, ..TableRules::default() };
        let mut table = TableFile::of(&Rereadable::open(saved_file(text).path()).unwrap(), &rules).unwrap();
        let mut read = Vec::new();
        while let Some(row) = table.next_row().unwrap() {
            read.push(table.moment(&row.unwrap(), Ok).map_or_else(|fault| fault.cause, |moment| moment.to_string()));
        }
        read
    };
    let read = days("Reporting starts,Reporting ends,count\n2026-12-01,2026-12-01,1\n2026-12-01,2026-12-31,1\n", None);
    assert!(read[0] == "2026-12-01" && read[1].starts_with("column Reporting ends is on a later day"), "{read:?}");
    assert_eq!(days("Banner,count\na,1\n", Some("2026-12-01")), ["2026-12-01"]);
    assert_eq!(days("Hour,count\n15:00 - 15:59,1\n", Some("2026-12-01")), ["2026-12-01T15:00:00"]);
}

#[test]
fn a_table_of_clicks_in_another_encoding_is_refused_as_a_whole() {
    let utf16 = Vec::from_iter("timestamp,ad_id\n1790000000,a\n".encode_utf16().flat_map(u16::to_le_bytes));
    for content in [&b"timestamp,ad_id\n1790000000,a\n1790000000,caf\xe9\n"[..], &utf16] {
        let refusal = clicks(saved_file(content).path(), LogFormat::Auto(CsvQuotes::Doubled)).unwrap_err().to_string();
        assert!(refusal.contains("is not valid UTF-8") && refusal.contains("--encoding"), "{refusal}");
    }
}
