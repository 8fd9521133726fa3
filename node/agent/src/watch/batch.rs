//! Rows of logs on their way to the cluster: clicks as NDJSON, and the rows that are none.

use std::collections::BTreeSet;
use std::ops::Range;

use clicktally_capture::limits::BODY_BYTES_MAX;
use clicktally_capture::limits::ITEMS_MAX;
use clicktally_foreign_logs::click_row::ClickRow;
use clicktally_foreign_logs::log_reader::LogRow;

use super::set_aside::AsideRow;
use crate::capture_client::RefusedItem;
use crate::foreign_log::{CLICK_BYTES_MAX, click_json};

/// Rows of one batch, those included that are no clicks. Positions are recorded after each batch.
const ROWS_MAX: u64 = 20_000;
/// Faulty rows of one batch. Each is kept with its text.
const FAULTY_ROWS_MAX: usize = 1_000;

const _: () = assert!(CLICK_BYTES_MAX < BODY_BYTES_MAX);

/// Where a click of the batch comes from, and where it is in the body.
struct Origin {
    log: String,
    line: u64,
    bytes: Range<usize>,
}

#[derive(Default)]
pub(super) struct Batch {
    pub(super) rows: u64,
    /// Rows that are like no click, or that `--where` does not ask for.
    pub(super) left_out: u64,
    /// Clicks that are not sent, because the batch has the same one.
    pub(super) merged: u64,
    /// The clicks of the body, if exact repeats are merged.
    distinct: Option<BTreeSet<String>>,
    body: String,
    clicks: Vec<Origin>,
    faulty: Vec<AsideRow>,
}

impl Batch {
    pub(super) fn new(merges_repeats: bool) -> Batch {
        Batch { distinct: merges_repeats.then(BTreeSet::new), ..Batch::default() }
    }

    pub(super) fn is_full(&self) -> bool {
        self.clicks.len() >= ITEMS_MAX
            || self.body.len() + CLICK_BYTES_MAX > BODY_BYTES_MAX
            || self.faulty.len() >= FAULTY_ROWS_MAX
            || self.rows >= ROWS_MAX
    }

    /// `bytes`: the row as it is in the log.
    pub(super) fn push(&mut self, log: &str, row: LogRow, bytes: &[u8]) {
        self.rows += 1;
        match row {
            LogRow::Click(click) => self.push_click(log, &click),
            LogRow::Skipped { reason, .. } if !reason.is_fault() => self.left_out += 1,
            LogRow::Skipped { line, reason } => {
                self.faulty.push(AsideRow::unread(log, line, &reason.group(), &reason.to_string(), bytes));
            }
        }
    }

    /// Sets a click aside that was probably sent before its log was rewritten.
    pub(super) fn push_rewritten(&mut self, log: &str, click: &ClickRow) {
        let detail = "the log was replaced after later clicks had been read, so this click is probably counted already";
        self.rows += 1;
        self.faulty.push(AsideRow::refused(log, click.line, "log-rewritten", detail, &click_json(click)));
    }

    fn push_click(&mut self, log: &str, click: &ClickRow) {
        crate::told_once::warn_of_dropped(click);
        let json = click_json(click);
        if self.distinct.as_mut().is_some_and(|distinct| !distinct.insert(json.clone())) {
            self.merged += 1;
            return;
        }
        let start = self.body.len();
        self.body.push_str(&json);
        self.clicks.push(Origin { log: log.to_owned(), line: click.line, bytes: start..self.body.len() });
        self.body.push('\n');
    }

    /// NDJSON, a line for each click.
    pub(super) fn body(&self) -> &str {
        &self.body
    }

    pub(super) fn clicks(&self) -> usize {
        self.clicks.len()
    }

    /// The rows that are not counted, after the cluster has refused these clicks.
    pub(super) fn into_aside(self, refused: &[RefusedItem]) -> Vec<AsideRow> {
        let mut aside = self.faulty;
        for item in refused {
            if let Some(Origin { log, line, bytes }) = self.clicks.get(item.index) {
                let click = &self.body[bytes.clone()];
                aside.push(AsideRow::refused(log, *line, item.kind(), &item.detail, click));
            }
        }
        aside
    }
}

