//! Looks, sends and records, until it is told to stop.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use clicktally_foreign_logs::log_reader::LogReader;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_runtime::retry::pause;
use clicktally_runtime::stop_signal::until_stopped;
use tokio::sync::watch;

use super::aside_expiry::AsideExpiry;
use super::batch::Batch;
use super::listing::whole_pattern;
use super::log_door::LogTarget;
use super::metrics;
use super::options::WatchOptions;
use super::pipe::copy_pipe;
use super::positions::Positions;
use super::sender::Sender;
use super::set_aside::AsideFiles;
use super::totals::WatchTotals;
use super::watched_logs::{Watched, WatchedLogs};

/// Between two looks at logs that have nothing new.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// How often positions are written while lines arrive. What a crash loses of them is sent again.
const SAVE_EVERY: Duration = Duration::from_secs(1);
const EXPIRE_EVERY: Duration = Duration::from_secs(60 * 60);
const REPORT_EVERY: Duration = Duration::from_secs(60);

/// Watches until SIGTERM or Ctrl-C. `log`: the settings in the file of `--into-log`.
///
/// # Errors
/// The options do not fit, or a file of the watcher cannot be written. Everything acknowledged is recorded.
#[clicktally_proto::boxed]
pub async fn run(mut options: WatchOptions, log: Option<LogTarget>) -> anyhow::Result<WatchTotals> {
    // Before signals are caught, so that Ctrl-C ends the wait for a pipe.
    let _copy = copy_pipe(&mut options)?;
    let (told, stop) = watch::channel(false);
    let stopped = until_stopped();
    tokio::spawn(async move {
        if let Err(error) = stopped.await {
            tracing::error!(%error, "cannot listen for Ctrl-C and SIGTERM, so the watcher stops");
        }
        told.send_replace(true);
    });
    run_until(options, log, stop).await
}

/// Watches until `stop` is true.
///
/// # Errors
/// As for [`run`].
#[clicktally_proto::boxed]
pub async fn run_until(
    options: WatchOptions,
    log: Option<LogTarget>,
    mut stop: watch::Receiver<bool>,
) -> anyhow::Result<WatchTotals> {
    let watched = Watched {
        patterns: options.from.iter().map(|pattern| whole_pattern(pattern)).collect::<Result<_, _>>()?,
        watcher: options.watcher_name()?,
        rules: options.log.rules(None)?,
        is_once: options.once,
    };
    // Options that fit no log are refused before anything is sent.
    LogReader::new(watched.rules.clone())?;
    let sender = Sender::new(&options, log)?;
    let metrics_page = watch::Sender::new(metrics::page(&WatchTotals::default(), 0));
    if let Some(address) = options.metrics_listen {
        metrics::serve(address, metrics_page.subscribe()).await?;
    }
    let Some(positions) = wait_for_folder(&options, &mut stop).await? else { return Ok(WatchTotals::default()) };
    let mut watcher = Watcher {
        sender,
        metrics_page,
        aside: AsideFiles::new(options.set_aside.clone()),
        expiry: options
            .set_aside_days
            .map(|days| AsideExpiry::new(&watched.patterns, options.set_aside.as_deref(), days)),
        logs: WatchedLogs::new(watched, Positions::open(&positions)?),
        totals: WatchTotals::default(),
    };
    let watched = watcher.watch(&options, &mut stop).await;
    // Also after an error: what was acknowledged before it is done.
    let saved = watcher.logs.save();
    watched.and(saved)?;
    watcher.report();
    if options.once && watcher.totals.rows == 0 {
        tracing::warn!("no row was read: the logs are empty, or an earlier run has read them");
    }
    Ok(watcher.totals)
}

/// Returns the path of the positions. `None` if stopped before.
async fn wait_for_folder(options: &WatchOptions, stop: &mut watch::Receiver<bool>) -> anyhow::Result<Option<PathBuf>> {
    let mut path = options.positions_path()?;
    if path.is_none() {
        let logs = options.from.join(", ");
        ensure!(!options.once, "cannot read {logs}: the folder does not exist");
        tracing::warn!("waiting for the folder of {logs}");
    }
    while path.is_none() && pause(LOOK_EVERY, stop).await.is_some() {
        path = options.positions_path()?;
    }
    Ok(path)
}

struct Watcher {
    sender: Sender,
    metrics_page: watch::Sender<String>,
    aside: AsideFiles,
    expiry: Option<AsideExpiry>,
    logs: WatchedLogs,
    totals: WatchTotals,
}

impl Watcher {
    async fn watch(&mut self, options: &WatchOptions, stop: &mut watch::Receiver<bool>) -> anyhow::Result<()> {
        let clock = SystemClock;
        let (mut saved_at, mut reported_at) = (clock.monotonic(), clock.monotonic());
        let (mut is_saved, mut expire_at) = (true, Duration::ZERO);
        while !*stop.borrow() {
            let now = clock.monotonic();
            if let Some(expiry) = self.expiry.as_ref().filter(|_| now >= expire_at) {
                expiry.run(clock.now_ms());
                expire_at = now + EXPIRE_EVERY;
            }
            self.logs.look(now, clock.now_ms(), &mut self.totals)?;
            let mut batch = Batch::new(options.merge_repeats);
            self.logs.fill(&mut batch, now);
            let (rows, is_full) = (batch.rows, batch.is_full());
            if !self.send(batch, stop).await? {
                return Ok(());
            }
            let has_part_ended = self.logs.acknowledge(&mut self.totals);
            self.metrics_page.send_replace(metrics::page(&self.totals, clock.now_ms()));
            is_saved &= rows == 0;
            if !is_saved && now - saved_at >= SAVE_EVERY {
                self.logs.save()?;
                (is_saved, saved_at) = (true, now);
            }
            if now - reported_at >= REPORT_EVERY {
                self.report();
                reported_at = now;
            }
            if options.once && rows == 0 && !has_part_ended && self.logs.is_complete() {
                return Ok(());
            }
            if !is_full && pause(LOOK_EVERY, stop).await.is_none() {
                return Ok(());
            }
        }
        Ok(())
    }

    /// False if stopped before the batch was acknowledged.
    async fn send(&mut self, batch: Batch, stop: &mut watch::Receiver<bool>) -> anyhow::Result<bool> {
        let refused = self.sender.deliver(&batch, stop).await;
        self.totals.repeats = self.sender.repeats;
        let Some(refused) = refused else { return Ok(false) };
        let (rows, left_out, merged, clicks) = (batch.rows, batch.left_out, batch.merged, batch.clicks());
        let aside = batch.into_aside(&refused);
        self.aside.write(&aside, SystemClock.now_ms())?;
        self.totals.rows += rows;
        self.totals.no_clicks += left_out;
        self.totals.merged += merged;
        self.totals.sent += (clicks - refused.len()) as u64;
        self.totals.set_aside += aside.len() as u64;
        self.totals.out_of_time += aside.iter().filter(|row| row.is_out_of_time).count() as u64;
        Ok(true)
    }

    fn report(&self) {
        let WatchTotals { rows, sent, merged, no_clicks, set_aside, repeats, .. } = self.totals;
        tracing::info!(rows, sent, merged, no_clicks, set_aside, repeats, "since the start");
        for advice in self.totals.advice() {
            tracing::warn!("{advice}");
        }
    }
}
