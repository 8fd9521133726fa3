//! Collects the clicks of a subject from the archive, continued by the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use clicktally_attribution::conversion::{self, Conversion};
use clicktally_billing::archive::ArchiveStore;
use clicktally_billing::trace::{Held, Logged, Place, archived_about, archived_conversions_of, archived_verdicts_on};
use clicktally_database::Database;
use clicktally_database::billing::ArchivedStream;
use clicktally_database::privacy::load_hidden;
use clicktally_kafka::{CONVERSION_PARTITIONS, KafkaLog};
use clicktally_ports::personal_data::{
    Export, ExportedClick, ExportedConversion, ExportedRecord, ExportedVerdict, PersonalData, Purpose, Unexported,
};
use clicktally_privacy::{Subject, Subjects};
use clicktally_proto::click::record::Click;
use clicktally_proto::click::view::decode_record_owned;
use clicktally_proto::click_log::{LogRecord, RAW_CLICKS, VERDICT_PARTITIONS, VERDICTS};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use clicktally_proto::text::time::format_time;
use clicktally_proto::verdict::Verdict;
use tokio::sync::Mutex;

use crate::config::Config;
use crate::log_lifetime::log_lifetime_ms;
use crate::log_tail::Tail;

/// Of clicks, and of verdicts. An export is made in memory.
const RECORDS_MAX: usize = 100_000;
const DAY_MS: u64 = 86_400_000;

/// What a record of the log holds of the things sought, each with its position.
type Finder<'a, T> = &'a (dyn Fn(&[u8]) -> Vec<(u32, T)> + Sync);

pub struct Exporter {
    config: Config,
    log: Arc<KafkaLog>,
    database: Database,
    /// One export runs at a time.
    turn: Mutex<()>,
}

impl Exporter {
    pub fn new(config: Config, log: Arc<KafkaLog>, database: Database) -> Exporter {
        Exporter { config, log, database, turn: Mutex::default() }
    }

    /// `None`: the subject has too many records.
    async fn read(&self, subject: &Subject) -> anyhow::Result<Option<Export>> {
        let _turn = self.turn.lock().await;
        let store = ArchiveStore::open_own(&self.config.archive_location(), &self.database).await?;
        let mentioned = Subjects::of(std::slice::from_ref(subject));
        let held_in = |record: &[u8]| -> Vec<(u32, Held)> {
            match decode_record_owned(record) {
                Ok(clicks) => {
                    let own = (0..).zip(clicks).filter(|(_, click)| subject.matches(&click.user_id, &click.ip_address));
                    own.map(|(position, click)| (position, Held::Click(Box::new(click)))).collect()
                }
                Err(_) if mentioned.is_in_bytes(record) => vec![(0, Held::Malformed(record.to_vec()))],
                Err(_) => Vec::new(),
            }
        };
        // The log is read first, so a record that is archived meanwhile is found twice, and none is missed.
        let mut held = self.unarchived(ArchivedStream::Clicks, &held_in).await?;
        held.extend(archived_about(&self.database, &store, subject, RECORDS_MAX).await?);
        let held = distinct(held);

        let mut ids = BTreeSet::new();
        for found in &held {
            if let Held::Click(click) = &found.value {
                ids.insert(click.click_id);
            }
        }
        let verdicts_in = |record: &[u8]| -> Vec<(u32, Verdict)> {
            let own = Verdict::read(record).ok().filter(|verdict| ids.contains(&verdict.click_id));
            own.map(|verdict| (0, verdict)).into_iter().collect()
        };
        let mut verdicts = Vec::new();
        if !ids.is_empty() && held.len() <= RECORDS_MAX {
            verdicts = self.unarchived(ArchivedStream::Verdicts, &verdicts_in).await?;
            verdicts.extend(archived_verdicts_on(&self.database, &store, ids.clone(), RECORDS_MAX).await?);
        }
        let verdicts = distinct(verdicts);
        let conversions_in = |record: &[u8]| -> Vec<(u32, Conversion)> {
            let is_own = |read: &Conversion| {
                subject.matches(&read.user_id, "") || read.click_id.is_some_and(|id| ids.contains(&id))
            };
            Conversion::read(record).filter(is_own).map(|read| (0, read)).into_iter().collect()
        };
        let mut conversions = self.unarchived(ArchivedStream::Conversions, &conversions_in).await?;
        conversions.extend(archived_conversions_of(&self.database, &store, subject, ids.clone(), RECORDS_MAX).await?);
        let conversions = distinct(conversions);
        if held.len().max(verdicts.len()).max(conversions.len()) > RECORDS_MAX {
            return Ok(None);
        }

        let purposes = self.purposes().await?;
        // Last, so that an erasure during the search counts.
        let hidden = load_hidden(&self.database).await?;
        let (erased, value) = (hidden.erased(), subject.expose());
        let (user_id, address) = if subject.field() == "user_id" { (&*value, "") } else { ("", &*value) };
        let mut export = Export {
            subject_field: subject.field(),
            subject: value.clone(),
            exported_at: format_time(SystemClock.now_ms()),
            erased: erased.covers(user_id, address),
            opted_out: hidden.refused().covers(user_id, address),
            purposes,
            clicks: Vec::new(),
            conversions: Vec::new(),
            malformed_records: Vec::new(),
        };
        fill(&mut export, subject, held, verdicts, &erased);
        add_conversions(&mut export, subject, conversions, &erased);
        Ok(Some(export))
    }

