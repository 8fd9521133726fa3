//! The demo and the measurements that `make` starts. They share one program, because each program costs a link.

#![allow(clippy::print_stdout, clippy::print_stderr)] // The program reports to a person.

use std::process::ExitCode;

use clap::Parser;
use clicktally_chaos_tests::request_cost::{self, CostOptions};
use clicktally_chaos_tests::{budget_race, demo, failover, freshness, sink_cost, year};

#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

#[derive(Debug, Parser)]
enum Scenario {
    /// The main job on three nodes, with a kill in mid-stream. Exits with 0 only if the numbers agree.
    Demo(demo::DemoOptions),
    /// The cost of budget checks, beside Redis and the feed for DSPs.
    Budget(CostOptions),
    /// A viral campaign races its budget.
    BudgetRace(budget_race::RaceOptions),
    /// The cost of taking clicks, beside nginx.
    Capture {
        #[command(flatten)]
        options: CostOptions,
        /// Measures only these rows, as single,single_axum.
        #[arg(long, value_delimiter = ',')]
        rows: Vec<String>,
    },
    /// The pause when a node dies or stops.
    Failover(failover::FailoverOptions),
    /// The delay from a click to its count, report and spend.
    Freshness(freshness::FreshnessOptions),
    /// The cost of reports, beside DuckDB.
    Serve(CostOptions),
    /// What the rows of windows cost PostgreSQL.
    Sink(sink_cost::SinkOptions),
    /// What grows in a year of small days.
    Year(year::YearOptions),
    #[command(hide = true)]
    BareServer { port: u16 },
}

#[tokio::main]
async fn main() -> ExitCode {
    match Box::pin(run(Scenario::parse())).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(scenario: Scenario) -> anyhow::Result<()> {
    match scenario {
        Scenario::Demo(options) => anyhow::ensure!(demo::run(&options).await?, "the numbers do not agree"),
        Scenario::Budget(options) => {
            let costs = request_cost::budget_costs(&options).await?;
            print!("{}\n{}", request_cost::table(&costs, "campaigns"), request_cost::feed_ratios(&costs));
        }
        Scenario::BudgetRace(options) => println!("{}", budget_race::run(&options).await?.table()),
        Scenario::Capture { options, rows } => {
            println!("{}", request_cost::table(&request_cost::capture_costs(&options, &rows).await?, "clicks"));
        }
        Scenario::Failover(options) => {
            let report = failover::run(&options).await?;
            println!("{}", report.table());
            if let Some(path) = &options.report {
                report.write(path)?;
            }
        }
        Scenario::Freshness(options) if options.json => {
            for row in freshness::run(&options).await? {
                println!("{}", serde_json::to_string(&row)?);
            }
        }
        Scenario::Freshness(options) => println!("{}", freshness::Measured::table(&freshness::run(&options).await?)),
        Scenario::Serve(options) => {
            println!("{}", request_cost::serve_table(&request_cost::serve_costs(&options).await?));
        }
        Scenario::Sink(options) => println!("{}", sink_cost::table(&sink_cost::run(&options).await?)),
        Scenario::Year(options) => println!("{:#}", Box::pin(year::measure(&options)).await?),
        Scenario::BareServer { port } => request_cost::bare_server(port).await?,
    }
    Ok(())
}
