//! Faults over what the cluster did meanwhile, on one scale of time.

use super::panels::{Panel, panels};
use super::plot::{HEIGHT, WIDTH, joined, round_span, share};
use crate::figures::{counted, duration, grouped, money, since_start};
use crate::intervals::{Interval, intervals};
use crate::markup::markup;
use crate::record::{FaultOutcome, FaultRecord, RunRecord};

/// More would be finer than a screen.
const DRAWN_INTERVALS_MAX: usize = 240;
/// A longer table is no help to a reader; `record.json` has every sample.
const LISTED_INTERVALS_MAX: usize = 60;
/// Marks on the scale of time, its start included.
const MARKS_MAX: u64 = 6;
/// Hundredths of a per cent of the width. A label further right would leave the page.
const LABEL_PLACE_MAX: u64 = 9_400;
/// Names of halted parts beside their lane.
const HALTED_NAMES_MAX: usize = 3;

/// Units of a drawing. A kill lasts no time, and is seen all the same.
const VISIBLE_MIN: u64 = 4;

/// Milliseconds since the start of the run.
type Span = (u64, u64);

/// What the drawings share.
struct Frame {
    length_ms: u64,
    /// Times at which at least one fault lasted.
    troubled: Vec<Span>,
    marks_ms: Vec<u64>,
}

pub(super) fn section(out: &mut String, record: &RunRecord) {
    let last_ms = record.samples.last().map_or(record.end_ms, |sample| sample.at_ms.max(record.end_ms));
    let length_ms = last_ms.saturating_sub(record.start_ms).max(1);
    let spans = record.faults.iter().filter_map(|fault| span(fault, record, length_ms));
    let step_ms = round_span(length_ms.div_ceil(MARKS_MAX));
    let marks_ms = (0..MARKS_MAX).map(|mark| mark * step_ms).take_while(|&mark_ms| mark_ms < length_ms).collect();
    let frame = Frame { length_ms, troubled: joined(spans.collect()), marks_ms };
    let drawn = intervals(record, DRAWN_INTERVALS_MAX);

    out.push_str("<section class=\"timeline\" id=\"timeline\" aria-labelledby=\"timeline-title\">\n");
    out.push_str("<h2 id=\"timeline-title\">Timeline</h2>\n");
    out.push_str("<p class=\"says\">Minutes and seconds since the start. A shaded time had at least one fault.</p>\n");
    scale(out, &frame);
    lanes(out, record, &frame);
    halted(out, &drawn, &frame);
    let (panels, missing) = panels(record, &drawn, length_ms);
    panels.iter().for_each(|panel| draw(out, panel, &frame));
    scale(out, &frame);
    if !missing.is_empty() {
        markup!(out, "<p class=\"says\">Not measured in this run: {}.</p>\n", missing.join(", ").to_lowercase());
    }
    table(out, record);
    out.push_str("</section>\n");
}

/// From the beginning of a fault to its healing, or to the end of the run. `None` if it was skipped.
fn span(fault: &FaultRecord, record: &RunRecord, length_ms: u64) -> Option<Span> {
    let since = |ms: u64| ms.saturating_sub(record.start_ms).min(length_ms);
    match fault.outcome {
        FaultOutcome::Recovered { began_ms, healed_ms, .. } => Some((since(began_ms), since(healed_ms))),
        FaultOutcome::NotRecovered { began_ms, healed_ms, .. } => {
            Some((since(began_ms), healed_ms.map_or(length_ms, since)))
        }
        FaultOutcome::Skipped { .. } => None,
    }
}

fn scale(out: &mut String, frame: &Frame) {
    out.push_str("<div class=\"row scale\" aria-hidden=\"true\"><div></div><div class=\"plot\">");
    for &mark_ms in &frame.marks_ms {
        // Hundredths of a per cent.
        let place = share(mark_ms, frame.length_ms, 10_000);
        if place > LABEL_PLACE_MAX {
            continue;
        }
        markup!(
            out,
            "<span style=\"left:{}.{}%\">{}</span>",
            place / 100,
            format!("{:02}", place % 100),
            since_start(mark_ms)
        );
    }
    out.push_str("</div></div>\n");
}

