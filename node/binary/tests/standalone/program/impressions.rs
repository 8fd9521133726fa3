//! `clicktally impressions import` reads an ad server's export.

use std::sync::mpsc;

use axum::routing::put;
use axum::{Json, Router};
use serde_json::Value;

use super::printed;
use crate::mock_node::MockNode;

/// The faults that the import prints, and then the items that the node gets. An error: it has read no row.
fn read(content: &[u8], options: &[&str]) -> Result<Vec<String>, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    let (sent, received) = mpsc::channel();
    let take = move |Json(items): Json<Vec<Value>>| {
        for item in items {
            sent.send(format!("{} {} {}", item["timestamp"], item["ad_id"], item["count"]).replace('"', "")).unwrap();
        }
        std::future::ready("{}")
    };
    let node = MockNode::start(Router::new().route("/v1/impressions/imports/import", put(take)));
    let options: String = options.iter().flat_map(|option| [" ", option]).collect();
    let name = file.path().display();
    let said = printed(&format!("impressions import {name}{options}"), &node);
    let faults = said.lines().filter_map(|line| line.strip_prefix(&format!("{name}, "))).map(str::to_owned);
    let lines: Vec<String> = faults.chain(received.try_iter()).collect();
    if lines.is_empty() { Err(said) } else { Ok(lines) }
}

#[test]
fn an_export_gives_the_same_counts_however_it_was_saved() {
    let expected = ["2026-12-01T14:00:00Z café 12345"];
    for (content, options) in [
        ("ad_id,timestamp,count\ncafé,2026-12-01T14:20:00Z,12345\n".as_bytes(), &[][..]),
        ("Date,Time,AM/PM,Ad ID,Site,Impressions\n2026-12-01,2:00,PM,café,news,12345\n2026-12-01,2:00,PM,café,All,12345".as_bytes(), &[]),
        (b"Report\r\n\r\nDate;Hour;Ad ID;Impressions\r\n2026-12-01;14;caf\xe9;12.345\r\n", &["--encoding=windows-1252"]),
        (
            "\u{feff}hour,ad_id,country,count\n2026-12-01 14:00,café,DE,\"12,000\"\n2026-12-01 14:00,café,US,345.0"
                .as_bytes(),
            &[],
        ),
        (
            "When\tCreative\tViews\n2026-12-01 15:00:00+01:00\tcafé\t12345\n".as_bytes(),
            &["--columns=ad_id=Creative", "--columns=timestamp=When,count=Views"],
        ),
        ("date,ad_id,count\n26/12/01 23:00,café,12345\nTime zone,Asia/Tokyo".as_bytes(), &["--date-order=ymd"]),
    ] {
        assert_eq!(read(content, options).unwrap(), expected, "{}", String::from_utf8_lossy(content));
    }
}

