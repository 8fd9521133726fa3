//! The figures of `fraud evaluate --from`, as people read them.

use clicktally_agent::terminal::printable;
use clicktally_fraud::evaluation::history::{HistoryEvaluation, Marks, TrainedModel};
use comfy_table::Table;

use super::history::History;

const COLUMNS: [&str; 3] = ["", "marked", "their price"];
const COLUMNS_OF_LABELS: [&str; 4] = ["precision", "recall", "valid, not billed", "invalid, billed"];

pub(super) fn text(history: &History) -> String {
    let HistoryEvaluation { clicks, copies, labelled_clicks, invalid_clicks, price_micros, .. } = history.evaluation;
    let evaluation = &history.evaluation;
    let mut lines = vec![format!("{clicks} clicks cost {}. Copies that count once: {copies}.", amount(price_micros))];
    for log in &history.files {
        lines.extend(log.skipped.iter().map(|group| {
            let (file, rows, line) = (&log.file, group.rows, group.first_line);
            format!("{file}: {rows} rows are left out, first line {line}: {}", group.example)
        }));
    }
    if price_micros == 0 {
        lines.push("No click has a price: pass --cost-per-click 0.42, or --columns cost_per_click=THEIRS.".to_owned());
    }
    if history.anonymous_clicks > 0 {
        lines.push(format!(
            "{} clicks have neither a user_id nor an ip_address, which most rules and all models need: --columns maps your names.",
            history.anonymous_clicks
        ));
    }
    lines.push(match labelled_clicks {
        0 => "No click has a label. For precision, recall and a model, pass --label-column.".to_owned(),
        _ => format!("{labelled_clicks} clicks have a label, and {invalid_clicks} of them are invalid."),
    });
    let reasons = evaluation.reasons.iter().map(|rule| (rule.reason, &rule.marks));
    let rules = marks_table(reasons.chain([("all rules", &evaluation.rules)]), labelled_clicks, invalid_clicks);
    lines.push(format!("A click counts for the first rule that marks it.\n{rules}"));
    lines.extend(evaluation.model.as_ref().map(model_text));
    lines.extend(evaluation.no_model.clone());
    printable(&lines.join("\n"))
}

fn model_text(model: &TrainedModel) -> String {
    let TrainedModel { training_rows, tested_from, test, .. } = model;
    let (labelled, invalid) = (test.labelled_clicks, test.invalid_clicks);
    let rows = [("all rules", &model.rules), ("model alone", &test.alone), ("rules and model", &model.rules_and_model)];
    format!(
        "A model has learnt from {training_rows} minutes of subjects before {tested_from}.\n\
         It is tested on the {labelled} later clicks that have a label, of which {invalid} are invalid.\n{}",
        marks_table(rows, labelled, invalid)
    )
}

fn marks_table<'a>(rows: impl IntoIterator<Item = (&'a str, &'a Marks)>, labelled: usize, invalid: usize) -> Table {
    let mut table = table(&[&COLUMNS[..], if labelled > 0 { &COLUMNS_OF_LABELS } else { &[] }].concat());
    for (name, marks) in rows {
        let mut cells = vec![name.to_owned(), marks.marked.to_string(), amount(marks.marked_micros)];
        if let Some(outcome) = &marks.outcome {
            let shares = [outcome.precision, (invalid > 0).then_some(outcome.recall)];
            cells.extend(shares.map(|share| share.map_or("-".to_owned(), percent)));
            cells.extend([outcome.honest_unbilled_micros, outcome.fraud_billed_micros].map(amount));
        }
        table.add_row(cells);
    }
    table
}

pub(super) fn table(header: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_preset(comfy_table::presets::ASCII_FULL_CONDENSED).set_header(header.to_vec());
    table
}

pub(super) fn percent(share: f64) -> String {
    format!("{:.2} %", share * 100.0)
}

/// In units of the currency, cut to two decimals.
pub(super) fn amount(micros: u64) -> String {
    format!("{}.{:02}", micros / 1_000_000, micros % 1_000_000 / 10_000)
}
