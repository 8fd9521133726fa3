//! `clicktally fraud`: models, and past days judged again.

mod evaluate;
mod figures;
mod history;
mod models;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use clicktally_archive::ArchiveStore;
use clicktally_billing::batch::run_in;
use clicktally_billing::nights::wait_for_inputs;
use clicktally_billing::{Day, repricing};
use clicktally_billing_fraud::models::ChosenModels;
use clicktally_database::Database;
use clicktally_database::billing::files_of_newest_run;
use clicktally_database::fraud::models::Promotion;
use clicktally_fraud::evaluation::history::test_on_generated;
use clicktally_fraud::settings::Mode;
use clicktally_node::config::Config;
use clicktally_node::jobs::billing::nights::reviewer;
use clicktally_node::jobs::cluster_file::require_own_database;
use clicktally_node::rules::{with_agreed_rules, with_missing_rules, with_rules};
use clicktally_proto::clock::{Clock, SystemClock};

use self::history::{History, HistoryOptions};
use crate::cli::answer::readable;
use crate::cli::bars::with_stage_bar;
use crate::cli::result::show;
use crate::cli::{Output, say};

#[derive(Debug, Args)]
pub struct FraudCommand {
    #[command(subcommand)]
    action: FraudAction,
}

#[derive(Debug, Args)]
struct ConfigFile {
    /// A node's configuration file, which names Kafka, PostgreSQL and the archive.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

impl ConfigFile {
    fn load(&self) -> anyhow::Result<Config> {
        Ok(Config::load(self.config.as_deref())?)
    }
}

#[derive(Debug, Subcommand)]
enum FraudAction {
    /// Measures the rules and a model on generated traffic, or on your own logs. It needs no cluster.
    #[command(after_help = "Examples:\n  clicktally fraud evaluate\n  \
        clicktally fraud evaluate --from clicks.csv --label-column label")]
    Evaluate(evaluate::Args),
    /// Trains a model on people's reviews and on generated traffic, or on your labelled logs, and tests it. It observes
    /// until it is promoted.
    #[command(after_help = "Examples:\n  clicktally fraud train --config node.toml\n  \
        clicktally fraud train --from clicks.csv --label-column label --config node.toml")]
    Train {
        #[command(flatten)]
        file: ConfigFile,
        #[command(flatten)]
        history: HistoryOptions,
    },
    /// Lists the models, and who promoted which.
    Models(ConfigFile),
    /// Puts a model in force: the newest, an earlier one, or none.
    #[command(after_help = "Example:\n  \
        clicktally fraud promote 3fa85f64 --by \"$USER\" --reason 'marks no honest clicks' --config node.toml")]
    Promote {
        #[command(flatten)]
        file: ConfigFile,
        /// The beginning of the model's hash, or 'none' to judge by rules alone.
        model: String,
        /// Who decides this. It is recorded.
        #[arg(long, value_name = "WHO", value_parser = NonEmptyStringValueParser::new())]
        by: String,
        /// Why. It is recorded.
        #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
        reason: String,
    },
    /// Judges a past day again with today's settings, lists and model, and shows the change by campaign. Clicks that
    /// are no longer found become valid again. The next billing run of the day writes the memos.
    #[command(after_help = "Example:\n  clicktally fraud rescore --day 2026-11-30 --dry-run --config node.toml")]
    Rescore {
        #[command(flatten)]
        file: ConfigFile,
        /// YYYY-MM-DD in UTC.
        #[arg(long)]
        day: Day,
        /// Only shows what would change. Rules in --config or in the environment then override those of the nodes.
        #[arg(long)]
        dry_run: bool,
        /// How long to wait for the archive to catch up with Kafka, and for the terms of all campaigns.
        #[arg(long, default_value_t = 300)]
        wait_seconds: u64,
    },
}

pub(super) async fn run(command: FraudCommand, output: Output) -> anyhow::Result<()> {
    match command.action {
        FraudAction::Evaluate(options) => evaluate::run(&options, output),
        FraudAction::Models(file) => {
            models::list(&Database::connect_to_read(&file.load()?.postgres.url).await?, output).await
        }
        FraudAction::Train { file, history } if history.from.is_empty() => train(&file.load()?, output).await,
        FraudAction::Train { file, history } => train_on_history(&file.load()?, &history, output).await,
        FraudAction::Promote { file, model, by, reason } => {
            let (database, store) = open(&file.load()?, false).await?;
            let model = Some(model).filter(|model| model != "none");
            let promotion = Promotion { model, promoted_at_ms: SystemClock.now_ms(), by, reason };
            models::promote(&database, &store, promotion, output).await
        }
        FraudAction::Rescore { file, day, dry_run, wait_seconds } => {
            rescore(&file.load()?, day, dry_run, Duration::from_secs(wait_seconds), output).await
        }
    }
}

