//! The logs of web servers, proxies and CDNs: each gives the same click, with its format named or detected.

use proptest::prelude::*;

use crate::click_row::{ClickRow, ClickRules};
use crate::columns::Columns;
use crate::conditions::Conditions;
use crate::log_reader::{LogFault, LogFormat, LogReader, LogRow, LogRules};
use crate::nginx_format::NginxFormat;
use crate::rows::CsvQuotes;

const AUTO: LogFormat = LogFormat::Auto(CsvQuotes::Doubled);
/// 2026-12-20T10:00:00Z.
const TIME_MS: u64 = 1_797_760_800_000;
const AGENT: &str = "Mozilla/5.0 (X11)";
/// The visitor tries to replace what the server knows.
const QUERY: &str = "ad_id=red%20shoes&campaign_id=7&ip_address=198.51.100.1&timestamp=1";

/// Each log ends with its click. The lines before it are no clicks, and no faults.
fn logs() -> Vec<(LogFormat, String)> {
    let fields = "#Version: 1.0\n#Fields: date time c-ip cs-method cs-uri-stem sc-status cs(User-Agent) cs-uri-query";
    let twice = QUERY.replace('%', "%25");
    let proxied = "fe~ be/s1 0/0/0/1/1 302 100 - - ---- 1/1/0/0/0 0/0";
    let request = format!(
        r#""request":{{"client_ip":"203.0.113.5","method":"GET","uri":"/c?{QUERY}","headers":{{"User-Agent":["{AGENT}"]}}}},"status":302"#
    );
    let logs = [
        (
            LogFormat::W3c,
            format!("{fields}\n2026-12-20\t10:00:00\t203.0.113.5\tGET\t/c\t302\tMozilla/5.0%20(X11)\t{twice}"),
        ),
        (
            LogFormat::W3c,
            format!(
                "#Software: IIS\r\n{fields}\r\n2026-12-20 10:00:00 203.0.113.5 GET /c 302 Mozilla/5.0+(X11) {QUERY}\r"
            ),
        ),
        (
            LogFormat::W3c,
            format!(
                "#Fields: date time c-ip cs-uri cs(User-Agent)\n2026-12-20 10:00:00 203.0.113.5 /c?{QUERY} \"{AGENT}\""
            ),
        ),
        (
            LogFormat::Caddy,
            format!(
                "{{\"ts\":1,\"msg\":\"serving\"}}\n{{\"ts\":1797760800,\"logger\":\"http.handlers.reverse_proxy\",\"msg\":\"upstream roundtrip\",{request}}}\n{{\"ts\":1797760800.0,\"logger\":\"http.log.access.log0\",{request}}}"
            ),
        ),
        (
            LogFormat::Cloudflare,
            format!(
                r#"{{"EdgeStartTimestamp":1797760800000000000,"ClientIP":"203.0.113.5","ClientRequestURI":"/c?{QUERY}","ClientRequestUserAgent":"{AGENT}","EdgeResponseStatus":302}}"#
            ),
        ),
        (
            LogFormat::Haproxy,
            format!(
                "Dec 20 09:00:00 lb haproxy[1]: Proxy fe started.\nDec 20 10:00:00 lb haproxy[1]: 203.0.113.5:40000 [20/Dec/2026:10:00:00.000] {proxied} \"GET /c?{QUERY} HTTP/1.1\""
            ),
        ),
        (
            LogFormat::Haproxy,
            format!(
                "2026-12-20T11:00:00.1+01:00 lb haproxy[1]: 203.0.113.5:40000 [20/Dec/2026:11:00:00.000] {proxied} \"GET https://ads.example/c?{QUERY} HTTP/2.0\" 0/0/0/0/0 ads.example/TLSv1.3"
            ),
        ),
        (
            LogFormat::Combined,
            format!("203.0.113.5 - - [20/Dec/2026:10:00:00 +0000] \"GET /c?{QUERY} HTTP/1.1\" 302 0 \"-\" \"{AGENT}\""),
        ),
        (
            LogFormat::Jsonl,
            format!(
                r#"{{"timestamp":{TIME_MS},"ad_id":"red shoes","campaign_id":7,"ip_address":"203.0.113.5","user_agent":"{AGENT}","path":"/c"}}"#
            ),
        ),
        (
            LogFormat::Csv(CsvQuotes::Doubled),
            format!(
                "Clicks of December\ntimestamp;ad_id;campaign_id;ip_address;user_agent;path\n{TIME_MS};red shoes;7;203.0.113.5;{AGENT};/c"
            ),
        ),
    ];
    logs.into_iter().map(|(format, log)| (format, log + "\n")).collect()
}

fn reader(format: LogFormat, columns: &[&str], conditions: &[&str]) -> LogReader {
    let columns = Columns::parse(columns.iter().copied()).unwrap();
    let conditions = Conditions::parse(conditions.iter().copied()).unwrap();
    LogReader::new(LogRules { format, columns, conditions, clicks: ClickRules::default() }).unwrap()
}

/// As a watcher reads: the log has no end.
fn follow(reader: &mut LogReader, log: &[u8], piece: usize) -> Result<Vec<LogRow>, LogFault> {
    let mut rows = Vec::new();
    for piece in log.chunks(piece) {
        reader.push(piece);
        while let Some(row) = reader.next_row()? {
            rows.push(row);
        }
    }
    Ok(rows)
}

fn only_click(mut reader: LogReader, log: &str) -> ClickRow {
    let mut rows = follow(&mut reader, log.as_bytes(), 7).unwrap();
    let Some(LogRow::Click(click)) = rows.pop() else { panic!("{log} does not end with a click") };
    assert!(rows.iter().all(|row| matches!(row, LogRow::Skipped { reason, .. } if !reason.is_fault())), "{rows:?}");
    click
}

