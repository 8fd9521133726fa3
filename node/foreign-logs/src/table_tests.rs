//! What the header and the cells of a table of clicks mean.

use clicktally_proto::identity::id_text::TextId;

use crate::click_row::{ClickRow, ClickRules};
use crate::columns::Columns;
use crate::conditions::Conditions;
use crate::log_reader::{LogFormat, LogReader, LogRow, LogRules};
use crate::rows::CsvQuotes;
use crate::skip::SkipReason;

fn rules(columns: &[&str], conditions: &[&str]) -> LogRules {
    LogRules {
        format: LogFormat::Auto(CsvQuotes::Doubled),
        columns: Columns::parse(columns.iter().copied()).unwrap(),
        conditions: Conditions::parse(conditions.iter().copied()).unwrap(),
        clicks: ClickRules::default(),
    }
}

/// An error: the header is refused.
fn read(rules: LogRules, text: impl AsRef<[u8]>) -> Result<Vec<Result<ClickRow, SkipReason>>, String> {
    let (mut reader, mut rows) = (LogReader::new(rules).unwrap(), Vec::new());
    reader.push(text.as_ref());
    reader.end();
    while let Some(row) = reader.next_row().map_err(|fault| fault.to_string())? {
        rows.push(match row {
            LogRow::Click(click) => Ok(click),
            LogRow::Skipped { reason, .. } => Err(reason),
        });
    }
    Ok(rows)
}

/// A letter for each row: a click, skipped as asked, or a fault.
fn outcomes(rules: LogRules, text: &str) -> String {
    let letter = |row: Result<ClickRow, SkipReason>| match row {
        Ok(_) => 'c',
        Err(reason) if reason.is_fault() => 'F',
        Err(_) => '-',
    };
    read(rules, text).unwrap().into_iter().map(letter).collect()
}

