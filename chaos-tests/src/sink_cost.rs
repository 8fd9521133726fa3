//! `make bench-sink`: what the rows of windows cost PostgreSQL. Only its processor time counts, so the profile of our
//! own build does not matter.
//!
//! This is a measurement, not a test: it does not fail because a machine is slow.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::Parser;
use clicktally_database::{AdvisoryLock, Database};
use clicktally_embedded::{Postgres, PostgresOptions};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::counts::cell_counts::{CellId, CellKey};
use clicktally_proto::counts::dimensions::{Dimension, Dimensions};
use clicktally_proto::counts::window_count::{WindowCount, WindowState};
use clicktally_proto::event_time::Minute;
use clicktally_runtime::cpu_time;
use comfy_table::Table;
use serde::Serialize;

use crate::report_file::write_json;
use crate::window_rows::{DAY_MINUTES, clicks_of, roll_up, write};

/// One transaction, and one minute: 5,000 ads in 250 campaigns, each clicked in two countries.
const ROWS_PER_MINUTE: u32 = 10_000;

#[derive(Debug, Parser)]
pub struct SinkOptions {
    /// Each has 10,000 rows.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_440))]
    pub minutes: u32,
    #[arg(long, default_value = "target/bench/sink.json")]
    pub report: PathBuf,
}

#[derive(Debug, Clone, Copy, Serialize)]
pub struct SinkCost {
    /// All of its processes. For the roll-ups, the rows are those of the minutes.
    pub postgres_cpu_s_per_million_rows: f64,
}

/// Writes every row as fired, corrects each, makes each final, and rolls them up.
pub async fn run(options: &SinkOptions) -> anyhow::Result<Vec<(&'static str, SinkCost)>> {
    let folder = tempfile::tempdir()?;
    let mut postgres = Postgres::start(PostgresOptions::serving(folder.path().join("postgres"))).await?;
    let server = postgres.pid().context("PostgreSQL has ended")?;
    let database = Database::connect_and_migrate(&postgres.url()).await?;
    let mut writer = database.lock(AdvisoryLock::WindowWriter).await?;
    let first = Minute::of(SystemClock.now_ms()).0 / DAY_MINUTES * DAY_MINUTES;
    let (mut costs, mut before) = (Vec::new(), cpu_time_of(server)?);
    let mut note = |step: &'static str| {
        let now = cpu_time_of(server)?;
        let used = now.saturating_sub(std::mem::replace(&mut before, now));
        let rows = f64::from(options.minutes * ROWS_PER_MINUTE);
        costs.push((step, SinkCost { postgres_cpu_s_per_million_rows: used.as_secs_f64() * 1e6 / rows }));
        anyhow::Ok(())
    };
    for (revision, state, clicks) in
        [(1, WindowState::Fired, 3), (2, WindowState::Corrected, 4), (3, WindowState::Final, 4)]
    {
        for minute in first..first + options.minutes {
            let rows = rows_of(Minute(minute), clicks).map(|row| WindowCount { revision, state: state.into(), ..row });
            write(&mut writer, &rows.collect::<Vec<_>>()).await?;
        }
        note(state.as_str())?;
    }
    roll_up(&database, &mut writer, Minute(first + DAY_MINUTES)).await?;
    note("roll_ups")?;
    drop(writer);
    postgres.stop().await?;
    write_json(&options.report, &costs.iter().copied().collect::<BTreeMap<_, _>>())?;
    Ok(costs)
}

pub fn table(costs: &[(&'static str, SinkCost)]) -> Table {
    let mut table = Table::new();
    table.set_header(["rows", "CPU-s of PostgreSQL for a million"]);
    for (step, cost) in costs {
        table.add_row([(*step).to_owned(), format!("{:.1}", cost.postgres_cpu_s_per_million_rows)]);
    }
    table
}

/// In the order of their keys. Each click is of another user.
fn rows_of(minute: Minute, clicks: u64) -> impl Iterator<Item = WindowCount> {
    let counts = clicks_of(0..clicks);
    let mut countries = [b"DE", b"US"].map(|country| Dimensions::part(Dimension::Country, country));
    countries.sort_unstable();
    (0..u64::from(ROWS_PER_MINUTE)).zip(countries.into_iter().cycle()).map(move |(number, dimensions)| {
        let id = CellId { ad_id: 1 + number / 2, campaign_id: 1 + number / 2 % 250, dimensions };
        let (ad_text, campaign_text) = (format!("ad_{}", id.ad_id), format!("campaign_{}", id.campaign_id));
        WindowCount {
            ad_text,
            campaign_text,
            spend_micros: 500_000,
            ..WindowCount::of(CellKey { minute, id }, &counts)
        }
    })
}

/// The server and its children, also those that have ended.
pub(crate) fn cpu_time_of(server: u32) -> anyhow::Result<Duration> {
    let children = std::fs::read_to_string(format!("/proc/{server}/task/{server}/children"))?;
    let living = children.split_whitespace().filter_map(|child| cpu_time::of(child.parse().ok()?));
    Ok(living.sum::<Duration>() + cpu_time::with_ended_children(server).context("PostgreSQL has ended")?)
}