    async fn unarchived<T: Send>(&self, stream: ArchivedStream, find: Finder<'_, T>) -> anyhow::Result<Vec<Logged<T>>> {
        let (topic, partitions) = match stream {
            ArchivedStream::Clicks => {
                (RAW_CLICKS, u16::try_from(Partitioner::new(self.config.cluster.groups).partitions())?)
            }
            ArchivedStream::Conversions => (conversion::TOPIC, CONVERSION_PARTITIONS),
            ArchivedStream::Verdicts => (VERDICTS, VERDICT_PARTITIONS),
        };
        let readers = self.log.topic_readers(topic)?;
        let mut tail = Tail::of(&readers, &self.database, stream).await?;
        let (generation, mut found) = (tail.generation, Vec::new());
        for partition in (0..partitions).map(ShardId) {
            let mut take = |record: LogRecord<'_>| {
                for (position, value) in find(record.value).into_iter().take(RECORDS_MAX + 1 - found.len()) {
                    let place = Place { partition, generation, offset: record.offset, position };
                    found.push(Logged { place, arrival_ms: record.arrival_ms, file: None, value });
                }
            };
            tail.read(partition, &mut take).await?;
        }
        Ok(found)
    }

    async fn purposes(&self) -> anyhow::Result<Vec<Purpose>> {
        let days = |days: u32| Some(days).filter(|days| *days > 0);
        let archive = days(self.config.privacy.archive_days);
        let personal = days(self.config.privacy.personal_days).into_iter().chain(archive).min();
        let log = log_lifetime_ms(&self.log.topic_settings().await?);
        let purposes = [
            ("user_id", "Counts unique users, detects invalid traffic, and attributes conversions.", personal),
            ("ip_address, user_agent", "Derives country and device type, and detects invalid traffic.", personal),
            ("impression_token", "Verifies that an ad was shown, and at which price.", personal),
            ("attributes, malformed records", "Keeps what the sender sent, for reports and fault analysis.", personal),
            ("conversions, without user_id", "Shows advertisers what their ads have earned.", archive),
            ("all other fields, verdicts", "Counts each click once, bills advertisers, and proves invoices.", archive),
            (
                "a second copy of all fields",
                "Queues clicks for counting, and recovers from a failure.",
                log.and_then(|kept_ms| u32::try_from(kept_ms.div_ceil(DAY_MS)).ok()),
            ),
        ];
        Ok(purposes.map(|(fields, purpose, retention_days)| Purpose { fields, purpose, retention_days }).into())
    }
}

#[async_trait::async_trait]
impl PersonalData for Exporter {
    async fn export(&self, subject: &Subject) -> Result<Export, Unexported> {
        let read = self.read(subject).await;
        let read = read.map_err(|error| Unexported::Unavailable(format!("the clicks cannot be read: {error}")))?;
        read.ok_or_else(|| {
            Unexported::TooLarge(format!(
                "the subject has more than {RECORDS_MAX} records, so it is probably not one person: select \
                 them with `clicktally query --save`"
            ))
        })
    }
}

