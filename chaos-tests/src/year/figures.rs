//! Runs the days, and measures them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Parser;
use clicktally_archive::{erase, index_people, tally};
use clicktally_billing::batch::BatchOptions;
use clicktally_database::Day;
use clicktally_database::reports::{Breakdown, ReportPage, ReportQuestion, ReportSubject, report_page};
use clicktally_embedded::postgres::{Postgres, PostgresOptions};
use clicktally_privacy::{Subject, SubjectKey, Subjects};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::Minute;
use clicktally_runtime::cpu_time;
use serde_json::{Value, json};

use super::installation::{AllWritten, Installation};
use super::traffic::user_of;
use crate::sink_cost::cpu_time_of;

/// By then every lifetime but those of minutes, sums and the archive has begun to delete.
const SETTLED_DAYS: u64 = 40;
/// A night's cost is the mean of so many. One of them bills a cold day.
const NIGHTS_COMPARED: usize = 10;
const ARCHIVE_DAYS: u32 = 380;
const KEY: SubjectKey = SubjectKey([5; 16]);

#[derive(Debug, Parser)]
pub struct YearOptions {
    /// An empty folder for the archive, which stays.
    #[arg(long)]
    pub archive: PathBuf,
    #[arg(long, default_value_t = 400, value_parser = clap::value_parser!(u64).range(SETTLED_DAYS + 1..))]
    pub days: u64,
    /// On each day.
    #[arg(long, default_value_t = 3_000, value_parser = clap::value_parser!(u64).range(100..))]
    pub clicks: u64,
}

/// The rows and the bytes of each table, and the bytes of a backup.
struct Sizes {
    tables: BTreeMap<String, (i64, i64)>,
    backup_bytes: usize,
}

/// Without the room of deleted rows, which PostgreSQL uses again.
async fn sizes(year: &Installation) -> anyhow::Result<Sizes> {
    year.sql.vacuum(true).await?;
    let (dumped, mut tables) = (year.dump().await?, BTreeMap::new());
    for name in dumped.iter().map(|(table, _)| format!("{}.{}", table.schema, table.name)) {
        let size = year.sql.size_of(&name).await?;
        tables.insert(name, size);
    }
    Ok(Sizes { tables, backup_bytes: dumped.iter().map(|(_, rows)| rows.len()).sum() })
}

/// Erases ten people of days all over the archive. Returns the share of its bytes that this has read.
async fn erase_ten(year: &Installation, clicks: u64) -> anyhow::Result<f64> {
    let (options, days) = (BatchOptions::default().reading(), year.days.len() as u64);
    let today = *year.days.last().context("no day has begun")?;
    while index_people(&year.database, &year.store, &BatchOptions::default().reading(), KEY, today).await? {}
    let people = (0..10).map(|tenth| Subject::user(&user_of(days - 1 - tenth * days / 11, days % clicks, clicks)));
    let hashes = KEY.hashes(&people.collect::<Result<Vec<_>, _>>().map_err(anyhow::Error::msg)?);
    let subjects = Subjects::new(KEY, hashes.iter().copied());
    let matched = tally(&year.database, &year.store, &options, &subjects).await?.matched(&hashes).records;
    let erased = erase(&year.database, &year.store, &options, &subjects).await?.clicks;
    ensure!(erased == matched && matched > 0, "{erased} of {matched} clicks were erased");
    let stored = year.sql.archived_bytes().await?;
    Ok(options.progress.stages().iter().map(|stage| stage.bytes_read).sum::<u64>() as f64 / stored as f64)
}

/// The median time of a report of the largest campaign, and its rows.
async fn timed(year: &Installation, days: &[Day], step: usize) -> anyhow::Result<(Duration, ReportPage)> {
    let (from, to) = (Minute::of(days[0].start_ms()).0, Minute::of(days[days.len() - 1].end_ms()).0);
    let question = ReportQuestion {
        subject: ReportSubject::Campaigns(vec![1]),
        filter: Default::default(),
        breakdown: Breakdown { by_ad: true, ..Breakdown::default() },
        bounds: (from..=to).step_by(step).map(Minute).collect(),
        after: None,
        rows_max: 10_000,
    };
    let (mut times, mut page) = (Vec::new(), ReportPage::default());
    for _ in 0..21 {
        let began = SystemClock.monotonic();
        page = report_page(&year.database, &question, &AllWritten).await?;
        times.push(SystemClock.monotonic() - began);
    }
    times.sort_unstable();
    Ok((times[times.len() / 2], page))
}

