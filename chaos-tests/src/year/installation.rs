//! One installation that lives through its days.

use clicktally_chaos::database::Database as PlainSql;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use clicktally_archive::{ArchiveStore, Periods, ReportFiles, sha256_of};
use clicktally_archive_file::{RawRecord, encode};
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::issue::{InvoiceRules, issue};
use clicktally_billing::nights::{Nightly, run_night};
use clicktally_billing_fraud::Reviewer;
use clicktally_database::billing::manifest::add_file;
use clicktally_database::billing::{ArchivedStream, NewFile};
use clicktally_database::catalog::{Address, NewAdvertiser, Precondition, set_advertiser};
use clicktally_database::dump::{Dump, Table};
use clicktally_database::lifetimes::{delete_details, fold_expired_files};
use clicktally_database::reports::ReportStore;
use clicktally_database::reports::tiering::make_move;
use clicktally_database::reports::{self, BatchOutcome, RetentionDays, WindowBatch, WrittenMinutes};
use clicktally_database::{AdvisoryLock, Database, Day};
use clicktally_forms::Party;
use clicktally_fraud::settings::{Mode, Thresholds};
use clicktally_node::config::Config;
use clicktally_proof::SigningKey;
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::{Clock, ManualClock};
use clicktally_proto::counts::window_count::LateClick;
use clicktally_proto::event_time::{DAY_MS, Minute};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner, ShardId};

use super::traffic::{CAMPAIGNS, PRICE_MICROS, clicks_of, is_late, windows_of};

/// Monday, 1 January 2024, and some weeks. Far in the past, so that the real time decides nothing.
const FIRST_DAY_MS: u64 = 1_704_067_200_000 + 35 * DAY_MS;
const ADVERTISERS: u64 = 4;

/// No replica holds a window.
pub struct AllWritten;

impl WrittenMinutes for AllWritten {
    fn shared_before(&self) -> Minute {
        self.end()
    }

    fn end(&self) -> Minute {
        Minute(u32::MAX)
    }

    fn end_of(&self, _: u64) -> Minute {
        self.end()
    }
}

pub struct Installation {
    pub database: ReportStore,
    pub store: ArchiveStore,
    /// For what no user would ask.
    pub sql: PlainSql,
    pub retention: RetentionDays,
    /// The days that have begun.
    pub days: Vec<Day>,
    /// What the days' valid clicks are, by their own day.
    pub valid_clicks: BTreeMap<Day, u64>,
    pub clock: ManualClock,
    config: Config,
    clicks_per_day: u64,
    offsets: BTreeMap<ShardId, u64>,
}

