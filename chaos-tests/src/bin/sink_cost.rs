//! `make bench-sink`.

use std::process::ExitCode;

use clap::Parser;
use clicktally_chaos_tests::sink_cost::{SinkOptions, run, table};

#[allow(clippy::print_stdout, clippy::print_stderr)] // This is the program's face; it talks to a person.
#[tokio::main]
async fn main() -> ExitCode {
    let done = run(&SinkOptions::parse()).await.map(|costs| println!("{}", table(&costs)));
    done.inspect_err(|error| eprintln!("sink_cost: {error:#}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
