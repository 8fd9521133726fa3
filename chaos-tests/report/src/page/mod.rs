//! The report for people: one HTML page without scripts and without other files.
//!
//! In the order of the page: the verdict, the timeline, invariants, recovery times, faults, gaps, and how to repeat it.

mod faults;
mod gaps;
mod invariants;
mod opening;
mod panels;
pub mod plot;
mod recovery;
mod timeline;

use crate::markup::markup;
use crate::outcome::{Outcome, Tally};
use crate::record::RunRecord;

static STYLE: &str = include_str!("style.css");
static ICON: &str = include_str!("icon.svg");

/// A whole page. Its size does not grow with the length of the run, only with the number of faults and contradictions.
pub fn page(record: &RunRecord) -> String {
    let tally = Tally::of(record);
    let mut out = String::from("<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n");
    out.push_str("<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n");
    out.push_str("<meta name=\"color-scheme\" content=\"light dark\">\n");
    markup!(out, "<title>{}: chaos suite {}</title>\n", word(tally.outcome()), record.suite);
    // The browser would otherwise ask for an icon, and a page in a file has none beside it.
    out.push_str("<link rel=\"icon\" href=\"data:,\">\n<style>\n");
    out.push_str(STYLE);
    out.push_str("</style>\n</head>\n<body>\n");
    opening::header(&mut out);
    out.push_str("<main>\n");
    opening::verdict(&mut out, record, &tally);
    timeline::section(&mut out, record);
    invariants::section(&mut out, record);
    recovery::section(&mut out, record);
    faults::section(&mut out, record);
    gaps::section(&mut out, record);
    repeat(&mut out, record);
    out.push_str(
        "</main>\n<footer><p>For programs, <code>record.json</code> and <code>junit.xml</code> have the same. ",
    );
    out.push_str("They are in the folder of this page.</p></footer>\n</body>\n</html>\n");
    out
}

/// The outcome in one word.
fn word(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Held => "Held",
        Outcome::Broken => "Broken",
        Outcome::Incomplete => "Incomplete",
    }
}

/// Begins a section with a heading and a sentence beside its figures. `end_section` ends it.
fn begin_section(out: &mut String, id: &str, title: &str, about: &str) {
    markup!(out, "<section id=\"{}\" aria-labelledby=\"{}-title\">\n<div class=\"about\">", id, id);
    markup!(out, "<h2 id=\"{}-title\">{}</h2><p>{}</p></div>\n<div class=\"figures\">\n", id, title, about);
}

fn end_section(out: &mut String) {
    out.push_str("</div>\n</section>\n");
}

/// Begins a table that becomes one block a row on narrow screens. `end_table` ends it.
fn begin_table(out: &mut String, caption: &str, heads: &[&str]) {
    markup!(out, "<table class=\"stacks\">\n<caption>{}</caption>\n<thead><tr>", caption);
    for head in heads {
        markup!(out, "<th scope=\"col\">{}</th>", head);
    }
    out.push_str("</tr></thead>\n<tbody>\n");
}

fn end_table(out: &mut String) {
    out.push_str("</tbody>\n</table>\n");
}

fn repeat(out: &mut String, record: &RunRecord) {
    let about =
        "The seed repeats the schedule: which fault, where, when and for how long. The cluster's own timing varies.";
    begin_section(out, "repeat", "Repeat this run", about);
    markup!(out, "<pre><code>{}</code></pre>\n", record.replay_command);
    end_section(out);
}