impl Installation {
    /// With the lifetimes of `config init`. The first campaign has a budget that ends in the second week.
    pub async fn found(url: &str, archive: &Path, clicks_per_day: u64) -> anyhow::Result<Installation> {
        let (database, sql) = (Database::connect_and_migrate(url).await?, PlainSql::new(url)?);
        let store = ArchiveStore::open_own(archive.to_str().context("the folder has no name")?, &database).await?;
        sql.found_campaigns(CAMPAIGNS, ADVERTISERS, PRICE_MICROS, clicks_per_day * 4 / 5).await?;
        let address: Address =
            serde_json::from_str(r#"{"street": "Weg 1", "city": "Berlin", "postal_code": "10115", "country": "DE"}"#)?;
        for id in 1..=ADVERTISERS {
            let new = NewAdvertiser { name: "An advertiser", address: Some(&address), ..NewAdvertiser::default() };
            let id = TextId { id, text: String::new() };
            let _created = set_advertiser(&database, None, &id, new, Precondition::Any).await?;
        }
        let clock = ManualClock::default();
        clock.advance(Duration::from_millis(FIRST_DAY_MS));
        let config = Config::production();
        Ok(Installation {
            database: ReportFiles::beside(&database, &store),
            store,
            sql,
            retention: config.reports.retention(),
            days: Vec::new(),
            valid_clicks: BTreeMap::new(),
            clock,
            config,
            clicks_per_day,
            offsets: BTreeMap::new(),
        })
    }

    /// Archives and counts the clicks of the next day, and sums its reports up. The clock is at its last hour then.
    pub async fn take_clicks(&mut self) -> anyhow::Result<()> {
        let number = self.days.len() as u64;
        let day = Day::of(FIRST_DAY_MS + number * DAY_MS).context("the calendar has ended")?;
        self.days.push(day);
        self.clock.advance(Duration::from_millis(day.end_ms() - 1 - self.clock.now_ms()));
        let clicks = clicks_of(day, number, self.clicks_per_day);
        for own in clicks.iter().filter(|click| click.evidence == 0).filter_map(|click| Day::of(click.event_time_ms)) {
            *self.valid_clicks.entry(own).or_default() += 1;
        }
        let (late, windows) = (self.archive(day, &clicks).await?, windows_of(&clicks));
        let mut writer = self.database.lock(AdvisoryLock::WindowWriter).await?;
        let batch = WindowBatch {
            windows: windows.iter().collect(),
            late: late.iter().collect(),
            is_final_only: true,
            ..WindowBatch::default()
        };
        let written = reports::write_batch(&mut writer, &batch).await?;
        ensure!(written == BatchOutcome::Committed { strays: 0, refused: Vec::new() }, "{written:?}");
        reports::note_complete(&mut writer, None, batch.generation, &[(GroupId(0), Minute::of(day.end_ms()))].into())
            .await?;
        writer.unlock_all().await?;
        let mut roll_ups = self.database.lock(AdvisoryLock::RollUps).await?;
        // 24 hours and the day. The lists of top ads are left out.
        while !self.sql.has_summed_day(day.start_ms()).await? {
            reports::roll_up_next(&self.database, &mut roll_ups, None, 1).await?;
        }
        Ok(roll_ups.unlock_all().await?)
    }

    /// One file for each shard. Returns the late clicks.
    async fn archive(&mut self, day: Day, clicks: &[Click]) -> anyhow::Result<Vec<LateClick>> {
        let (partitioner, mut shards, mut late) =
            (Partitioner::new(1), BTreeMap::<_, Vec<RawRecord>>::new(), Vec::new());
        for click @ &Click { click_id, campaign_id, ad_id, event_time_ms, ingest_time_ms: arrival_ms, .. } in clicks {
            let shard = partitioner.shard(campaign_id, ClickId(click_id));
            let next = self.offsets.entry(shard).or_default();
            let offset = std::mem::replace(next, *next + 1);
            shards.entry(shard).or_default().push(RawRecord {
                offset,
                arrival_ms,
                value: encode_record(std::slice::from_ref(click)),
            });
            let (shard, offset, valid) = (shard.0.into(), offset.cast_signed(), click.evidence == 0);
            let row = LateClick {
                click_id,
                campaign_id,
                ad_id,
                event_time_ms,
                shard,
                offset,
                watermark_ms: arrival_ms,
                valid,
                ..LateClick::default()
            };
            late.extend(is_late(click).then_some(row));
        }
        let mut archiver = self.database.lock(AdvisoryLock::Archiver).await?;
        for (shard, records) in shards {
            let (encoded, offset_from, offset_to) =
                (encode(shard, &records, partitioner)?, records[0].offset, self.offsets[&shard]);
            let new = NewFile {
                file: format!("raw/hour={day}T00/shard={:05}/{offset_from:020}-{offset_to:020}.parquet", shard.0),
                stream: ArchivedStream::Clicks,
                log_generation: 0,
                shard,
                offset_from,
                offset_to,
                rows: encoded.rows,
                malformed_rows: 0,
                bytes: encoded.content.len() as u64,
                sha256: sha256_of(&encoded.content),
                hour: format!("{day}T00:00:00Z").parse()?,
                event_times_ms: encoded.event_times_ms,
                days: encoded.days.into_iter().filter_map(Day::of).collect(),
                late: Vec::new(),
            };
            self.store.put(&new.file, encoded.content).await?;
            add_file(&mut archiver, &new).await?;
        }
        archiver.unlock_all().await?;
        Ok(late)
    }

    /// Bills, proves and restates the days before the newest one. Each must become final.
    pub async fn night(&self) -> anyhow::Result<()> {
        let reviewer = Reviewer { mode: Mode::Off, thresholds: Thresholds::default(), lists: Ok(Arc::default()) };
        let key = SigningKey::of_seed("clicktally.example", &[7; 32]);
        let nightly = Nightly {
            groups: 1,
            lateness_ms: 0,
            key,
            retain_final_ms: 0,
            restates_reports: true,
            reviewer,
            deferral: None,
        };
        let options = self.config.batch_options();
        let days = run_night(&self.database, &self.store, &nightly, &options, &self.clock).await?;
        ensure!(days.iter().all(|day| day.is_final), "{days:?}");
        Ok(())
    }

    /// Moves reports as `retention` says, and deletes what has expired.
    pub async fn keep_reports(&self) -> anyhow::Result<()> {
        while make_move(&self.database, None, self.retention).await? {}
        let mut session = self.database.lock(AdvisoryLock::RollUps).await?;
        reports::expire(&mut session, None, self.retention).await?;
        self.sql.let_a_day_pass().await?;
        let details_days = self.config.reports.details_kept_days;
        while reports::delete_expired(&mut session).await? || delete_details(&mut session, details_days).await? {}
        session.unlock_all().await?;
        while make_move(&self.database, None, self.retention).await? {}
        Ok(())
    }

    pub async fn expire_archive(&self, archive_days: u32) -> anyhow::Result<()> {
        let (mut session, options) =
            (self.database.lock(AdvisoryLock::Compactor).await?, BatchOptions::default().reading());
        let periods = Periods { archive_days, ..Periods::default() };
        clicktally_archive::expire(&self.database, &mut session, &self.store, &options, periods, self.clock.now_ms())
            .await?;
        fold_expired_files(&mut session, archive_days).await?;
        Ok(session.unlock_all().await?)
    }

    /// Returns the number of invoices.
    pub async fn issue(&self, of_month: Day) -> anyhow::Result<usize> {
        let (name, city, country) = ("Clicks & Co".to_owned(), "Berlin".to_owned(), "DE".to_owned());
        let seller = Party { name, city, country, vat_id: Some("DE123456789".to_owned()), ..Party::default() };
        let rules = InvoiceRules {
            series: "Y".to_owned(),
            seller,
            vat_basis_points: Some(1_900),
            payment_days: 14,
            payment: None,
        };
        Ok(issue(&self.database, &self.store, of_month.to_string()[..7].parse()?, &rules, &self.clock)
            .await?
            .issued
            .len())
    }

    /// The tables as a backup has them, before compression.
    pub async fn dump(&self) -> anyhow::Result<Vec<(Table, Vec<u8>)>> {
        let ((mut dump, tables), mut dumped) = (Dump::begin(&self.database).await?, Vec::new());
        for table in tables {
            let rows = dump.rows(&table).await?.next_part(usize::MAX).await?;
            dumped.push((table, rows.unwrap_or_default()));
        }
        Ok(dumped)
    }
}
