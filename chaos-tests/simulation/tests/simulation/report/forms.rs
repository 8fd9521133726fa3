//! What the files say, and that they are well-formed whatever a run has found.

use clicktally_chaos_report::{
    FaultKind, FaultOutcome, Finding, Outcome, RecoveryGoal, Tally, junit, page, read_record, summary, write_report,
};
use proptest::prelude::*;
use quick_xml::events::Event;

use super::runs::{broken, crowded, empty, good, hostile};

#[test]
fn a_report_is_three_files_and_its_record_can_be_read_again() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().join("new/report");
    for record in [good(), broken(), empty()] {
        write_report(&place, &record).unwrap();
        assert_eq!(read_record(&place).unwrap(), record);
    }
    let mut names: Vec<String> =
        std::fs::read_dir(&place).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    assert_eq!(names, ["junit.xml", "record.json", "report.html"]);
}

#[test]
fn what_is_no_record_is_refused_with_its_path() {
    let folder = tempfile::tempdir().unwrap();
    let message = read_record(folder.path()).unwrap_err().to_string();
    assert!(message.contains("record.json") && message.contains("name the folder"), "{message}");
    std::fs::write(folder.path().join("record.json"), "{}").unwrap();
    assert!(read_record(folder.path()).unwrap_err().to_string().contains("is not the record of a chaos run"));
}

#[test]
fn broken_invariants_come_first_and_name_their_contradictions() {
    let page = page::page(&broken());
    let found: Vec<Option<usize>> =
        ["CT-1</b>", "CT-5</b>", "CT-23</b>", "CT-2</b>"].map(|text| page.find(text)).to_vec();
    assert!(found.iter().all(Option::is_some) && found.is_sorted(), "{found:?}");
    assert!(page.contains("ad 10, minute 09:30: expected 1,000 clicks, found 1010") && !page.contains("ad 11, minute"));
    assert!(page.contains("and 47 more, in <code>record.json</code>"), "what is left out is counted");
}

#[test]
fn a_page_stays_small_however_long_the_run_was() {
    for (name, record, most) in
        [("good", good(), 60_000), ("broken", broken(), 70_000), ("crowded", crowded(), 120_000)]
    {
        let size = page::page(&record).len();
        assert!(size < most, "{name}: {size} bytes");
    }
}

#[test]
fn a_page_loads_nothing() {
    for record in [good(), broken(), crowded(), empty()] {
        let page = page::page(&record);
        for loader in ["<script", "<img", "<iframe", "src=", "@import", "url("] {
            assert!(!page.contains(loader), "the page contains {loader}");
        }
    }
}

#[test]
fn the_page_has_the_colours_and_the_sign_of_the_dashboard() {
    let dashboard = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../api/src/dashboard/page");
    let read = |path: std::path::PathBuf| std::fs::read_to_string(path).unwrap();
    let own = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../report/src/page");
    let colours = |style: String| style.split_once("* { box-sizing").unwrap().0.to_owned();
    assert_eq!(colours(read(own.join("style.css"))), colours(read(dashboard.join("style.css"))));
    assert_eq!(read(own.join("icon.svg")), read(dashboard.join("icon.svg")));
}

/// The number of cases, and of failures and skipped ones among them, as elements and as the attributes of the suite.
fn count(xml: &str) -> [[usize; 3]; 2] {
    let (mut elements, mut attributes) = ([0; 3], [0; 3]);
    let mut reader = quick_xml::Reader::from_str(xml);
    loop {
        match reader.read_event().unwrap() {
            Event::Start(element) | Event::Empty(element) => match element.name().as_ref() {
                b"testcase" => elements[0] += 1,
                b"failure" => elements[1] += 1,
                b"skipped" => elements[2] += 1,
                b"testsuite" => {
                    for (place, name) in attributes.iter_mut().zip(["tests", "failures", "skipped"]) {
                        let value = element.try_get_attribute(name).unwrap().unwrap().value;
                        *place = std::str::from_utf8(&value).unwrap().parse().unwrap();
                    }
                }
                _ => {}
            },
            Event::Eof => return [elements, attributes],
            _ => {}
        }
    }
}

#[test]
fn junit_has_a_case_for_each_invariant_each_fault_and_the_run() {
    let (good, broken) = (good(), broken());
    assert_eq!(count(&junit::junit(&good)), [[8 + 13 + 2, 0, 2]; 2]);
    // Two invariants, one fault, and the wrong answers.
    assert_eq!(count(&junit::junit(&broken)), [[9 + 13 + 2, 4, 2]; 2]);
    assert!(junit::junit(&broken).contains("docs/runbooks/overload.md"), "a failure names what to do");
}