/// One lane for each kind of fault.
fn lanes(out: &mut String, record: &RunRecord, frame: &Frame) {
    let mut kinds: Vec<&str> = Vec::new();
    for fault in &record.faults {
        if !matches!(fault.outcome, FaultOutcome::Skipped { .. }) && !kinds.contains(&fault.kind.as_str()) {
            kinds.push(&fault.kind);
        }
    }
    if kinds.is_empty() {
        return;
    }
    out.push_str("<ul class=\"legend\"><li>");
    key(out, "fault", true);
    out.push_str("fault</li><li>");
    key(out, "healing", true);
    out.push_str("healed, not yet recovered</li><li>");
    key(out, "stuck", true);
    out.push_str("did not recover</li></ul>\n");
    for kind in kinds {
        lane(out, kind, record, frame);
    }
}

fn lane(out: &mut String, kind: &str, record: &RunRecord, frame: &Frame) {
    let (mut lasting, mut healing, mut stuck) = (Vec::new(), Vec::new(), Vec::new());
    for fault in record.faults.iter().filter(|fault| fault.kind == kind) {
        let Some((from_ms, to_ms)) = span(fault, record, frame.length_ms) else { continue };
        match fault.outcome {
            FaultOutcome::Recovered { .. } => {
                if let after_ms @ 1.. = fault.outcome.after_healing_ms() {
                    healing.push((to_ms, to_ms.saturating_add(after_ms)));
                }
                lasting.push((from_ms, to_ms));
            }
            _ => stuck.push((from_ms, frame.length_ms)),
        }
    }
    let number = |spans: &[Span]| u64::try_from(spans.len()).unwrap_or(u64::MAX);
    let all = number(&lasting).saturating_add(number(&stuck));
    let rest = if stuck.is_empty() { String::new() } else { format!(", {} did not recover", number(&stuck)) };
    markup!(out, "<div class=\"row lane\"><p>{} <span>{}{}</span></p>", kind, grouped(all), rest);
    out.push_str("<div class=\"plot\">");
    open_drawing(out, &format!("{}: {}{rest}", kind, counted(all, "fault")));
    marks(out, frame);
    for (class, spans) in [("healing", healing), ("fault", lasting), ("stuck", stuck)] {
        path(out, class, &bars(&spans, frame));
    }
    out.push_str("</svg></div></div>\n");
}

/// The data of a path that fills these times from top to bottom.
fn bars(spans: &[Span], frame: &Frame) -> String {
    let bar = |&(from_ms, to_ms): &Span| {
        let from = share(from_ms, frame.length_ms, WIDTH);
        let to = share(to_ms, frame.length_ms, WIDTH).max(from + VISIBLE_MIN);
        format!("M{from} 0H{to}V{HEIGHT}H{from}Z")
    };
    spans.iter().map(bar).collect()
}

fn path(out: &mut String, class: &str, data: &str) {
    if !data.is_empty() {
        markup!(out, "<path class=\"{}\" d=\"{}\"/>", class, data);
    }
}

fn halted(out: &mut String, drawn: &[Interval], frame: &Frame) {
    let mut names: Vec<&str> = drawn.iter().flat_map(|interval| &interval.halted_parts).map(String::as_str).collect();
    names.sort_unstable();
    names.dedup();
    if names.is_empty() {
        return;
    }
    let spans = drawn.iter().filter(|interval| !interval.halted_parts.is_empty());
    let mut listed = names[..names.len().min(HALTED_NAMES_MAX)].join(", ");
    if names.len() > HALTED_NAMES_MAX {
        listed.push_str(&format!(" and {} more", names.len() - HALTED_NAMES_MAX));
    }
    markup!(out, "<div class=\"row lane\"><p>Halted parts <span>{}</span></p><div class=\"plot\">", listed);
    open_drawing(out, &format!("Halted parts: {listed}"));
    marks(out, frame);
    let spans = joined(spans.map(|interval| (interval.begin_ms, interval.end_ms)).collect());
    path(out, "stuck", &bars(&spans, frame));
    out.push_str("</svg></div></div>\n");
}