#[test]
fn a_column_that_counts_or_marks_clicks_is_obeyed() {
    for name in ["Clicks", "click", "is_click", "Clicked"] {
        let rows = ["1", "0", "TRUE", "f", "", "12", "FALSCH"].map(|value| format!("1790000000,a,{value}\n"));
        let table = format!("timestamp,ad_id,{name}\n{}", rows.concat());
        assert_eq!(outcomes(rules(&[], &[]), &table), "c-c--FF", "{name}");
        assert_eq!(outcomes(rules(&[&format!("={name}")], &[]), &table), "ccccccc", "{name}");
        assert_eq!(outcomes(rules(&[], &[&format!("{name}=*")]), &table), "cccc-Fc", "{name}");
    }
    let lines = [r#""click":0"#, r#""clicked":true"#, r#""clicks":3"#, r#""click":{"x":1}"#, r#""y":0"#];
    let lines = lines.map(|field| format!("{{\"timestamp\":1790000000,\"ad_id\":1,{field}}}\n"));
    assert_eq!(outcomes(rules(&[], &[]), &lines.concat()), "-cFcc");
}

#[test]
fn a_report_whose_column_of_clicks_is_unknown_is_refused() {
    for name in ["Link clicks", "Clicks (all)", "Impressions"] {
        let table = format!("Date,Hour,Ad ID,{name}\n2026-12-01,3,a,0\n");
        assert!(read(rules(&[], &[]), &table).unwrap_err().contains("--columns clicks="), "{name}");
        assert_eq!(outcomes(rules(&[&format!("clicks={name}")], &[]), &table), "-");
        assert_eq!(outcomes(rules(&[&format!("={name}")], &[]), &table), "c");
    }
    assert_eq!(outcomes(rules(&[], &[]), "event_id,timestamp,ad_id,earlier_clicks\ne,1790000000,a,7\n"), "c");
}

#[test]
fn the_name_of_a_column_gives_its_times_their_zone() {
    let time_s = |columns: &[&str], header: &str, row: &str| {
        let row = read(rules(columns, &[]), format!("{header},ad_id\n{row},a\n")).unwrap().remove(0);
        row.map(|click| click.time_ms / 1_000).map_err(|reason| reason.to_string())
    };
    let mapped = |name: &str| time_s(&[&format!("timestamp={name}")], name, "2026-12-01 09:00");
    for name in ["Time (America/New_York)", "When [UTC-05:00]", "Time America/New_York", "time GMT-5"] {
        assert_eq!(mapped(name), Ok(1_796_133_600), "{name}");
    }
    for name in ["Time (EST)", "Time (ET)", "time_pst", "Time (Pacific Time)", "local_time"] {
        assert!(mapped(name).unwrap_err().contains("--time-zone"), "{name}");
    }
    for name in ["created_at_utc", "Date/Time", "Time (ISO)", "Time (date and time)"] {
        assert_eq!(mapped(name), Ok(1_796_115_600), "{name}");
    }
    assert_eq!(time_s(&[], "Time (America/New_York)", "2026-12-01 09:00"), Ok(1_796_133_600));
    assert_eq!(time_s(&[], "Date,Hour (America/New_York)", "2026-12-01,9"), Ok(1_796_133_600));
}

#[test]
fn the_hours_of_microsoft_advertising_are_utc_whatever_the_title_says() {
    for period in ["2026-12-01|14", "12/1/2026 12:00:00 AM|14"] {
        let table = format!("Time Zone: (GMT-08:00) Pacific Time\nTimePeriod,AdId\n{period},a\n");
        let row = read(rules(&[], &[]), table).unwrap().remove(0);
        assert_eq!(row.map(|click| click.time_ms), Ok(1_796_133_600_000), "{period}");
    }
}

#[test]
fn a_filtered_total_is_skipped() {
    assert_eq!(outcomes(rules(&[], &[]), "State,Time,Ad ID\non,1790000000,a\nTotal - filtered, --, --\n"), "c-");
}

#[test]
fn a_file_can_be_given_its_ad_and_its_date() {
    let mut given = rules(&[], &[]);
    (given.columns.ad, given.clicks.times.date) = (TextId::of("a").ok(), "2026-12-01".parse().ok());
    let rows = read(given.clone(), "Time,Country\n14:00:00,DE\n2026-12-01 14:00,DE\n2026-12-02 14:00,DE\n").unwrap();
    let rows = Vec::from_iter(rows.into_iter().map(|row| row.ok().map(|click| (click.ad.written(), click.time_ms))));
    let click = Some(("a".to_owned(), 1_796_133_600_000));
    assert_eq!(rows, [click.clone(), click, None]);
    assert_eq!(outcomes(given.clone(), "{\"timestamp\":\"14:00\"}\n{\"timestamp\":\"14:00\",\"ad_id\":1}"), "cF");
    assert!(read(given, "Time,Ad ID\n14:00,b\n").unwrap_err().contains("--ad-id"));
}

#[test]
fn a_word_for_no_value_reads_like_an_empty_cell_except_in_consent() {
    let names = "event_id,campaign_id,user_id,ip_address,user_agent,country,region,device_type,ad_format,publisher,\
                 cost_per_click,impression_token";
    let click = |word: &str| {
        let cells = vec![word; names.split(',').count()].join(",");
        let row = read(rules(&[], &[]), format!("timestamp,ad_id,{names}\n1790000000,a,{cells}\n")).unwrap().remove(0);
        row.map(|click| ClickRow { event_id: String::new(), ..click })
    };
    for word in ["NULL", "\\N", "undefined", "None", "#N/A"] {
        assert_eq!(click(word), click(""), "{word}");
        let rows =
            read(rules(&[], &[]), format!("timestamp,ad_id,consent\n1790000000,a,{word}\n1790000000,{word},1\n"));
        let [refusing, without_ad] = rows.unwrap().try_into().unwrap();
        assert_eq!(refusing.unwrap().consent, word);
        assert_eq!(without_ad, Err(SkipReason::Missing("ad_id")));
    }
    assert_eq!(outcomes(rules(&[], &[]), "State,Time,Ad ID\nTotal,NULL,NULL\n"), "-");
}

#[test]
fn no_encoding_is_guessed_and_a_bad_byte_in_an_agent_costs_a_log_no_click() {
    let table = &b"timestamp,ad_id,user_agent\n1790000000,Dvo\xf8\xe1k,x\n1790000000,a,\xff\n"[..];
    let lines = b"{\"timestamp\":1790000000,\"ad_id\":\"Dvo\xf8\xe1k\"}\n\
                  {\"timestamp\":1790000000,\"ad_id\":\"a\",\"user_agent\":\"\xff\"}\n";
    for log in [table, lines] {
        let [foreign, odd] = read(rules(&[], &[]), log).unwrap().try_into().unwrap();
        assert!(foreign.unwrap_err().to_string().contains("--encoding"));
        assert_eq!(odd.unwrap().user_agent, "\u{fffd}");
    }
}

#[test]
fn a_named_encoding_decodes_a_log_and_changes_no_id() {
    let table = &b"timestamp,ad_id,event_id,country\n1790000000,a,,\xf8\n1790000000,Dvo\xf8\xe1k,\xf8,\n"[..];
    let lines = b"{\"timestamp\":1790000000,\"ad_id\":\"a\",\"country\":\"\xf8\"}\n\
                  {\"timestamp\":1790000000,\"ad_id\":\"Dvo\xf8\xe1k\",\"event_id\":\"\xf8\"}\n";
    for log in [table, lines] {
        let mut named = rules(&[], &[]);
        named.clicks.encoding = "windows-1250".parse().unwrap();
        let [first, second] = read(named, log).unwrap().try_into().unwrap();
        let (first, second) = (first.unwrap(), second.unwrap());
        assert_eq!([first.country, second.ad.written(), second.event_id], ["ř", "Dvořák", "ø"]);
        assert_eq!(first.event_id, read(rules(&[], &[]), log).unwrap().remove(0).unwrap().event_id);
    }
}