#[cfg(test)]
mod tests {
    use clicktally_foreign_logs::skip::SkipReason;
    use clicktally_proto::identity::id_text::TextId;
    use clicktally_proto::limits::IMPRESSION_TOKEN_BYTES_MAX;
    use clicktally_proto::limits::{EVENT_ID_BYTES_MAX, LABEL_BYTES_MAX, USER_AGENT_BYTES_MAX, USER_ID_BYTES_MAX};
    use serde_json::Value;

    use super::*;

    fn click(agent: &str) -> ClickRow {
        ClickRow {
            line: 3,
            time_ms: 1_790_000_000_123,
            ad: TextId::of("7").unwrap(),
            campaign: TextId::of("spring").ok(),
            event_id: "row-1".into(),
            user_agent: agent.into(),
            ip_address: String::new(),
            is_address_left_out: false,
            dropped: Vec::new(),
            country: String::new(),
            region: String::new(),
            device_type: String::new(),
            ad_format: String::new(),
            user_id: String::new(),
            has_own_event_id: false,
            cost_per_click_micros: 0,
            impression_token: String::new(),
            publisher: String::new(),
            consent: String::new(),
            is_labelled_invalid: None,
        }
    }

    #[test]
    fn a_click_has_the_contracts_names_and_no_empty_fields() {
        let mut batch = Batch::default();
        batch.push("access.log", LogRow::Click(click("a \"b\"")), b"");
        let sent: Value = serde_json::from_str(batch.body()).unwrap();
        let expected = serde_json::json!({
            "event_id": "row-1", "timestamp": "2026-09-21T14:13:20.123Z", "ad_id": "7", "campaign_id": "spring",
            "user_agent": "a \"b\"",
        });
        assert_eq!(sent, expected);
    }

    #[test]
    fn the_largest_clicks_fit_the_body_that_capture_takes() {
        let mut batch = Batch::default();
        let mut largest = click(&"\u{1}".repeat(USER_AGENT_BYTES_MAX));
        largest.event_id = "\u{1}".repeat(EVENT_ID_BYTES_MAX);
        largest.user_id = "\u{1}".repeat(USER_ID_BYTES_MAX);
        largest.impression_token = "\u{1}".repeat(IMPRESSION_TOKEN_BYTES_MAX);
        largest.publisher = "\u{1}".repeat(LABEL_BYTES_MAX);
        largest.consent = "\u{1}".repeat(LABEL_BYTES_MAX);
        largest.country = "\u{1}".repeat(LABEL_BYTES_MAX);
        largest.region = "\u{1}".repeat(LABEL_BYTES_MAX);
        largest.ad_format = "\u{1}".repeat(LABEL_BYTES_MAX);
        largest.device_type = "\u{1}".repeat(LABEL_BYTES_MAX);
        while !batch.is_full() {
            batch.push("access.log", LogRow::Click(largest.clone()), b"");
        }
        assert!(batch.body().len() <= BODY_BYTES_MAX && batch.clicks() > 30);
        let mut batch = Batch::default();
        while !batch.is_full() {
            batch.push("access.log", LogRow::Click(click("")), b"");
        }
        assert_eq!(batch.clicks(), ITEMS_MAX);
    }

    #[test]
    fn only_a_click_that_is_the_same_in_every_field_is_merged_and_only_on_demand() {
        let of_other_id = ClickRow { event_id: "row-2".into(), ..click("a") };
        let rows = [click("a"), click("b"), of_other_id, ClickRow { line: 9, ..click("a") }];
        for (merges_repeats, expected) in [(true, (4, 3, 1)), (false, (4, 4, 0))] {
            let mut batch = Batch::new(merges_repeats);
            rows.iter().for_each(|row| batch.push("access.log", LogRow::Click(row.clone()), b""));
            assert_eq!((batch.rows, batch.body().lines().count(), batch.merged), expected);
        }
    }

    #[test]
    fn every_row_is_sent_left_out_or_set_aside() {
        let mut batch = Batch::default();
        batch.push("access.log", LogRow::Skipped { line: 1, reason: SkipReason::Blank }, b"\n");
        batch.push("access.log", LogRow::Skipped { line: 2, reason: SkipReason::Missing("ad_id") }, b"x\n");
        batch.push("access.log", LogRow::Click(click("")), b"");
        assert_eq!((batch.rows, batch.left_out, batch.clicks()), (3, 1, 1));
        let refused = serde_json::from_str(r#"{"index": 0, "type": "/problems/no", "detail": "why"}"#).unwrap();
        assert_eq!(batch.into_aside(&[refused]).len(), 2);
    }
}
