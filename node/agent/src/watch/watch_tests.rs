//! Whole runs of the watcher against a door that answers as capture does.

use std::io::Write;
use std::path::Path;

use clap::Parser;
use clicktally_embedded::port;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::{WatchOptions, WatchTotals, run_until};
use crate::fake_capture::{FakeCapture, TOKEN};

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    options: WatchOptions,
}

async fn watch_once(url: &str, file: &Path, more: &[&str]) -> anyhow::Result<WatchTotals> {
    let (url, token, file) = (format!("--url={url}"), format!("--token={TOKEN}"), file.display().to_string());
    let base = ["watch", &file, &url, &token, "--once", "--name=web-1"];
    let (_told, stop) = watch::channel(false);
    run_until(Cli::try_parse_from(base.iter().chain(more))?.options, None, stop).await
}

fn event_ids(clicks: &[Value]) -> Vec<String> {
    clicks.iter().map(|click| click["event_id"].as_str().unwrap().to_owned()).collect()
}

const LINE: &str = r#"203.0.113.9 - - [10/Oct/2026:13:55:36 +0000] "GET /c?ad_id=7 HTTP/1.1" 302 0 "-" "Mozilla/5.0""#;

#[tokio::test]
async fn hostile_lines_are_set_aside_with_their_reason_and_stop_nothing() {
    let capture = FakeCapture::default();
    let url = capture.start().await;
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("access.log");
    let mut text = Vec::new();
    for line in [
        LINE.as_bytes().to_vec(),
        b"\xff\xfe\x00 not a line".to_vec(),
        LINE.replace("Mozilla", r#"a \"quoted\" \x22agent\x22"#).into_bytes(),
        LINE.replace("ad_id=7", "x=7").into_bytes(),
        vec![b'x'; 1 << 20],
        LINE.replace("ad_id=7", "ad_id=7&campaign_id=%00").into_bytes(),
        LINE.replace("ad_id=7", "ad_id=13").into_bytes(),
        LINE.replace("\" 302 0", "").into_bytes(),
        LINE.as_bytes().to_vec(),
    ] {
        text.extend(line);
        text.push(b'\n');
    }
    std::fs::write(&log, text).unwrap();
    let totals = watch_once(&url, &log, &["--format=combined"]).await.unwrap();
    assert_eq!((totals.rows, totals.sent, totals.no_clicks, totals.set_aside), (9, 3, 1, 5));
    let aside = std::fs::read_to_string(folder.path().join("access.log.set-aside.jsonl")).unwrap();
    let aside: Vec<Value> = aside.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let mut lines: Vec<_> = aside.iter().map(|row| row["line"].as_u64().unwrap()).collect();
    lines.sort_unstable();
    assert_eq!(lines, [2, 5, 6, 7, 8]);
    assert!(aside.iter().all(|row| !row["detail"].as_str().unwrap().is_empty()), "{aside:?}");
    let refused = aside.iter().find(|row| row["line"] == 7).unwrap();
    assert_eq!((&refused["ad_id"], &refused["reason"]), (&"13".into(), &"click-field-invalid".into()));

    let again = watch_once(&url, &log, &["--format=combined"]).await.unwrap();
    assert_eq!(again, WatchTotals::default(), "a restart goes on behind the last line");
}

#[tokio::test]
async fn lost_positions_repeat_clicks_under_their_identities_and_add_none() {
    let capture = FakeCapture::default();
    let url = capture.start().await;
    let folder = tempfile::tempdir().unwrap();
    let (log, positions) = (folder.path().join("access.log"), folder.path().join("positions"));
    std::fs::write(&log, format!("{LINE}\n").repeat(3)).unwrap();
    let named = format!("--positions={}", positions.display());
    let mut runs = Vec::new();
    for _ in 0..2 {
        watch_once(&url, &log, &["--format=combined", &named]).await.unwrap();
        runs.push(event_ids(&std::mem::take(&mut *capture.taken.lock().unwrap())));
        std::fs::remove_file(&positions).unwrap();
    }
    assert_eq!(runs[0], runs[1]);
    assert!(runs[0][0] != runs[0][1] && runs[0][1] != runs[0][2], "equal lines are clicks of their own");
}

#[tokio::test]
async fn a_followed_redirect_is_one_click_with_one_id_although_the_watcher_restarts_between_its_lines() {
    let capture = FakeCapture::default();
    let url = capture.start().await;
    // More than a resumed watcher reads again, and more than it reads at once.
    let other = LINE.replace("ad_id=7", &"x".repeat(8_000)) + "\n";
    let redirect = other.repeat(1_200) + &LINE.replace(" 302 ", " 301 ");
    for (before, after) in [(format!("\n{}", other.repeat(20)), ""), (String::new(), "\n")] {
        let folder = tempfile::tempdir().unwrap();
        let (log, positions) = (folder.path().join("access.log"), folder.path().join("positions"));
        let named = format!("--positions={}", positions.display());
        for (text, sent) in [(redirect.clone() + &before, 1), (format!("{after}{LINE}\n"), 0)] {
            std::fs::File::options().create(true).append(true).open(&log).unwrap().write_all(text.as_bytes()).unwrap();
            assert_eq!(watch_once(&url, &log, &[&named]).await.unwrap().sent, sent);
        }
        std::fs::remove_file(&positions).unwrap();
        watch_once(&url, &log, &[&named]).await.unwrap();
        let ids = event_ids(&std::mem::take(&mut *capture.taken.lock().unwrap()));
        assert!(ids.len() == 2 && ids[0] == ids[1], "{ids:?}");
    }
}

#[tokio::test]
async fn a_csv_log_goes_on_with_the_columns_of_its_header_and_patterns_find_new_logs() {
    let capture = FakeCapture::default();
    let url = capture.start().await;
    let folder = tempfile::tempdir().unwrap();
    let first = folder.path().join("first.csv");
    std::fs::write(&first, "when,ad_id\n1790000000,1\n").unwrap();
    let more = ["--format=csv", "--columns=timestamp=when", "--positions"];
    let positions = folder.path().join("positions").display().to_string();
    let more = [&more[..], &[positions.as_str()]].concat();
    let pattern = folder.path().join("*.csv");
    assert_eq!(watch_once(&url, &pattern, &more).await.unwrap().sent, 1);
    std::fs::File::options().append(true).open(&first).unwrap().write_all(b"1790000001,2\n").unwrap();
    std::fs::write(folder.path().join("second.csv"), "ad_id,when\n3,1790000002\n").unwrap();
    std::fs::write(folder.path().join("third.csv"), "ad_id,time\n4,1790000002\n").unwrap();
    let totals = watch_once(&url, &pattern, &more).await.unwrap();
    assert_eq!((totals.sent, totals.unreadable_parts), (2, 1), "a log with other columns stops no other log");
    let mut ads: Vec<Value> = capture.taken.lock().unwrap().iter().map(|click| click["ad_id"].clone()).collect();
    ads.sort_by_key(Value::to_string);
    assert_eq!(ads, [json!("1"), json!("2"), json!("3")]);
}

#[tokio::test]
async fn exact_repeats_are_merged_and_counted() {
    let capture = FakeCapture::default();
    let url = capture.start().await;
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("clicks.csv");
    std::fs::write(&log, "event_id,timestamp,ad_id\na,1790000000,1\nb,1790000000,1\na,1790000000,1\n").unwrap();
    let totals = watch_once(&url, &log, &["--format=csv", "--merge-repeats"]).await.unwrap();
    assert_eq!((totals.sent, totals.merged), (2, 1));
    assert_eq!(event_ids(&capture.taken.lock().unwrap()), ["a", "b"]);
}

#[tokio::test]
async fn a_dead_node_is_passed_over_and_a_stop_ends_a_watcher_that_no_node_answers() {
    let capture = FakeCapture::default();
    let url = capture.start().await;
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("access.log");
    std::fs::write(&log, format!("{LINE}\n")).unwrap();
    // The kernel could give the port of the dead node to the door of another test.
    let node = tokio::net::TcpListener::bind(("127.0.0.1", port::choose_free().unwrap())).await.unwrap();
    let dead = format!("http://{}", node.local_addr().unwrap());
    let arguments = ["watch", &log.display().to_string(), "--format=combined", "--url", &dead].map(str::to_owned);
    let (told, stop) = watch::channel(false);
    let watching = tokio::spawn(run_until(Cli::parse_from(arguments).options, None, stop));
    // It takes the connection, and dies.
    drop(node.accept().await.unwrap());
    drop(node);
    told.send_replace(true);
    assert_eq!(watching.await.unwrap().unwrap().sent, 0);
    let totals = watch_once(&dead, &log, &["--format=combined", "--url", &url]).await.unwrap();
    assert_eq!((totals.sent, totals.repeats), (1, 1));
}

#[tokio::test]
async fn a_copy_in_another_folder_has_the_same_event_ids() {
    let capture = FakeCapture::default();
    let url = capture.start().await;
    let mut runs = Vec::new();
    for name in ["access.log", "moved.log"] {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join(name), format!("{LINE}\n").repeat(2)).unwrap();
        watch_once(&url, &folder.path().join(name), &["--format=combined"]).await.unwrap();
        runs.push(event_ids(&std::mem::take(&mut *capture.taken.lock().unwrap())));
    }
    assert_eq!((runs[0].len(), &runs[0]), (2, &runs[1]));
}