#[test]
fn what_cannot_be_read_is_named_with_its_cause() {
    let lines =
        read(b"date,ad_id,count\n2026-12-01,a,7\nsoon,a,7\n2026-12-01,a,1.2E+06\n2026-12-01 03:00,a,1\n", &[]).unwrap();
    let starts = [
        "line 3: column date is",
        "line 4: column count is",
        "line 2: its date has no hour",
        "2026-12-01T03:00:00Z a 1",
    ];
    assert!(lines.len() == 4 && lines.iter().zip(starts).all(|(line, start)| line.starts_with(start)), "{lines:?}");
    for (content, cause) in [
        ("date,ad_id,views\n2026-12-01,a,7\n", "--columns count=NAME"),
        ("date,ad_id,count\n12/1/26,a,7\n", "--date-order"),
        ("date,ad_id,count\n26/12/24,a,7\n26/12/25,a,7\n", "--date-order dmy or ymd"),
        ("date,ad_id,count,Time zone\n2026-12-01 14:00,a,7,Asia/Tokyo\n", "--time-zone"),
        ("date,ad_id,count\n2026-11-01,a,7\n2026-12-01,a,7\n", "--daily"),
        ("date,ad_id,count\n2026-10-15 00:00,a,7\n2026-11-01 00:00,a,7\n2026-12-01 00:00,a,7\n", "--daily"),
        ("date,ad_id,count\n2026-10-31,a,7\n2026-11-30,a,7\n2026-12-15,a,7\n", "--daily"),
        ("date,ad_id,count\n2026-11-23,a,7\n2026-11-30,a,7\n", "--daily"),
        ("date,ad_id,count\n13/1/26,a,7\n1/13/26,a,7\n", "line 2 has the day first"),
        ("date,ad_id,site,count\n2026-12-01,a,news,7\n2026-12-01,a,Total,9\n", "--no-subtotals"),
        ("date,ad_id,site,count\n2026-12-01,a,news,7\n2026-12-01,a Total,,9\n", "--no-subtotals"),
        ("date,ad_id,publisher,count\n2026-12-01,a,,12\n2026-12-01,a,news,7\n2026-12-01,a,blog,5\n", "--no-subtotals"),
    ] {
        let error = read(content.as_bytes(), &[]).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_title_that_leaves_summer_time_open_is_enough_for_days_only() {
    let export = |time: &str| {
        let title = "\"Time Zone: (GMT-08:00) Pacific Time (US & Canada); Tijuana\"\n\nTimePeriod,AdId,Impressions";
        read(format!("{title}\n{time},a,7\n\n\"©2026 Example Corporation.\"\n").as_bytes(), &[]).unwrap()
    };
    assert_eq!(export("12/13/2026"), ["2026-12-13T12:00:00Z a 7"]);
    assert!(export("12/13/2026 7:00")[0].contains("--time-zone"));
    assert_eq!(export("2026-12-13|7"), ["2026-12-13T07:00:00Z a 7"]);
}

#[test]
fn a_row_without_an_ad_is_skipped_only_if_it_is_the_sum_of_the_others() {
    let sent =
        |first: u64| read(format!("date,ad_id,count\n,,{first}\n2026-12-01,a,5\n2026-12-01,a,7\n").as_bytes(), &[]);
    assert_eq!(sent(12).unwrap(), ["2026-12-01T12:00:00Z a 12"]);
    assert!(sent(13).unwrap()[0].starts_with("line 2: column ad_id is empty"));
}

#[test]
fn an_option_gives_an_export_its_ad_or_its_date() {
    let expected = ["2026-12-01T12:00:00Z a 5"];
    assert_eq!(read(b"Day,Impressions\n2026-12-01,5\nTotal,5\n", &["--ad-id=a"]).unwrap(), expected);
    assert_eq!(read(b"Ad ID,Impressions\na,5\nTotal,5\n", &["--date=2026-12-01"]).unwrap(), expected);
    assert!(read(b"Day,Ad ID,Impressions\n2026-12-01,b,5\n", &["--ad-id=a"]).unwrap_err().contains("--ad-id"));
}

#[test]
fn a_subtotal_is_skipped_and_a_name_with_its_word_is_not() {
    let sent = |rows: [&str; 3]| {
        let rows = rows.map(|row| format!("2026-12-01,{row}\n")).concat();
        read(format!("date,ad_id,name,count\n{rows}").as_bytes(), &[])
            .unwrap()
            .join(", ")
            .replace("2026-12-01T12:00:00Z ", "")
    };
    for subtotal in ["a,Total: all sites,12", "a,Total of sites,12", "Daily total,all,12", ",a Total,12"] {
        assert_eq!(sent(["a,news,5", "a,blog,7", subtotal]), "a 12", "{subtotal}");
    }
    assert_eq!(sent(["a,Shoes,5", "b,Total Wine,5", "c,Hats,1"]), "a 5, b 5, c 1");
    assert_eq!(sent(["a,news,5", "a,Total Sport,5", "a,Total Sport,3"]), "a 13");
}

#[test]
fn several_days_that_all_have_the_time_of_midnight_are_dates() {
    let sent = read(b"date,ad_id,count\n2026-12-01 00:00:00,a,5\n2026-12-02 00:00:00,a,7\n", &[]).unwrap();
    assert_eq!(sent, ["2026-12-01T12:00:00Z a 5", "2026-12-02T12:00:00Z a 7"]);
}

#[test]
fn a_column_of_months_is_refused_unless_its_rows_are_declared_days() {
    let (export, columns) = (b"Month,ad_id,count\n2026-12-01,a,5\n", "--columns=timestamp=Month");
    assert!(read(export, &[columns]).unwrap_err().contains("--daily"));
    assert_eq!(read(export, &[columns, "--daily"]).unwrap(), ["2026-12-01T12:00:00Z a 5"]);
}