#[test]
fn the_last_line_of_the_summary_is_the_verdict() {
    let last = |record| summary(&record).lines().last().unwrap().to_owned();
    assert_eq!(last(good()), "All 7 checked invariants held through 12 faults.");
    let expected = "2 of 8 invariants are broken, the cluster did not recover from 1 of 12 faults, and 3 budget answers were wrong.";
    assert_eq!(last(broken()), expected);
    assert_eq!(last(empty()), "Nothing was checked, so this run proves nothing.");
}

#[test]
fn every_form_names_a_missed_median_beside_a_met_p99() {
    let mut record = good();
    let name = "takeover".to_owned();
    record.recovery_goals =
        vec![RecoveryGoal { name, median_goal_ms: Some(200), p99_goal_ms: 500, measured_ms: vec![370] }];
    for text in [summary(&record), junit::junit(&record), page::page(&record).replace("<div>", "\n")] {
        let line_of = |goal| text.lines().find(|line| line.contains(goal)).expect(&text).to_lowercase();
        assert!(line_of("200 ms median").contains("missed"), "{text}");
        assert!(line_of("500 ms p99").contains("met") && !line_of("500 ms p99").contains("missed"), "{text}");
    }
}

#[test]
fn a_missed_goal_is_said_and_does_not_break_the_run() {
    let mut record = good();
    let RecoveryGoal { p99_goal_ms, measured_ms, .. } = &mut record.recovery_goals[0];
    measured_ms.push(*p99_goal_ms + 1);
    let tally = Tally::of(&record);
    assert_eq!((tally.missed_goals, tally.outcome()), (1, Outcome::Held));
    assert!(page::page(&record).contains("1 recovery goal was missed"));
}

/// The elements of a page, without their texts and the values of their attributes.
fn skeleton(page: &str) -> Vec<String> {
    let inner = page.split('<').skip(1).map(|part| part.split(['>', ' ', '"']).next().unwrap().to_owned());
    inner.collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// No text of a run can add an element, and no number of a run can stop the report.
    #[test]
    fn texts_and_numbers_of_a_run_never_break_its_report(text in "[<>&\"'a-z\u{1}\u{1b}\n\\]=/ \u{ffff}-]{1,30}", time in any::<u64>()) {
        let mut record = hostile(&text);
        prop_assert_eq!(skeleton(&page::page(&record)), skeleton(&page::page(&hostile("x"))));
        count(&junit::junit(&record));
        record.start_ms = time;
        record.samples.truncate(usize::try_from(time % 5).unwrap());
        if let Some(sample) = record.samples.first_mut() {
            (sample.at_ms, sample.clicks_sent, sample.lag_records) = (time / 2, time, Some(time));
            (sample.watermark_delay_ms, sample.spend_micros) = (Some(time), Some(i64::MIN));
        }
        record.recovery_goals[0].measured_ms = vec![time, u64::MAX, 0];
        record.faults[0].outcome = FaultOutcome::Recovered { began_ms: time, healed_ms: 0, recovered_after_ms: u64::MAX, measured_from_ms: None };
        record.verdicts[0].finding = Finding::Broken { details: Vec::new() };
        let page = page::page(&record);
        prop_assert!(page.ends_with("</html>\n"));
        count(&junit::junit(&record));
        prop_assert!(!summary(&record).is_empty());
    }
}

/// The names of all fields below a value.
fn fields(value: &serde_json::Value, names: &mut std::collections::BTreeSet<String>) {
    match value {
        serde_json::Value::Object(fields_here) => fields_here.iter().for_each(|(name, field)| {
            names.insert(name.clone());
            fields(field, names);
        }),
        serde_json::Value::Array(values) => values.iter().for_each(|value| fields(value, names)),
        _ => {}
    }
}

#[test]
fn the_document_has_every_field_of_the_record_and_every_fault() {
    let document = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operating/chaos.md");
    let document = std::fs::read_to_string(document).unwrap();
    let mut names = std::collections::BTreeSet::new();
    for record in [good(), broken()] {
        fields(&serde_json::to_value(record).unwrap(), &mut names);
    }
    assert!(names.len() > 40, "{names:?}");
    for name in names {
        assert!(document.contains(&format!("`{name}`")), "docs/operating/chaos.md does not name the field {name}");
    }
    for kind in FaultKind::ALL {
        let row = format!("| `{}` | {} | ", kind.name(), kind.does());
        assert!(
            document.contains(&row) && document.contains(&format!("](../runbooks/{})", kind.runbook())),
            "docs/operating/chaos.md: {row}"
        );
    }
}