#[tokio::test]
async fn one_run_sends_a_complete_last_line_without_a_line_end_and_reports_a_torn_one() {
    let capture = FakeCapture::default();
    let url = capture.start().await;
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("access.log");
    let (half, rest) = LINE.split_at(60);
    for (text, expected) in [(LINE, (1, 0)), ("\n", (0, 0)), (half, (0, 1)), (rest, (1, 0))] {
        std::fs::File::options().create(true).append(true).open(&log).unwrap().write_all(text.as_bytes()).unwrap();
        let totals = watch_once(&url, &log, &["--format=combined"]).await.unwrap();
        assert_eq!((totals.sent, totals.unfinished_lines), expected, "{text}");
        assert_eq!(totals.is_whole(), totals.unfinished_lines == 0, "{totals:?}");
    }
}

#[tokio::test]
async fn a_log_whose_folder_is_late_is_reported_and_delays_no_other() {
    let capture = FakeCapture::default();
    let url = capture.start().await;
    let folder = tempfile::tempdir().unwrap();
    let (late, other) = (folder.path().join("late/access.log"), folder.path().join("access.log"));
    std::fs::write(&other, format!("{LINE}\n")).unwrap();
    let more = [other.to_str().unwrap(), "--format=combined"];
    let totals = watch_once(&url, &late, &more).await.unwrap();
    assert_eq!((totals.sent, totals.missing_logs, totals.is_whole()), (1, 1, false));
    std::fs::create_dir(folder.path().join("late")).unwrap();
    std::fs::write(&late, LINE.replace("ad_id=7", "ad_id=8") + "\n").unwrap();
    let totals = watch_once(&url, &late, &more).await.unwrap();
    assert_eq!((totals.sent, totals.is_whole()), (1, true));
}
