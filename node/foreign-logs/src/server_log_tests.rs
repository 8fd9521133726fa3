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
    let cloudfront_json = format!(
        r#"{{"date":"2026-12-20","time":"10:00:00","c-ip":"203.0.113.5","cs-method":"GET","cs-uri-stem":"/c","sc-status":"302","cs(User-Agent)":"Mozilla/5.0%20(X11)","cs-uri-query":"{twice}"}}"#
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
        (LogFormat::W3c, cloudfront_json.clone()),
        (LogFormat::Jsonl, cloudfront_json),
        (
            LogFormat::Jsonl,
            format!(
                r#"{{"msec":1797760799.5,"request":"GET / HTTP/1.1","status":200}}
{{"time_local":"20/Dec/2026:10:00:00 +0000","remote_addr":"203.0.113.5","request":"GET /c?{QUERY} HTTP/1.1","status":"302","http_user_agent":"{AGENT}"}}"#
            ),
        ),
        (
            LogFormat::Jsonl,
            format!(
                r#"{{"msec":1797760800.000,"remote_addr":"203.0.113.5","uri":"/c","args":"{QUERY}","status":302,"user_agent":"{AGENT}"}}"#
            ),
        ),
        (
            LogFormat::Jsonl,
            format!(
                r#"{{"ClientHost":"203.0.113.5","DownstreamStatus":302,"RequestMethod":"GET","RequestPath":"/c?{QUERY}","StartUTC":"2026-12-20T10:00:00.000000123Z","request_User-Agent":"{AGENT}"}}"#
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

#[test]
fn nginx_s_json_with_an_ad_of_its_own_is_an_access_log_whose_query_changes_no_identity() {
    let line = r#"{"t":1797760800,"ad_id":"7","remote_addr":"10.0.0.1","xff":"203.0.113.5","status":"302","args":"event_id=e&campaign_id=3"}"#;
    let lines =
        [line.replace("302", "301"), line.to_owned(), line.replace("302", "404"), line.replace("\"7\"", "\"\"")];
    let clicks = clicks_of(reader(AUTO, &["timestamp=t", "ip_address=xff"], &[]), &(lines.join("\n") + "\n"));
    let [click] = &clicks[..] else { panic!("{clicks:?}") };
    assert_eq!((click.has_own_event_id, &click.campaign, click.ip_address.as_str()), (false, &None, "203.0.113.5"));
    let of_a_shop = r#"{"timestamp":1797760800,"ad_id":7,"request":"r-1","status":"paid","method":"card"}"#;
    assert_eq!(outcome(AUTO, &[], of_a_shop), "click");
}

#[test]
fn json_with_keys_of_one_s_own_is_read_by_its_log_format() {
    let format = NginxFormat::parse(r#"{"t":"$msec","ua":"$http_user_agent","url":"$request_uri"}"#).unwrap();
    let line = r#"{"t":"1797760800.000","ua":"a \",\"b\\","url":"/c?ad_id=7"}"#;
    let click = only_click(reader(LogFormat::Nginx(format.into()), &[], &[]), &format!("{line}\n"));
    assert_eq!((click.ad.id, click.user_agent.as_str()), (7, r#"a ","b\"#));
}

/// What becomes of the last line: `click`, or the group of its reason, with a `!` if it is a fault.
fn outcome(format: LogFormat, conditions: &[&str], log: &str) -> String {
    let mut reader = reader(format, &[], conditions);
    reader.push(log.as_bytes());
    reader.end();
    match std::iter::from_fn(|| reader.next_row().unwrap()).last().unwrap() {
        LogRow::Click(_) => "click".to_owned(),
        LogRow::Skipped { reason, .. } => reason.group() + if reason.is_fault() { "!" } else { "" },
    }
}

fn cloudflare_line(status: u16, more: &str) -> String {
    format!(
        r#"{{"EdgeStartTimestamp":1797760800,"ClientRequestHost":"ads.example","ClientRequestURI":"/c?ad_id=7&ParentRayID=1","EdgeResponseStatus":{status},{more}}}"#
    )
}

/// As HAProxy 2.6 logs a redirect of its own, up to its captured headers.
const HAPROXY: &str =
    "haproxy[1]: 127.0.0.1:33862 [01/Jan/2027:07:25:45.024] fe fe/<NOSRV> 0/-1/-1/-1/0 302 102 - - LR-- 1/1/0/0/0 0/0";

#[test]
fn a_subrequest_of_cloudflare_is_no_click_unless_it_is_asked_for() {
    for (more, expected) in [
        (r#""RayID":"a1""#, "click"),
        (r#""ClientRequestSource":"eyeball","WorkerSubrequest":false,"ParentRayID":"00""#, "click"),
        (r#""ClientRequestSource":"orangeToOrange","ParentRayID":"a1""#, "click"),
        (r#""WorkerSubrequest":false"#, "click"),
        (r#""ParentRayID":"00""#, "click"),
        (r#""ClientRequestSource":"edgeWorkerFetch""#, "subrequest"),
        (r#""ClientRequestSource":"earlyHintsCache","WorkerSubrequest":false"#, "subrequest"),
        (r#""WorkerSubrequest":true"#, "subrequest"),
        (r#""ParentRayID":"a1""#, "subrequest"),
    ] {
        assert_eq!(outcome(AUTO, &[], &cloudflare_line(302, more)), expected, "{more}");
    }
    let fetch = cloudflare_line(302, r#""WorkerSubrequest":true"#);
    assert_eq!(outcome(AUTO, &["WorkerSubrequest=true"], &fetch), "click");
    let fetch = cloudflare_line(302, r#""ClientRequestSource":"edgeWorkerFetch","WorkerSubrequest":true"#);
    assert_eq!(outcome(AUTO, &["ClientRequestSource=edgeWorkerFetch"], &fetch), "click");
}

#[test]
fn a_redirect_is_a_click_unless_its_location_is_the_same_url_with_https() {
    let variables = NginxFormat::parse(r#"$msec $host "$request" $status "$sent_http_location""#).unwrap();
    let nginx = LogFormat::Nginx(variables.into());
    for (location, expected) in [
        ("https://ads.example/c?ad_id=7&ParentRayID=1", "redirect to https"),
        ("https://ADS.example:8443/c?ad_id=7&ParentRayID=1", "redirect to https"),
        ("https://shop.example/c?ad_id=7&ParentRayID=1", "click"),
        ("https://ads.example/shop?ad_id=7&ParentRayID=1", "click"),
        ("https://ads.example/c", "click"),
    ] {
        let target = "/c?ad_id=7&ParentRayID=1";
        let caddy = format!(
            r#"{{"ts":1797760800,"request":{{"host":"ads.example:80","uri":"{target}"}},"status":308,"resp_headers":{{"Location":["{location}"],"Content-Type":[]}}}}"#
        );
        let headers = format!(
            r#""ClientRequestScheme":"http","OriginResponseStatus":0,"ResponseHeaders":{{"location":"{location}"}}"#
        );
        for (format, line) in [
            (nginx.clone(), format!(r#"1797760800.000 ads.example "GET {target} HTTP/1.1" 301 "{location}""#)),
            (AUTO, caddy),
            (AUTO, cloudflare_line(301, &headers)),
        ] {
            assert_eq!(outcome(format, &[], &line), expected, "{line}");
        }
    }
}

#[test]
fn a_proxy_s_own_permanent_redirect_of_plain_http_is_no_click_unless_its_status_is_asked_for() {
    let edge = r#""ClientRequestScheme":"http","OriginResponseStatus":0"#;
    let temporary = format!("{HAPROXY} \"GET /c?ad_id=7 HTTP/1.1\"");
    let permanent = temporary.replace(" 302 ", " 301 ");
    let cloudfront = "#Fields: date time cs-uri-query sc-status x-edge-result-type\n2026-12-20\t10:00:00\tad_id=7\t301";
    for line in [cloudflare_line(301, edge), permanent.clone()] {
        assert_eq!(outcome(AUTO, &[], &line), "redirect to https", "{line}");
        assert_eq!(outcome(AUTO, &["status=301"], &line), "click", "{line}");
    }
    assert_eq!(outcome(AUTO, &["EdgeResponseStatus=301"], &cloudflare_line(301, edge)), "click");
    assert_eq!(outcome(AUTO, &[], &format!("{cloudfront}\tRedirect")), "redirect to https");
    for line in [
        cloudflare_line(302, edge),
        cloudflare_line(301, &edge.replace("http", "https")),
        cloudflare_line(301, &edge.replace(":0", ":301")),
        cloudflare_line(301, &format!(r#"{edge},"WorkerStatus":"ok""#)),
        temporary,
        permanent.replace(" fe ", " fe~ "),
        permanent.replace("<NOSRV>", "s1"),
        format!("{cloudfront}\tMiss"),
    ] {
        assert_eq!(outcome(AUTO, &[], &line), "click", "{line}");
    }
}

fn clicks_of(mut reader: LogReader, log: &str) -> Vec<ClickRow> {
    let rows = follow(&mut reader, log.as_bytes(), 1 << 16).unwrap().into_iter();
    rows.filter_map(|row| if let LogRow::Click(click) = row { Some(click) } else { None }).collect()
}

fn clicked_lines(conditions: &[&str], log: &str) -> Vec<u64> {
    clicks_of(reader(AUTO, &[], conditions), log).iter().map(|click| click.line).collect()
}

fn request_at(second: u32, status: u16) -> String {
    format!(
        "203.0.113.5 - - [20/Dec/2026:10:00:{second:02} +0000] \"GET /c?ad_id=7 HTTP/1.1\" {status} 0 \"-\" \"x\"\n"
    )
}

#[test]
fn a_followed_redirect_is_one_click_in_every_access_log_and_keeps_the_id_of_its_first_line() {
    for (_, log) in logs().into_iter().filter(|(_, log)| log.contains("302")) {
        let followed = log.lines().last().unwrap();
        for status in ["301", "307", "308"] {
            let redirect = log.replace("302", status);
            let click = only_click(reader(AUTO, &[], &[]), &redirect);
            assert_eq!(clicks_of(reader(AUTO, &[], &[]), &format!("{redirect}{followed}\n")), [click], "{log}");
        }
        assert_eq!(clicked_lines(&[], &format!("{log}{followed}\n")).len(), 2, "{log}");
    }
}

#[test]
fn a_redirect_takes_one_request_that_is_near_in_time() {
    for (requests, expected) in [
        (&[(0, 301), (10, 302)][..], &[1][..]),
        (&[(0, 301), (11, 302)], &[1, 2]),
        (&[(0, 301), (0, 302), (1, 302)], &[1, 3]),
        (&[(0, 301), (0, 302), (0, 301), (0, 302)], &[1, 3]),
        (&[(0, 301), (0, 301), (0, 302), (0, 302)], &[1, 4]),
        (&[(0, 301), (0, 301), (1, 200)], &[1]),
        (&[(0, 301), (0, 307)], &[1]),
        (&[(0, 307), (1, 307)], &[1, 2]),
        (&[(1, 302), (0, 301)], &[1]),
        (&[(0, 302), (1, 301)], &[1, 2]),
    ] {
        let log: String = requests.iter().map(|(second, status)| request_at(*second, *status)).collect();
        assert_eq!(clicked_lines(&[], &log), expected, "{requests:?}");
    }
}

#[test]
fn only_the_same_visitor_with_the_same_query_follows_a_redirect() {
    let (redirect, next) = (request_at(0, 301), request_at(0, 302));
    for (old, new, clicks) in [("113.5", "113.6", 2), ("\"x\"", "\"y\"", 2), ("=7", "=7&n=2", 2), ("/c?", "/c/?", 1)] {
        assert_eq!(clicked_lines(&[], &(redirect.clone() + &next.replace(old, new))).len(), clicks, "{new}");
    }
    let both = redirect.clone() + &next;
    assert_eq!(clicked_lines(&["status=302"], &both), [2]);
    // All visitors have the address of the load balancer.
    assert_eq!(clicked_lines(&[], &redirect.repeat(3).replace("203.0.113.5", "10.0.0.1")), [1, 2, 3]);
    assert_eq!(clicked_lines(&[], &both.replace("203.0.113.5", "10.0.0.1")), [1]);
}

#[test]
fn a_log_that_shows_the_redirect_to_https_keeps_the_second_line() {
    let second = format!("{HAPROXY} \"GET /c?ad_id=7 HTTP/1.1\"\n");
    assert_eq!(clicked_lines(&[], &(second.replace(" 302 ", " 301 ") + &second)), [2]);
}

#[test]
fn a_request_that_the_server_has_cut_is_a_fault_if_it_names_an_ad() {
    let (cut, no_ad) = ("request cut off!", "request without an ad_id");
    let combined = |host: &str, target_bytes: usize, more: &str| {
        let target = format!("{:x<target_bytes$}", "/c?ad_id=7&to=");
        format!("127.0.0.1 - - [01/Jan/2027:07:25:55 +0000] \"GET {host}{target} HTTP/1.1\" 302 0 \"-\" \"x\"{more}")
    };
    for (line, expected) in [
        (format!("{HAPROXY} \"GET /c?ad_id=7&event_id=e-12\""), cut),
        (format!("{HAPROXY} \"GET /c?to=xx\""), no_ad),
        (format!("{HAPROXY} \"GET /c?to=xx&ad_id=\""), cut),
        (format!("{HAPROXY} \"GET /c?ad_id=7&event_id=e-12"), cut),
        (format!("{HAPROXY} {{Mozilla/5.0 (X"), no_ad),
        (format!("{HAPROXY} \"GET /c?ad_id=7&event_id=e-123 HT\""), "click"),
        (format!("{HAPROXY} \"<BADREQ>\""), "no click by its method"),
        (combined("http://ads.example", 254, ""), cut),
        (combined("http://ads.example", 254, "").replace("ad_id", "query"), no_ad),
        (combined("http://ads.example", 253, ""), "click"),
        (combined("http://ads.example", 255, ""), "click"),
        (combined("http://ads.example", 254, " TCP_MISS:HIER_DIRECT"), "click"),
        (combined("", 254, ""), "click"),
    ] {
        assert_eq!(outcome(AUTO, &[], &line), expected, "{line}");
    }
    let (columns, conditions) = Default::default();
    let clicks = ClickRules { accepts_cut: true, ..ClickRules::default() };
    let accepting = LogReader::new(LogRules { format: AUTO, columns, conditions, clicks }).unwrap();
    assert_eq!(only_click(accepting, &(combined("http://ads.example", 254, "") + "\n")).ad.id, 7);
    // Squid cuts the line end off too, so the next line is joined to the request.
    let whole = combined("http://ads.example", 20, " TCP_MISS:HIER_DIRECT");
    let (start, _) = whole.split_once(" HTTP/").unwrap();
    assert_eq!(outcome(LogFormat::Combined, &[], &format!("{start} {whole}")), "not in the Combined format!");
}

/// The lines are those of nginx 1.22, lighttpd 1.4, Varnish 7.1 and Squid 5.7.
#[test]
fn other_servers_combined_logs_give_the_client_and_the_path() {
    for log in [
        r#"127.0.0.1 - a [b] \x22c [01/Jan/2027:07:25:44 +0000] "GET /click?ad_id=7 HTTP/1.1" 302 145 "-" "x""#,
        r#"127.0.0.1 198.51.100.1 - [01/Jan/2027:07:25:50 +0000] "GET /click?ad_id=7 HTTP/1.1" 302 0 "-" "x""#,
        r#"127.0.0.1 - - [01/Jan/2027:07:25:55 +0000] "GET http://ads.example/click?ad_id=7 HTTP/1.1" 302 0 "-" "x""#,
        r#"127.0.0.1 - - [01/Jan/2027:07:25:56 +0000] "- error:transaction-end-before-headers NONE/0.0" 0 0 "-" "-" NONE_NONE:HIER_NONE
127.0.0.1 - - [01/Jan/2027:07:25:56 +0000] "GET http://ads.example/click?ad_id=7 HTTP/1.1" 302 346 "-" "x" TCP_DENIED:HIER_NONE"#,
    ] {
        let click = only_click(reader(AUTO, &[], &["path=/click"]), &format!("{log}\n"));
        assert_eq!((click.ip_address.as_str(), click.ad.id), ("127.0.0.1", 7), "{log}");
    }
}

#[test]
fn a_condition_on_the_path_also_matches_an_absolute_target() {
    let line = r#"127.0.0.1 - - [01/Jan/2027:07:25:55 +0000] "GET http://ads.example/click?ad_id=7 HTTP/1.1" 302 0"#;
    let variables = NginxFormat::parse(r#"$remote_addr - - [$time_local] "$request" $status 0"#).unwrap();
    for format in [LogFormat::Combined, LogFormat::Nginx(variables.into())] {
        assert_eq!(outcome(format.clone(), &["path=http://ads.example/click"], line), "click");
        assert_eq!(outcome(format, &["path=http://shop.example/click"], line), "filtered out by --where");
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
