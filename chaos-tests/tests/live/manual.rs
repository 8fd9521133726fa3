//! The manual works as written: the commands of its `console` blocks run in order on a fresh `up`.
//!
//! In such a block, `$ ` begins a command. The lines after it must appear in its output, in that order. `…` stands for
//! any text, and runs of blanks are equal. A command is repeated until it prints them, so each must be safe to repeat.
//! An `export` holds for the later commands of its page.

use std::path::Path;

use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::turn;
use regex::Regex;
use tokio::process::Command;

use crate::programs::PROJECT;
use crate::up;

#[derive(Debug, PartialEq)]
pub(crate) struct Step {
    pub(crate) command: String,
    pub(crate) output: Vec<String>,
}

pub(crate) fn steps_of(page: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for block in page.split("```console\n").skip(1) {
        for line in block.split("```").next().unwrap().replace("\\\n", "").lines() {
            match line.strip_prefix("$ ") {
                Some(command) => steps.push(Step { command: command.to_owned(), output: Vec::new() }),
                None => steps.last_mut().expect("a block begins with a command").output.push(line.to_owned()),
            }
        }
    }
    steps
}

/// The first expected line that is not printed after the one before it.
fn first_missing<'a>(expected: &'a [String], printed: &str) -> Option<&'a String> {
    let squeezed = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut lines = printed.lines().map(squeezed);
    expected.iter().filter(|line| !["", "…"].contains(&line.trim())).find(|line| {
        let pieces: Vec<String> = squeezed(line).split('…').map(regex::escape).collect();
        let pattern = Regex::new(&pieces.join(".*")).unwrap();
        !lines.any(|printed| pattern.is_match(&printed))
    })
}

pub(crate) async fn run(step: &Step, folder: &Path, url: &str) -> anyhow::Result<()> {
    let here = |text: &str| text.replace("127.0.0.1:8080", url.trim_start_matches("http://"));
    let mut shell = Command::new("bash");
    shell.args(["-o", "pipefail", "-c", &format!("exec 2>&1\n{}", here(&step.command))]).current_dir(folder);
    shell.env("PATH", format!("{}:{}", folder.display(), std::env::var("PATH")?)).env("CLICKTALLY_URL", url);
    let output = shell.kill_on_drop(true).output().await?;
    let printed = String::from_utf8_lossy(&output.stdout);
    anyhow::ensure!(output.status.success(), "it ends with {}:\n{printed}", output.status);
    match first_missing(&step.output.iter().map(|line| here(line)).collect::<Vec<_>>(), &printed) {
        Some(line) => anyhow::bail!("it does not print `{line}`, but:\n{printed}"),
        None => Ok(()),
    }
}

/// Follows the pages in their order, on one cluster with this data folder and these settings.
async fn follow(data: &str, settings: &str, pages: &[&str]) {
    let _turn = turn().await.unwrap();
    let folder = up::folder();
    let folder = folder.path();
    std::os::unix::fs::symlink(binary_beside_this_program().unwrap(), folder.join("clicktally")).unwrap();
    std::os::unix::fs::symlink(format!("{PROJECT}/docs"), folder.join("docs")).unwrap();
    std::fs::write(folder.join("up.toml"), settings).unwrap();
    let settings = format!("--settings={}", folder.join("up.toml").display());
    let (system, addresses) = up::start(&folder.join(data), &folder.join("up.log"), &[&settings]).await;
    for page in pages {
        let steps = steps_of(&std::fs::read_to_string(format!("{PROJECT}/{page}")).unwrap());
        assert!(steps.iter().any(|step| !step.output.is_empty()), "{page} shows no command with its output");
        let mut exports = String::new();
        for mut step in steps {
            if step.command.starts_with("export ") {
                exports = exports + &step.command + "\n";
                continue;
            }
            step.command.insert_str(0, &exports);
            let what = format!("{page}: {}", step.command);
            eventually(&what, HANG_MAX, async || run(&step, folder, &addresses["CLICKTALLY_URL"]).await).await.unwrap();
        }
    }
    up::stop(system).await;
}

#[tokio::test]
async fn the_quick_start_ends_in_money() {
    let readme = std::fs::read_to_string(format!("{PROJECT}/README.md")).unwrap();
    let start =
        Regex::new(r"CLICKTALLY_EVENT_TIME__ALLOWED_LATENESS_MS=(\d+) clicktally up --data-dir ./(\w+)").unwrap();
    let (_, [lateness_ms, data]) = start.captures(&readme).unwrap().extract();
    follow(data, &format!("event_time.allowed_lateness_ms = {lateness_ms}"), &["README.md"]).await;
}

#[tokio::test]
async fn getting_started_leads_to_an_invoice_and_a_past_month_follows_on_its_cluster() {
    follow("data", "", &["docs/getting-started.md", "docs/guides/past-month.md"]).await;
}

#[tokio::test]
async fn the_ad_server_of_the_guide_runs_until_its_budget_stops_it() {
    follow("data", "", &["docs/guides/budgets.md", "docs/guides/checks.md"]).await;
}

#[test]
fn output_that_is_wrong_or_out_of_order_is_noticed() {
    let steps = steps_of("```sh\nnot run\n```\n```console\n$ a \\\n b\nx  … 1\ny\n```");
    assert_eq!(steps, [Step { command: "a  b".into(), output: vec!["x  … 1".into(), "y".into()] }]);
    let missing = |printed| first_missing(&steps[0].output, printed).map(String::as_str);
    assert_eq!(
        [missing("x is 1\n-\ny"), missing("x is 2\ny"), missing("y\nx is 1")],
        [None, Some("x  … 1"), Some("y")]
    );
}