fn draw(out: &mut String, panel: &Panel, frame: &Frame) {
    markup!(out, "<div class=\"row panel\"><div><h3>{}</h3><ul class=\"legend\">", panel.title);
    // The front layer first, because it is the lowest area or the most important line.
    for layer in panel.layers.iter().rev() {
        out.push_str("<li>");
        key(out, layer.class, !matches!(layer.class, "sent" | "counted" | "limit" | "wrong"));
        markup!(out, "{}</li>", layer.name);
    }
    out.push_str("</ul></div>\n<div class=\"plot\">");
    let names: Vec<&str> = panel.layers.iter().rev().map(|layer| layer.name.as_str()).collect();
    open_drawing(out, &format!("{}: {}. The table below has the numbers.", panel.title, names.join(", ")));
    path(out, "band", &bars(&frame.troubled, frame));
    marks(out, frame);
    panel.layers.iter().for_each(|layer| path(out, layer.class, &layer.path));
    markup!(out, "</svg><span class=\"top\" aria-hidden=\"true\">{}</span></div></div>\n", panel.top);
}

fn open_drawing(out: &mut String, label: &str) {
    markup!(
        out,
        "<svg role=\"img\" aria-label=\"{}\" viewBox=\"0 0 {} {}\" preserveAspectRatio=\"none\">",
        label,
        WIDTH,
        HEIGHT
    );
}

fn marks(out: &mut String, frame: &Frame) {
    let lines: String =
        frame.marks_ms.iter().map(|&ms| format!("M{} 0V{HEIGHT}", share(ms, frame.length_ms, WIDTH))).collect();
    path(out, "mark", &lines);
}

/// A small sample of a line or of an area.
fn key(out: &mut String, class: &str, is_area: bool) {
    let path = if is_area { "M1 1H19V11H1Z" } else { "M0 6H20" };
    markup!(
        out,
        "<svg class=\"key\" viewBox=\"0 0 20 12\" aria-hidden=\"true\"><path class=\"{}\" d=\"{}\"/></svg>",
        class,
        path
    );
}

/// The numbers of the drawings, for readers who do not see them.
fn table(out: &mut String, record: &RunRecord) {
    let listed = intervals(record, LISTED_INTERVALS_MAX);
    out.push_str("<details><summary>The same as a table</summary>\n");
    out.push_str("<div class=\"wide\" tabindex=\"0\" role=\"region\" aria-label=\"The run as a table\"><table>\n");
    out.push_str("<caption>Rates are means. Waiting clicks, the watermark and spend are the most of their row.</caption>\n<thead><tr>");
    let heads = [
        "From",
        "To",
        "Sent/s",
        "Counted/s",
        "Waiting",
        "Watermark behind",
        "Serve",
        "Throttle",
        "Pause",
        "Wrong",
        "Spent",
        "Halted",
    ];
    for head in heads {
        markup!(out, "<th scope=\"col\">{}</th>", head);
    }
    out.push_str("</tr></thead>\n<tbody>\n");
    let currency = record.budget.as_ref().map_or("", |budget| &budget.currency);
    for interval in &listed {
        let known = |number: Option<u64>| number.map_or_else(|| "?".to_owned(), grouped);
        let answers = interval.answers;
        markup!(out, "<tr><th scope=\"row\">{}", since_start(interval.begin_ms));
        let cells = [
            since_start(interval.end_ms),
            known(interval.sent_per_s),
            known(interval.counted_per_s),
            known(interval.lag_records),
            interval.watermark_delay_ms.map_or_else(|| "?".to_owned(), duration),
            grouped(answers.serve),
            grouped(answers.throttle),
            grouped(answers.pause),
            grouped(answers.wrong),
            interval.spend_micros.map_or_else(|| "?".to_owned(), |micros| money(micros, currency)),
            interval.halted_parts.join(", "),
        ];
        cells.iter().for_each(|cell| markup!(out, "<td>{}", cell));
        out.push('\n');
    }
    out.push_str("</tbody></table></div></details>\n");
}
