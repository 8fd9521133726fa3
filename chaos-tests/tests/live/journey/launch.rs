//! Runs the journey in a child process, so that all that it starts inherits the calendar, the S3 server and any
//! further settings from one environment.

#![allow(clippy::print_stdout)] // The test harness shows the steps of a journey that fails.

use clicktally_chaos_tests::trial::turn;
use clicktally_embedded::{Child, ChildSpec, Kafka};
use clicktally_proto::clock::{Clock, SystemClock};
use nix::sys::signal::Signal;

use super::calendar;
use super::s3_server::S3Server;

/// The test that runs the steps when it is on the calendar.
const TEST: &str = "journey::clicks_become_a_paid_invoice";
const STEP: &str = " s, step ";

pub(super) struct Failure {
    pub(super) step: String,
    pub(super) output: String,
}

pub(super) fn announce(step: &str) {
    println!("{:4}{STEP}{step}", SystemClock.monotonic().as_secs());
}

/// `settings` reach every node, executor and subcommand, such as `CLICKTALLY_REPORTS__POSTGRES_HOURS`.
pub(super) async fn journey_with(settings: &[(&str, &str)]) -> Result<(), Failure> {
    let _turn = turn().await.unwrap();
    // This may download Kafka, and certificates are valid only by the true clock.
    Kafka::prepare_quick_starts().await.unwrap();
    let folder = tempfile::Builder::new().prefix("clicktally-journey-").tempdir().unwrap();
    let offset_file = folder.path().join("offset");
    let on_calendar = calendar::create(&offset_file);
    let s3 = S3Server::start(&on_calendar);
    let environment = [&on_calendar[..], &s3.client_environment(), settings].concat();
    let log = folder.path().join("journey.log");
    let spec = ChildSpec {
        service: "journey",
        program: std::env::current_exe().unwrap().display().to_string(),
        arguments: [TEST, "--exact", "--nocapture"].map(str::to_owned).into(),
        environment: environment.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        log: log.clone(),
        ready_line: None,
        orphan_signal: Signal::SIGKILL,
        run_as: None,
    };
    let status = Child::spawn(spec).await.unwrap().exited().await;
    let output = std::fs::read_to_string(log).unwrap();
    output.lines().for_each(|line| println!("| {line}"));
    let (_, step) = output.lines().rev().find_map(|line| line.split_once(STEP)).expect("no step has begun");
    if status.is_some_and(|status| status.success()) { Ok(()) } else { Err(Failure { step: step.to_owned(), output }) }
}
