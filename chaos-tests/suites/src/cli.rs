//! The verb `chaos`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::{Args, Subcommand};
use clicktally_agent::terminal::{Output, say};
use clicktally_chaos_report::{FaultKind, Ownership, RunRecord, Tally, read_record, summary, write_report};
use clicktally_proto::clock::{Clock, SystemClock};
use comfy_table::{ContentArrangement, Table};
use serde_json::json;
use tokio::task::LocalSet;

use crate::faults::is_safe_on_others;
use crate::game_day::hold;
use crate::other_cluster::OtherCluster;
use crate::own_cluster::this_program;
use crate::pieces::Pieces;
use crate::regions;
use crate::run::{RunPlan, run as run_suite};
use crate::suite::Suite;
use crate::traffic::RATE;

/// The run could not begin, or could not be judged.
const COULD_NOT_RUN: u8 = 2;

#[derive(Debug, Args)]
pub struct ChaosCommand {
    #[command(subcommand)]
    action: ChaosAction,
}

#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant)] // Made once, from the command line.
enum ChaosAction {
    /// Lists the suites and their faults.
    List,
    /// Runs a suite on a new cluster or on a running one. Exits with 0 if every check passed, with 1 if one failed, and
    /// with 2 if the run was inconclusive.
    #[command(after_help = "Example:\n  clicktally chaos run smoke --seed 1")]
    Run(RunOptions),
    /// Guides an operator through the faults of a suite: explains each, asks what you see, and compares.
    GameDay {
        /// The suite, as `clicktally chaos list` shows it.
        #[arg(default_value = "smoke")]
        suite: String,
        /// Decides the order of the faults. Default: the start time.
        #[arg(long)]
        seed: Option<u64>,
        /// Where your answers are written, beside what was expected.
        #[arg(long, value_name = "FILE", default_value = "game-day.md")]
        notes: PathBuf,
    },
    /// Regenerates the HTML report and the JUnit file of an earlier run from its record.
    Report {
        /// The folder that the run wrote its report to.
        folder: PathBuf,
    },
    /// Repeats an earlier run with the same seed, and writes its report into the folder `replay` of the first.
    Replay {
        /// The folder that the run wrote its report to.
        folder: PathBuf,
    },
}

#[derive(Debug, Clone, Args)]
pub struct RunOptions {
    /// The suite, as `clicktally chaos list` shows it.
    pub suite: String,
    /// Seed of the fault schedule, which also depends on the suite and the duration. Default: the start time.
    #[arg(long)]
    pub seed: Option<u64>,
    /// How long faults are injected. Default: as long as the suite needs to have each of its faults once.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_440))]
    pub minutes: Option<u64>,
    /// Clicks per second, without the storms.
    #[arg(long, default_value_t = RATE, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub rate: u64,
    /// Repeats the suite with successive seeds until this many clicks have passed the checks. Each run has a folder in
    /// --report. The same command resumes after the last run that passed.
    #[arg(long, value_name = "CLICKS")]
    total_clicks: Option<u64>,
    /// For the upgrade suite: the binary of the previous build, which the nodes start with.
    #[arg(long, value_name = "FILE", conflicts_with = "nodes")]
    pub from: Option<PathBuf>,
    /// The folder for report.html, record.json and junit.xml.
    #[arg(long, value_name = "DIR", default_value = "chaos-report")]
    report: PathBuf,
    #[command(flatten)]
    other: OtherCluster,
}

/// Runs the verb. An error is printed, and is the exit code 2.
pub async fn run(command: ChaosCommand, output: Output) -> ExitCode {
    let done = match command.action {
        ChaosAction::List => Ok(list(output)),
        ChaosAction::Run(options) => match options.total_clicks {
            Some(clicks) => run_in_pieces(options, clicks, output).await,
            None => run_and_report(options, output).await,
        },
        ChaosAction::GameDay { suite, seed, notes } => hold_game_day(&suite, seed, &notes).await,
        ChaosAction::Report { folder } => report_again(&folder, output),
        ChaosAction::Replay { folder } => replay(&folder, output).await,
    };
    done.unwrap_or_else(|error| {
        complain(&error);
        ExitCode::from(COULD_NOT_RUN)
    })
}