/// For 30 days of a campaign by ad, and for one day by minute: the time from the archive, and from PostgreSQL.
async fn report_times(year: &mut Installation) -> anyhow::Result<Value> {
    let month = year.days[year.days.len() - 40..][..30].to_vec();
    let cold = [timed(year, &month, 24 * 60).await?, timed(year, &month[..1], 1).await?];
    year.retention.in_postgres = 40;
    year.keep_reports().await?;
    year.sql.vacuum(false).await?;
    let warm = [timed(year, &month, 24 * 60).await?, timed(year, &month[..1], 1).await?];
    ensure!(cold.iter().zip(&warm).all(|(cold, warm)| cold.1.rows == warm.1.rows), "a cold day answers otherwise");
    let of = |place: usize| {
        let [cold_ms, postgres_ms] = [&cold, &warm].map(|side| side[place].0.as_secs_f64() * 1e3);
        json!({ "cold_ms": cold_ms, "postgres_ms": postgres_ms, "ratio": cold_ms / postgres_ms })
    };
    Ok(json!({ "month_of_a_campaign": of(0), "day_by_minute": of(1) }))
}

/// # Errors
/// A night, an invoice or an erasure fails, or a cold day answers otherwise.
pub async fn measure(options: &YearOptions) -> anyhow::Result<Value> {
    let folder = tempfile::tempdir()?;
    let mut postgres = Postgres::start(PostgresOptions::for_tests(folder.path().join("postgres"))).await?;
    let server = postgres.pid().context("PostgreSQL has ended")?;
    let cpu = || Ok::<_, anyhow::Error>(cpu_time_of(server)? + cpu_time::of(std::process::id()).context("no procfs")?);
    let mut year = Installation::found(&postgres.url(), &options.archive, options.clicks).await?;
    let (mut nights, mut settled, mut invoices, mut erasure_share) = (Vec::new(), None, 0, 0.0);
    for number in 1..=options.days {
        year.take_clicks().await?;
        let before = cpu()?;
        year.night().await?;
        year.keep_reports().await?;
        nights.push((cpu()? - before).as_secs_f64());
        // Autovacuum goes by the real time.
        if number.is_multiple_of(5) {
            year.sql.vacuum(false).await?;
            year.expire_archive(ARCHIVE_DAYS).await?;
        }
        if let [.., earlier, _, _, today] = year.days[..]
            && today.to_string().ends_with("-03")
        {
            invoices += year.issue(earlier).await?;
            year.dump().await?;
        }
        if number.is_multiple_of(100) || number == options.days {
            erasure_share = erase_ten(&year, options.clicks).await?;
        }
        if number == SETTLED_DAYS {
            settled = Some(sizes(&year).await?);
        }
    }
    let (settled, last) = (settled.context("too few days")?, sizes(&year).await?);
    let grown =
        last.tables.iter().map(|(name, now)| (name, now.0 - settled.tables[name].0, now.1 - settled.tables[name].1));
    let grown = Vec::from_iter(grown.filter(|(_, rows, _)| *rows > 0));
    let mean = |until: usize| nights[until - NIGHTS_COMPARED..until].iter().sum::<f64>() / NIGHTS_COMPARED as f64;
    let (fortieth, newest) = (mean(SETTLED_DAYS as usize), mean(nights.len()));
    let cold = year.sql.report_files().await?;
    let (_, minutes, minute_bytes) = cold.iter().find(|(kind, ..)| kind == "ad_minute").context("no minute is cold")?;
    let clicks = ((options.days - SETTLED_DAYS) * options.clicks) as f64;
    let figures = json!({
        "days": options.days,
        "clicks_per_day": options.clicks,
        "invoices": invoices,
        "last_night_ratio": newest / fortieth,
        "night_cpu_s": { "fortieth": fortieth, "last": newest },
        "postgres_bytes_per_click": grown.iter().map(|(.., bytes)| *bytes).sum::<i64>() as f64 / clicks,
        "grown_tables": BTreeMap::from_iter(grown.iter().map(|(name, rows, bytes)| (name, json!({ "rows": rows, "bytes": bytes })))),
        "backup_bytes": { "fortieth": settled.backup_bytes, "last": last.backup_bytes },
        "cold_bytes_per_row": minute_bytes / minutes,
        "cold_bytes_per_minute_row": BTreeMap::from_iter(cold.iter().map(|(kind, _, bytes)| (kind, bytes / minutes))),
        "erasure_read_share": erasure_share,
        "reports": report_times(&mut year).await?,
    });
    postgres.stop().await?;
    Ok(figures)
}
