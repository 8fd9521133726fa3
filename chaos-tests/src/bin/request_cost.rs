//! `make bench-budget`, `make bench-capture` and `make bench-serve`.

use std::process::ExitCode;

use clap::Parser;
use clicktally_chaos_tests::request_cost::{
    CostOptions, bare_server, budget_costs, capture_costs, feed_ratios, serve_costs, serve_table, table,
};

#[derive(Debug, Parser)]
enum Subject {
    /// Budget checks, beside Redis and the feed for DSPs.
    Budget(CostOptions),
    /// Taking clicks, beside nginx.
    Capture {
        #[command(flatten)]
        options: CostOptions,
        /// Measures only these rows, as single,single_axum.
        #[arg(long, value_delimiter = ',')]
        rows: Vec<String>,
    },
    /// Reports, beside DuckDB.
    Serve(CostOptions),
    #[command(hide = true)]
    BareServer { port: u16 },
}

#[allow(clippy::print_stdout, clippy::print_stderr)] // This is the program's face; it talks to a person.
#[tokio::main]
async fn main() -> ExitCode {
    let done = match Subject::parse() {
        Subject::Budget(options) => {
            budget_costs(&options).await.map(|costs| print!("{}\n{}", table(&costs, "campaigns"), feed_ratios(&costs)))
        }
        Subject::Capture { options, rows } => {
            capture_costs(&options, &rows).await.map(|costs| println!("{}", table(&costs, "clicks")))
        }
        Subject::Serve(options) => serve_costs(&options).await.map(|served| println!("{}", serve_table(&served))),
        Subject::BareServer { port } => bare_server(port).await,
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("request_cost: {error:#}");
            ExitCode::FAILURE
        }
    }
}
