//! What became of the lines of the watched logs.

use serde::Serialize;

/// Since the watcher has started. Every row is in exactly one of `sent`, `merged`, `no_clicks` and `set_aside`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct WatchTotals {
    pub rows: u64,
    /// Acknowledged as durable. Some may be repeats, which are counted once.
    pub sent: u64,
    /// Exact repeats that `--merge-repeats` has left out.
    pub merged: u64,
    /// Rows that are like no click, such as requests without an ad, or that `--where` does not ask for.
    pub no_clicks: u64,
    /// Written into the files of set-aside rows.
    pub set_aside: u64,
    /// Those of them that were too old when they arrived, or too far ahead. `clicktally import` brings them onto the
    /// invoices.
    pub out_of_time: u64,
    /// Requests that were sent again, because their answer was missing or unclear.
    pub repeats: u64,
    /// Logs that were truncated in place. Lines that were written just before may be lost.
    pub truncated: u64,
    /// Parts of logs that disappeared before they were known to be read to their end.
    pub lost_parts: u64,
    /// Bytes of them that were seen and not read.
    pub lost_bytes: u64,
    /// Parts of logs that do not fit the options, or are damaged. They are tried again after a restart.
    pub unreadable_parts: u64,
    /// Files of which it cannot be known whether their lines are new. A warning names each, and what was assumed.
    pub doubts: u64,
    /// Named logs and patterns that have no file at the moment.
    pub missing_logs: u64,
    /// Last lines that are not sent, because they have no line end.
    pub unfinished_lines: u64,
}

impl WatchTotals {
    /// False if a line is known not to be counted, or a log was not found.
    pub fn is_whole(&self) -> bool {
        self.set_aside + self.lost_parts + self.unreadable_parts + self.missing_logs + self.unfinished_lines == 0
    }

    /// What an operator should do, a sentence for each matter.
    pub fn advice(&self) -> Vec<String> {
        let mut advice = Vec::new();
        if self.out_of_time > 0 {
            advice.push(format!(
                "{} clicks were too old for the stream when they arrived, or dated ahead. To bill them: clicktally import \
                 LOG.set-aside.jsonl --format jsonl --where reason=click-timestamp-out-of-range --source SOURCE",
                self.out_of_time
            ));
        }
        if self.truncated > 0 {
            advice.push(format!(
                "a log was truncated in place {} times, and lines written just before may be lost: let logrotate rename \
                 it ('create' instead of 'copytruncate')",
                self.truncated
            ));
        }
        if self.lost_parts > 0 {
            advice.push(format!(
                "{} parts of logs disappeared before they were read to their end; at least {} bytes are missing",
                self.lost_parts, self.lost_bytes
            ));
        }
        if self.unreadable_parts > 0 {
            advice.push(format!(
                "{} parts of logs cannot be read; the reasons are above. Correct the options, and start again",
                self.unreadable_parts
            ));
        }
        if self.doubts > 0 {
            advice.push(format!(
                "lines of {} files may be missing or counted again; the warnings above name the files",
                self.doubts
            ));
        }
        if self.missing_logs > 0 {
            advice.push(format!("{} of the named logs have no file: check their names", self.missing_logs));
        }
        if self.unfinished_lines > 0 {
            advice.push(format!(
                "the last lines of {} files have no line end, and are not sent: add one to each file that is complete",
                self.unfinished_lines
            ));
        }
        if self.rows > 0 && self.rows == self.no_clicks {
            advice.push(format!("none of {} rows is a click: check --format, --columns and --where", self.rows));
        }
        advice
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_is_given_only_where_something_is_amiss() {
        assert_eq!(
            WatchTotals { rows: 5, sent: 3, no_clicks: 1, set_aside: 1, ..WatchTotals::default() }.advice(),
            [""; 0]
        );
        let amiss =
            WatchTotals { out_of_time: 1, truncated: 2, lost_parts: 3, unreadable_parts: 4, ..WatchTotals::default() };
        let advice = amiss.advice();
        assert!(advice.len() == 4 && advice[0].contains("clicktally import") && advice[1].contains("copytruncate"));
    }
}
