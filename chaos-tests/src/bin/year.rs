//! `make bench-year`.

use std::process::ExitCode;

use clap::Parser;
use clicktally_chaos_tests::year::{YearOptions, measure};

#[allow(clippy::print_stdout, clippy::print_stderr)] // This is the program's face; it talks to a person.
#[tokio::main]
async fn main() -> ExitCode {
    let done = Box::pin(measure(&YearOptions::parse())).await.map(|figures| println!("{figures:#}"));
    done.inspect_err(|error| eprintln!("year: {error:#}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
