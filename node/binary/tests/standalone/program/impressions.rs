//! `clicktally impressions import` reads an ad server's export.

use std::sync::mpsc;

use axum::routing::put;
use axum::{Json, Router};
use serde_json::Value;

use super::printed;
use crate::mock_node::MockNode;

/// The faults that the import prints, and then the items that the node gets. An error: it has read no row.
fn read(content: &[u8], renamed: &[&str]) -> Result<Vec<String>, String> {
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
    let columns: String = renamed.iter().flat_map(|pair| [" --columns ", pair]).collect();
    let name = file.path().display();
    let said = printed(&format!("impressions import {name}{columns}"), &node);
    let faults = said.lines().filter_map(|line| line.strip_prefix(&format!("{name}, "))).map(str::to_owned);
    let lines: Vec<String> = faults.chain(received.try_iter()).collect();
    if lines.is_empty() { Err(said) } else { Ok(lines) }
}

#[test]
fn an_export_gives_the_same_counts_however_it_was_saved() {
    let expected = ["2026-12-01T14:00:00Z café 12345"];
    for (content, renamed) in [
        ("ad_id,timestamp,count\ncafé,2026-12-01T14:20:00Z,12345\n".as_bytes(), &[][..]),
        (b"Report\r\n\r\nDate;Hour;Ad ID;Impressions\r\n2026-12-01;14;caf\xe9;12.345\r\n", &[]),
        (
            "\u{feff}hour,ad_id,country,count\n2026-12-01 14:00,café,DE,\"12,000\"\n2026-12-01 14:00,café,US,345.0"
                .as_bytes(),
            &[],
        ),
        (
            "When\tCreative\tViews\n2026-12-01 15:00:00+01:00\tcafé\t12345\n".as_bytes(),
            &["ad_id=Creative", "timestamp=When", "count=Views"],
        ),
    ] {
        assert_eq!(read(content, renamed).unwrap(), expected, "{}", String::from_utf8_lossy(content));
    }
}

#[test]
fn what_cannot_be_read_is_named_with_its_cause() {
    let lines = read(b"date,ad_id,count\n2026-12-01,a,7\n12/1/26,a,7\n2026-12-01,a,1.2E+06\nTotal,,14\n", &[]).unwrap();
    let starts = [
        "line 3: column date is",
        "line 4: column count is",
        "line 5: column ad_id is empty",
        "2026-12-01T12:00:00Z a 7",
    ];
    assert!(lines.len() == 4 && lines.iter().zip(starts).all(|(line, start)| line.starts_with(start)), "{lines:?}");
    let error = read(b"date,ad_id,views\n2026-12-01,a,7\n", &[]).unwrap_err();
    assert!(error.contains("--columns count=NAME"), "{error}");
}