fn distinct<T>(mut found: Vec<Logged<T>>) -> Vec<Logged<T>> {
    found.sort_by_key(|found| (found.place, found.arrival_ms));
    found.dedup_by_key(|found| found.place);
    found
}

/// A click is left out if its user id or its address is erased, whichever was asked for.
fn fill(
    export: &mut Export,
    subject: &Subject,
    held: Vec<Logged<Held>>,
    verdicts: Vec<Logged<Verdict>>,
    erased: &Subjects,
) {
    let mut by_click: BTreeMap<u64, Vec<ExportedVerdict>> = BTreeMap::new();
    for Logged { value: verdict, .. } in verdicts {
        let shown = |text: &String| if erased.is_in_bytes(text.as_bytes()) { String::new() } else { text.clone() };
        by_click.entry(verdict.click_id).or_default().push(ExportedVerdict {
            decided_at: format_time(verdict.decided_at_ms),
            class: verdict.traffic().as_str(),
            tier: verdict.tier().as_str(),
            reason: shown(&verdict.reason),
            judge: shown(&verdict.judge),
        });
    }
    let mut clicks = Vec::new();
    for Logged { value, arrival_ms, .. } in held {
        let received_at = format_time(arrival_ms);
        match value {
            Held::Click(click) if !erased.covers(&click.user_id, &click.ip_address) => {
                let verdicts = by_click.get(&click.click_id).cloned().unwrap_or_default();
                clicks.push((click.event_time_ms, exported(*click, received_at, verdicts)));
            }
            Held::Malformed(record) if !erased.is_in_bytes(&record) => {
                let json: serde_json::Value = serde_json::from_slice(&record).unwrap_or_default();
                let [user_id, address] = ["user_id", "ip_address"].map(|name| json[name].as_str().unwrap_or_default());
                let content = String::from_utf8(record).ok().filter(|_| subject.matches(user_id, address));
                export.malformed_records.push(ExportedRecord { received_at, content });
            }
            Held::Click(_) | Held::Malformed(_) => {}
        }
    }
    clicks.sort_by_key(|(event_time_ms, _)| *event_time_ms);
    export.clicks = clicks.into_iter().map(|(_, click)| click).collect();
}

/// Call it after [`fill`]. A conversion of one of the subject's clicks is left out if it names another user.
fn add_conversions(export: &mut Export, subject: &Subject, found: Vec<Logged<Conversion>>, erased: &Subjects) {
    let clicks: BTreeSet<&str> = export.clicks.iter().map(|click| click.click_id.as_str()).collect();
    for Logged { value: conversion, arrival_ms, .. } in found {
        let Conversion { advertiser_id, advertiser_text, event_id, event_time_ms, user_id, .. } = conversion;
        let click_id = conversion.click_id.map(|id| id.to_string()).unwrap_or_default();
        let is_own = subject.matches(&user_id, "") || (user_id.is_empty() && clicks.contains(click_id.as_str()));
        if is_own && !erased.has_user(&user_id) {
            export.conversions.push(ExportedConversion {
                event_id,
                timestamp: format_time(event_time_ms),
                received_at: format_time(arrival_ms),
                advertiser_id: TextId { id: advertiser_id, text: advertiser_text }.written(),
                user_id,
                click_id,
                value: conversion.value.map(|value| value.to_string()).unwrap_or_default(),
            });
        }
    }
}

fn exported(click: Click, received_at: String, verdicts: Vec<ExportedVerdict>) -> ExportedClick {
    ExportedClick {
        click_id: click.click_id.to_string(),
        event_id: click.event_id,
        timestamp: format_time(click.event_time_ms),
        received_at,
        source: click.source,
        campaign_id: TextId { id: click.campaign_id, text: click.campaign_text }.written(),
        ad_id: TextId { id: click.ad_id, text: click.ad_text }.written(),
        user_id: click.user_id,
        ip_address: click.ip_address,
        user_agent: click.user_agent,
        device_type: click.device_type,
        country: click.country,
        region: click.region,
        ad_format: click.ad_format,
        cost_per_click_micros: click.cost_per_click_micros.to_string(),
        impression_token: hex::encode(click.impression_token),
        attributes: click.attributes,
        invalid_at_capture: click.evidence != 0,
        verdicts,
    }
}
