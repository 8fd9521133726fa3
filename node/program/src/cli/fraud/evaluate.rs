//! `clicktally fraud evaluate`: measures the detection of fraud on generated traffic, or on a log. It needs no cluster.

use std::path::PathBuf;

use clicktally_agent::terminal::{Output, say};
use clicktally_fraud::evaluation::{Evaluation, Outcome, TEST_DAYS, TRAINING_DAYS, evaluate};
use clicktally_fraud::settings::Thresholds;
use clicktally_node::config::Config;

use super::figures::{self, amount, percent};
use super::history::{History, HistoryOptions};

const DETECTORS: [&str; 3] = ["velocity alone", "all rules", "rules and model"];

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Selects the generated traffic. The same seed gives the same figures.
    #[arg(long, default_value_t = 1, conflicts_with = "from")]
    seed: u64,
    /// A node's configuration file, whose thresholds are used instead of the defaults. With --from, so are its lists.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    history: HistoryOptions,
}

pub(super) fn run(args: &Args, output: Output) -> anyhow::Result<()> {
    if !args.history.from.is_empty() {
        let history = History::judge(&args.history, Config::load(args.config.as_deref())?)?;
        say(&match output {
            Output::Json => serde_json::to_string(&history)?,
            Output::Table => figures::text(&history),
        });
        return Ok(());
    }
    let thresholds = match &args.config {
        Some(file) => Config::load(Some(file))?.fraud.thresholds(),
        None => Thresholds::default(),
    };
    let evaluation = evaluate(args.seed, thresholds)?;
    say(&match output {
        Output::Json => serde_json::to_string(&evaluation)?,
        Output::Table => text(&evaluation),
    });
    Ok(())
}

fn text(evaluation: &Evaluation) -> String {
    let mut totals = table(&[""]);
    let outcomes = [&evaluation.velocity_alone, &evaluation.rules, &evaluation.rules_and_model];
    let mut add = |name: &str, cell: fn(&Outcome) -> String| {
        totals.add_row([name.to_owned()].into_iter().chain(outcomes.map(cell)));
    };
    add("precision", |outcome| outcome.precision.map_or("nothing marked".to_owned(), percent));
    add("recall", |outcome| percent(outcome.recall));
    add("fraud that is billed", |outcome| money(outcome.fraud_billed_micros));
    add("honest clicks that are not billed", |outcome| money(outcome.honest_unbilled_micros));

    let (mut attacks, mut honest) = (table(&["recall by attack", "clicks"]), table(&["honest, but marked", "clicks"]));
    for count in &evaluation.kinds {
        let name = format!("{}{}", count.kind, if count.is_held_out { " (not in training)" } else { "" });
        let head = [name, count.clicks.to_string()].into_iter();
        let marked = [count.velocity_alone, count.rules, count.rules_and_model];
        if count.is_fraud {
            attacks.add_row(head.chain(marked.map(|marked| percent(marked as f64 / count.clicks as f64))));
        } else {
            honest.add_row(head.chain(marked.map(|marked| marked.to_string())));
        }
    }
    format!(
        "These figures are of generated traffic (seed {}). They do not predict the results on yours.\n\
         The model was trained on {} days. All detectors were tested on the next {}, whose fraud costs {}.\n\
         {totals}\n{attacks}\n{honest}\nThe model alone has an average precision of {:.3}.",
        evaluation.seed,
        TRAINING_DAYS.len(),
        TEST_DAYS.len(),
        money(evaluation.fraud_micros),
        evaluation.average_precision,
    )
}

fn table(first_columns: &[&str]) -> comfy_table::Table {
    figures::table(&[first_columns, &DETECTORS].concat())
}

fn money(micros: u64) -> String {
    format!("{} USD", amount(micros))
}