#[test]
fn every_format_gives_the_same_click_whether_it_is_named_or_detected() {
    for (format, log) in logs() {
        let click = only_click(reader(format.clone(), &[], &["path=/c"]), &log);
        let read =
            (click.time_ms, click.ad.written(), click.campaign.as_ref().map(|id| id.id), click.ip_address.as_str());
        assert_eq!(read, (TIME_MS, "red shoes".to_owned(), Some(7), "203.0.113.5"), "{log}");
        assert_eq!(click.user_agent, if format == LogFormat::Haproxy { "" } else { AGENT }, "{log}");
        assert_eq!(only_click(reader(AUTO, &[], &["path=/c"]), &log), click);
    }
}

#[test]
fn a_failed_request_is_no_click_in_any_format() {
    for (_, log) in logs().into_iter().filter(|(_, log)| log.contains("302")) {
        let rows = follow(&mut reader(AUTO, &[], &[]), log.replace("302", "404").as_bytes(), 64).unwrap();
        assert!(
            matches!(rows.last(), Some(LogRow::Skipped { reason, .. }) if reason.group() == "no click by its status"),
            "{log}"
        );
    }
}

#[test]
fn a_broken_first_line_is_reported_and_an_unknown_format_names_the_remedy() {
    let log = "0 \"-\" \"x\"\n203.0.113.5 - - [20/Dec/2026:10:00:00 +0000] \"GET /c?ad_id=7 HTTP/1.1\" 302 0\n";
    let rows = follow(&mut reader(AUTO, &[], &[]), log.as_bytes(), 5).unwrap();
    assert!(
        matches!(&rows[..], [LogRow::Skipped { line: 1, reason }, LogRow::Click(_)] if reason.is_fault()),
        "{rows:?}"
    );

    let mut unknown = reader(AUTO, &[], &[]);
    unknown.push(b"203.0.113.5 [2026-12-20T10:00:00+00:00] GET /c?ad_id=7 302\n");
    unknown.end();
    assert!(unknown.next_row().unwrap_err().to_string().contains("--log-format"));
}

#[test]
fn a_resumed_w3c_log_has_the_fields_of_its_newest_directive() {
    let before = "#Fields: date time cs-uri-query\n2026-12-20 10:00:00 ad_id=1\n#Fields: cs-uri-query date time\n";
    let mut resumed = reader(AUTO, &[], &[]);
    for line in before.split_inclusive('\n') {
        assert!(resumed.needs_header());
        follow(&mut resumed, line.as_bytes(), 64).unwrap();
    }
    resumed.go_on_at(resumed.place());
    assert_eq!(only_click(resumed, "ad_id=2 2026-12-20 10:00:00\n").ad.id, 2);
}

#[test]
fn haproxy_gives_its_captured_headers_and_reports_a_line_that_was_cut() {
    let line = "2001:db8::1:443 [20/Dec/2026:10:00:00.123] fe be/s1 0/0/0/1/1 302 1 - - ---- 1/1/0/0/0 0/0 {ads.example|a #22b#22} \"GET /c?ad_id=7";
    let click = only_click(reader(AUTO, &["user_agent=capture2"], &[]), &format!("{line} HTTP/1.1\"\n"));
    assert_eq!(
        (click.time_ms, click.ip_address.as_str(), click.user_agent.as_str()),
        (TIME_MS + 123, "2001:db8::1", "a \"b\"")
    );
    let cut = crate::haproxy_row::parse(format!("haproxy[1]: {line}").as_bytes()).unwrap_err();
    assert!(cut.is_fault() && cut.to_string().contains("cut off"), "{cut}");
}

#[test]
fn nginx_has_the_query_once_from_whichever_variables_hold_it() {
    for (variables, values, columns) in [
        ("\"$request_uri\"", "\"/c?ad_id=a+b\"", &[][..]),
        ("$scheme://$host$request_uri", "https://ads.example/c?ad_id=a+b", &[]),
        ("$uri$is_args$args", "/c?ad_id=a+b", &[]),
        ("\"$args\" \"$request\"", "\"ad_id=a+b\" \"GET /c?ad_id=a+b HTTP/1.1\"", &[]),
        ("\"$request\" \"$args\" $request_uri", "\"GET /c?ad_id=a+b HTTP/1.1\" \"-\" /c?ad_id=a+b", &[]),
        ("$uri $arg_ad_id $arg_campaign_id", "/c a%20b -", &[]),
        ("$request_uri $arg_ad_id", "/c?ad_id=a+b a+b", &[]),
        ("$request_uri \"$upstream_http_ad\"", "/c?ad_id=other \"a b\"", &["ad_id=upstream_http_ad"]),
    ] {
        let format = LogFormat::Nginx(NginxFormat::parse(&format!("$msec {variables}")).unwrap().into());
        let click = only_click(reader(format, columns, &["path=/c"]), &format!("1797760800.000 {values}\n"));
        assert_eq!((click.ad.written().as_str(), click.campaign), ("a b", None), "{variables}");
    }
}

proptest! {
    #[test]
    fn a_damaged_log_is_read_alike_in_pieces_of_any_size(
        (format, log) in prop::sample::select(logs()),
        changes in prop::collection::vec((any::<prop::sample::Index>(), prop::sample::select(b"\" \t\n[]{}#%?:\xff".to_vec())), 0..6),
        piece in 1_usize..40,
    ) {
        let mut log = log.into_bytes();
        for (place, byte) in changes {
            *place.get_mut(&mut log) = byte;
        }
        for format in [format, AUTO] {
            let read = |piece| follow(&mut reader(format.clone(), &[], &[]), &log, piece);
            prop_assert_eq!(read(piece), read(usize::MAX));
        }
    }
}
