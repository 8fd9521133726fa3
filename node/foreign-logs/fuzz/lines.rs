//! No log makes the reader panic or hang, rows come in the order of their lines, and pieces change nothing.
//!
//! The first byte of an input chooses the format, and the second the size of the pieces.

#![no_main]

use clicktally_foreign_logs::log_reader::{LogFault, LogFormat, LogReader, LogRow, LogRules};
use clicktally_foreign_logs::nginx_format::NginxFormat;
use clicktally_foreign_logs::rows::CsvQuotes;

const NGINX: &str = r#"$remote_addr [$time_iso8601] "$request" $status "$http_user_agent""#;

fn read(format: LogFormat, log: &[u8], piece: usize) -> Result<Vec<LogRow>, LogFault> {
    let (columns, conditions, clicks) = Default::default();
    let mut reader = LogReader::new(LogRules { format, columns, conditions, clicks })?;
    let mut rows = Vec::new();
    for piece in log.chunks(piece).map(Some).chain([None]) {
        match piece {
            Some(bytes) => reader.push(bytes),
            None => reader.end(),
        }
        while let Some(row) = reader.next_row()? {
            rows.push(row);
        }
    }
    assert_eq!(reader.place().offset, log.len() as u64, "bytes were left unread");
    Ok(rows)
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let [format, piece, log @ ..] = input else { return };
    let format = match format % 10 {
        0 => LogFormat::Csv(CsvQuotes::Doubled),
        1 => LogFormat::Csv(CsvQuotes::Backslash),
        2 => LogFormat::Jsonl,
        3 => LogFormat::Combined,
        5 => LogFormat::W3c,
        6 => LogFormat::Caddy,
        7 => LogFormat::Cloudflare,
        8 => LogFormat::Haproxy,
        9 => LogFormat::Auto(CsvQuotes::Doubled),
        _ => LogFormat::Nginx(NginxFormat::parse(NGINX).unwrap().into()),
    };
    let whole = read(format.clone(), log, usize::MAX);
    assert_eq!(whole, read(format, log, usize::from(*piece) + 1));
    let lines = whole.iter().flatten().map(|row| match row {
        LogRow::Click(click) => click.line,
        LogRow::Skipped { line, .. } => *line,
    });
    assert!(lines.is_sorted_by(|before, after| before < after));
});