fn list(output: Output) -> ExitCode {
    let names = |suite: &Suite| suite.faults.iter().map(|fault| fault.name()).collect::<Vec<_>>();
    if output == Output::Json {
        let suite = |suite: &Suite| json!({ "name": suite.name, "does": suite.does, "seconds": suite.length_s, "faults": names(suite) });
        let fault = |fault: &FaultKind| {
            json!({
                "name": fault.name(), "does": fault.does(), "expected_symptom": fault.expected_symptom(), "runbook": fault.runbook(),
                "safe_on_others": is_safe_on_others(*fault),
            })
        };
        let suites: Vec<_> = Suite::ALL.iter().map(suite).collect();
        let faults: Vec<_> = FaultKind::ALL.iter().map(fault).collect();
        say(&json!({ "suites": suites, "faults": faults }).to_string());
        return ExitCode::SUCCESS;
    }
    let table = |header: [&str; 3]| {
        let mut table = Table::new();
        table.set_content_arrangement(ContentArrangement::Dynamic).set_header(header);
        table
    };
    let mut suites = table(["suite", "what it does", "faults"]);
    for suite in Suite::ALL {
        suites.add_row([suite.name, suite.does, &names(suite).join(", ")]);
    }
    let mut faults = table(["fault", "what it does", "what you should see"]);
    for fault in FaultKind::ALL {
        let mark = if is_safe_on_others(*fault) { " *" } else { "" };
        faults.add_row([&format!("{}{mark}", fault.name()), fault.does(), fault.expected_symptom()]);
    }
    say(&format!("{suites}\n{faults}\n* also on a running cluster (--nodes)\nclicktally chaos run smoke"));
    ExitCode::SUCCESS
}

async fn hold_game_day(suite: &str, seed: Option<u64>, notes: &Path) -> anyhow::Result<ExitCode> {
    let seed = seed.unwrap_or_else(seed_of_now);
    LocalSet::new().run_until(hold(suite_of(suite)?, seed, notes)).await?;
    Ok(ExitCode::SUCCESS)
}

fn seed_of_now() -> u64 {
    SystemClock.now_ms() / 1_000
}

fn suite_of(name: &str) -> anyhow::Result<&'static Suite> {
    let names = || Suite::ALL.iter().map(|suite| suite.name).collect::<Vec<_>>().join(", ");
    Suite::of_name(name).with_context(|| format!("there is no suite {name}; there are {}", names()))
}

async fn run_in_pieces(options: RunOptions, clicks: u64, output: Output) -> anyhow::Result<ExitCode> {
    loop {
        let pieces = Pieces::read(&options.report);
        let report = pieces.next_folder(&options.report);
        if output == Output::Table {
            say(&pieces.sentence());
        }
        if pieces.is_broken {
            return show(&read_record(&report)?, &report, output);
        }
        if pieces.clicks >= clicks {
            return Ok(ExitCode::SUCCESS);
        }
        let seed = options.seed.map(|first| first.wrapping_add(pieces.held));
        let code = run_and_report(RunOptions { seed, report, ..options.clone() }, output).await?;
        if code != ExitCode::SUCCESS {
            return Ok(code);
        }
    }
}

async fn run_and_report(options: RunOptions, output: Output) -> anyhow::Result<ExitCode> {
    let RunOptions { suite, seed, minutes, rate, from, report, other, .. } = options;
    let suite = suite_of(&suite)?;
    let former = former_build(suite, from)?;
    let seed = seed.unwrap_or_else(seed_of_now);
    let plan = RunPlan {
        suite,
        seed,
        length: Duration::from_secs(minutes.map_or(suite.length_s, |minutes| minutes * 60)),
        replay_command: replay_command(suite, seed, minutes, rate, former.as_deref(), &other)?,
        rate,
        other,
        former,
    };
    std::fs::create_dir_all(&report).with_context(|| format!("cannot create {}", report.display()))?;
    let tell = |text: &str| {
        if output == Output::Table {
            say(text);
        }
    };
    // The tasks of a run stay on one thread.
    let record = if suite.has_two_regions() {
        LocalSet::new().run_until(Box::pin(regions::run(&plan, &report, &tell))).await?
    } else {
        LocalSet::new().run_until(run_suite(&plan, &report, &tell)).await?
    };
    write_report(&report, &record)?;
    show(&record, &report, output)
}

