//! `clicktally billing night`: does now what the schedule does every night.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clicktally_agent::terminal::printable;
use clicktally_archive::work::Progress;
use clicktally_billing::BillingError;
use clicktally_database::billing::attribution::note_attributed_night;
use clicktally_database::billing::deferral::deferred_days;
use clicktally_database::billing::{StageReport, sick_executors, unproven_runs};
use clicktally_database::{AdvisoryLock, Database, Day, LockSession};
use clicktally_node::config::Config;
use clicktally_node::jobs::attribution::attribute_archived;
use clicktally_node::jobs::billing::nights::bill_night;
use clicktally_node::jobs::billing::stages::noting_stages;
use clicktally_proto::clock::{Clock, SystemClock};
use serde_json::json;

use super::NEEDS_OPERATOR;
use crate::cli::bars::with_stage_bar;
use crate::cli::result::show;
use crate::cli::{Output, say};

pub(super) async fn run(
    database: &Database,
    config: &Config,
    wait_seconds: u64,
    bills_late_clicks: bool,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let (deadline, clock, progress) =
        (Duration::from_secs(wait_seconds.max(1)), &SystemClock, Arc::<Progress>::default());
    let _night = lock(database, AdvisoryLock::Nights, deadline).await?;
    // A node would attribute the days as soon as they are billed.
    let mut attribution = lock(database, AdvisoryLock::Attribution, deadline).await?;
    let due = clock.now_ms();
    let demanded = Day::of(due).filter(|_| bills_late_clicks);
    let billed = with_stage_bar(&progress, bill_night(database, config, due, demanded, deadline, &progress, clock));
    let (days, attributed) = match billed.await {
        // The other days may be final, so they are shown before the error.
        Err(BillingError::NightBrokeOff { days, cause }) => (days, Err(*cause)),
        billed => {
            let attributing = attribute_archived(config, database, &mut attribution, None, deadline, &progress, clock);
            (billed?, with_stage_bar(&progress, noting_stages(database, due, &progress, clock, attributing)).await)
        }
    };
    let unproven = if config.invoices.key_file.is_empty() { Vec::new() } else { unproven_runs(database).await? };
    let unproven = Vec::from_iter(unproven.into_iter().map(|(day, _)| day));
    let attributed_days = Vec::from_iter(attributed.iter().flatten().map(|attributed| attributed.day));
    let mut deferred = deferred_days(database).await?;
    deferred.retain(|deferred| days.iter().all(|billed| billed.day != *deferred));
    let stages = progress.stages();
    match output {
        Output::Json => {
            show(
                &json!({
                    "days": days, "deferred_days": deferred, "unproven_days": unproven,
                    "attributed_days": attributed_days, "sick_executors": sick_executors(&stages), "stages": stages,
                }),
                output,
            )?;
        }
        Output::Table => {
            say_stages(&stages);
            for sick in sick_executors(&stages) {
                say(&format!("the executor {} is sick: {}", sick.address, printable(&sick.fault)));
            }
            for day in &days {
                say(&printable(
                    &day.why_open().unwrap_or_else(|| format!("{} is final, with {} clicks", day.day, day.clicks)),
                ));
            }
            deferred.iter().for_each(|day| say(&format!("{day} has late clicks that wait: --late-clicks bills them")));
            (days.is_empty() && deferred.is_empty()).then(|| say("no day before today has clicks that are not billed"));
            unproven.iter().for_each(|day| say(&format!("{day} is not proven: `clicktally billing prove` tells why")));
            attributed_days.iter().for_each(|day| say(&format!("{day} is attributed")));
        }
    }
    attributed?;
    note_attributed_night(database, due).await?;
    let is_done = days.iter().all(|day| day.is_final) && unproven.is_empty();
    Ok(if is_done { ExitCode::SUCCESS } else { ExitCode::from(NEEDS_OPERATOR) })
}

async fn lock(database: &Database, lock: AdvisoryLock, deadline: Duration) -> anyhow::Result<LockSession> {
    let session = tokio::time::timeout(deadline, database.lock(lock)).await;
    Ok(session.context("another nightly run has not ended: try again later, or raise --wait-seconds")??)
}

fn say_stages(stages: &[StageReport]) {
    let line = |name: &str, cells: [String; 6]| {
        say(&format!("{name:<17}{}", cells.map(|cell| format!(" {cell:>11}")).concat()))
    };
    let tenths = |amount: u64, unit: u64| format!("{}.{}", amount / unit, amount % unit * 10 / unit);
    if !stages.is_empty() {
        line("stage", ["tasks", "reused", "elapsed_s", "cpu_s", "read_mib", "written_mib"].map(str::to_owned));
    }
    for stage in stages {
        let [elapsed, cpu] = [stage.elapsed_ms, stage.cpu_ms].map(|ms| tenths(ms, 1_000));
        let [read, written] = [stage.bytes_read, stage.bytes_written].map(|bytes| tenths(bytes, 1 << 20));
        line(&stage.stage, [stage.tasks.to_string(), stage.reused_tasks.to_string(), elapsed, cpu, read, written]);
    }
}