async fn open(config: &Config, only_reads: bool) -> anyhow::Result<(Database, ArchiveStore)> {
    let url = &config.postgres.url;
    let database =
        if only_reads { Database::connect_to_read(url).await? } else { Database::connect_and_migrate(url).await? };
    require_own_database(&config.node.data_dir, &database).await?;
    let store = ArchiveStore::open_shared(&config.archive_location(), &database).await?;
    Ok((database, store))
}

async fn train(config: &Config, output: Output) -> anyhow::Result<()> {
    let (database, store) = open(config, false).await?;
    let config = &with_rules(config, &database).await?;
    let options = config.batch_options();
    // Training writes no verdicts, so it waits for none.
    let reviewer = reviewer(config).await;
    let stored =
        clicktally_billing_fraud::train(&database, &store, &reviewer, &options.reading(), &SystemClock).await?;
    let chosen = ChosenModels { in_force: Some(stored.hash.clone()), observing: None };
    let model = clicktally_billing_fraud::models::load(&store, &chosen).await?.in_force;
    let model = model.context("the new model cannot be read")?;
    let test = test_on_generated(&model, config.fraud.thresholds().risk);
    models::show_trained(&database, &stored, &test, "generated traffic, which does not predict yours", output).await
}

/// Stores the very model that `fraud evaluate` tests, so its figures are of clicks that it has not seen.
async fn train_on_history(config: &Config, options: &HistoryOptions, output: Output) -> anyhow::Result<()> {
    ensure!(options.label_column.is_some(), "a model learns from labels: name their column by --label-column");
    let evaluation = History::judge(options, config.clone())?.evaluation;
    let trained = evaluation.model.context(evaluation.no_model.unwrap_or_default())?;
    let (database, store) = open(config, false).await?;
    let rows = (trained.training_rows, 0);
    let stored =
        clicktally_billing_fraud::models::store(&database, &store, &trained.model, rows, SystemClock.now_ms()).await?;
    let tested_on = format!("your clicks from {} on", trained.tested_from);
    models::show_trained(&database, &stored, &trained.test, &tested_on, output).await
}

async fn rescore(
    config: &Config,
    day: Day,
    is_dry_run: bool,
    deadline: Duration,
    output: Output,
) -> anyhow::Result<()> {
    let (database, store) = open(config, is_dry_run).await?;
    let config = &match is_dry_run {
        true => with_missing_rules(config, &database).await?,
        false => with_agreed_rules(config, &database).await?,
    };
    let (reviewer, groups) = (reviewer(config).await, config.cluster.groups);
    let options =
        wait_for_inputs(&database, &config.log.connection(), groups, deadline, config.batch_options(), &SystemClock)
            .await?;
    let work = options.open(&database, &store).await?;
    let rescored = repricing::rescore(&work, &reviewer, day, is_dry_run, &SystemClock);
    let reviewed = with_stage_bar(&options.progress, rescored).await?;
    // A day that was handed over reaches budgets only with its bill. A day without a run waits for its first one, because
    // a draft would get the budget before the earlier days do.
    let is_drafted = !is_dry_run
        && reviewed.mode == Mode::Enforce
        && day.end_ms() <= SystemClock.now_ms()
        && files_of_newest_run(&database, day).await?.is_some();
    if is_drafted {
        with_stage_bar(&options.progress, run_in(&work, day, &options, &SystemClock)).await?;
    }
    work.close().await;
    if output == Output::Json {
        return show(&reviewed, output);
    }
    show(&readable(serde_json::to_value(&reviewed)?), output)?;
    if reviewed.withheld_clicks > 0 {
        say(
            "withheld clicks stay as they are, because erased or lost clicks may bear on them; a review can change them",
        );
    }
    say(&match reviewed.mode {
        Mode::Observe => "[fraud] mode is observe, so no money changes".to_owned(),
        _ if reviewed.verdicts == 0 => "no verdict changes".to_owned(),
        _ if is_dry_run => "no verdict was written; repeat this without --dry-run".to_owned(),
        _ if is_drafted => {
            "budgets follow the new draft of the bill, and the next nightly run makes it final".to_owned()
        }
        _ => format!("the next nightly run bills the change; to bill it now: clicktally billing run --day {day}"),
    });
    Ok(())
}