fn former_build(suite: &Suite, from: Option<PathBuf>) -> anyhow::Result<Option<PathBuf>> {
    let Some(from) = from else {
        anyhow::ensure!(!suite.needs_former_build, "name the binary of the previous build with --from");
        return Ok(None);
    };
    anyhow::ensure!(suite.needs_former_build, "the suite {} has no use for --from: leave it out", suite.name);
    let former = from.canonicalize().with_context(|| format!("cannot find {}", from.display()))?;
    anyhow::ensure!(former != this_program()?, "--from names this program: name the binary of a previous build");
    Ok(Some(former))
}

/// What a person types to repeat the run. It names the addresses of another cluster, but not the password of its
/// database.
pub fn replay_command(
    suite: &Suite,
    seed: u64,
    minutes: Option<u64>,
    rate: u64,
    former: Option<&Path>,
    other: &OtherCluster,
) -> anyhow::Result<String> {
    let mut command = format!("clicktally chaos run {} --seed {seed}", suite.name);
    if let Some(minutes) = minutes {
        command += &format!(" --minutes {minutes}");
    }
    if rate != RATE {
        command += &format!(" --rate {rate}");
    }
    if let Some(former) = former {
        command += &format!(" --from {}", shlex::try_quote(&former.to_string_lossy())?);
    }
    if other.is_named() {
        let (nodes, brokers) = (other.nodes.join(","), other.brokers.as_deref().unwrap_or_default());
        command += &format!(" --nodes {nodes} --brokers {brokers} --postgres \"$DATABASE_URL\"");
        command += &format!(" --yes-on {}", other.yes_on.join(","));
    }
    Ok(command)
}

fn show(record: &RunRecord, report: &Path, output: Output) -> anyhow::Result<ExitCode> {
    match output {
        Output::Json => say(&serde_json::to_string(record)?),
        Output::Table => say(&format!("{}\nReport: {}", summary(record), report.join("report.html").display())),
    }
    Ok(ExitCode::from(Tally::of(record).outcome().exit_code()))
}

fn report_again(folder: &Path, output: Output) -> anyhow::Result<ExitCode> {
    let record = read_record(folder)?;
    write_report(folder, &record)?;
    show(&record, folder, output)
}

async fn replay(folder: &Path, output: Output) -> anyhow::Result<ExitCode> {
    let record = read_record(folder)?;
    let command = &record.replay_command;
    anyhow::ensure!(
        record.cluster.ownership == Ownership::Own,
        "that run was on a running cluster; repeat it with: {command}"
    );
    let options = RunOptions::parse_command(command)?;
    run_and_report(RunOptions { report: folder.join("replay"), ..options }, output).await
}

/// The arguments of a recorded command.
#[derive(clap::Parser)]
struct RunArguments {
    #[command(flatten)]
    options: RunOptions,
}

impl RunOptions {
    /// Reads what [`replay_command`] has written.
    pub fn parse_command(command: &str) -> anyhow::Result<RunOptions> {
        // Without `clicktally chaos`.
        let words = shlex::Shlex::new(command).skip(2);
        let arguments = <RunArguments as clap::Parser>::try_parse_from(words);
        Ok(arguments.with_context(|| format!("this version does not know the command: {command}"))?.options)
    }
}

#[allow(clippy::print_stderr)] // The command line talks to a person.
fn complain(error: &anyhow::Error) {
    eprintln!("clicktally: {error:#}");
}
