//! Collects the clicks of a subject from the archive, continued by the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use clicktally_archive::{ArchiveStore, Reader, RowStream, Scope};
use clicktally_archive_file::rows::{ArchivedClick, ClickIds, Fields, Filter, Logged, Rows, Selection};
use clicktally_archive_file::{FileError, found_in_verdict};
use clicktally_attribution::conversion::Conversion;
use clicktally_database::Database;
use clicktally_database::privacy::load_hidden;
use clicktally_kafka::KafkaLog;
use clicktally_ports::privacy::{
    Export, ExportedClick, ExportedConversion, ExportedRecord, ExportedVerdict, PrivacyExport, Purpose, Unexported,
};
use clicktally_privacy::{Subject, Subjects};
use clicktally_proto::click::json_click::ALIASES;
use clicktally_proto::click::json_object::{JsonError, JsonObject};
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::text::time::format_time;
use futures::TryStreamExt;
use tokio::sync::Mutex;

use crate::error::PrivacyError;
use crate::log_lifetime::log_lifetime_ms;
use crate::settings::PrivacySettings;

/// Maximum number of clicks in an export, and also of verdicts, because an export is built in memory.
const RECORDS_MAX: usize = 100_000;

/// A click, or the bytes of a malformed record.
type StoredRecord = Result<Click, Vec<u8>>;

pub struct Exporter {
    settings: PrivacySettings,
    log: Arc<KafkaLog>,
    database: Database,
    /// One export runs at a time.
    turn: Mutex<()>,
}

impl Exporter {
    pub fn new(settings: PrivacySettings, log: Arc<KafkaLog>, database: Database) -> Exporter {
        Exporter { settings, log, database, turn: Mutex::default() }
    }

    /// Builds the subject's export. `None` if the subject has too many records.
    async fn read(&self, subject: &Subject) -> Result<Option<Export>, PrivacyError> {
        let _turn = self.turn.lock().await;
        let store = ArchiveStore::open_own(&self.settings.archive_location, &self.database).await?;
        let reader = Reader::open(&self.database, &store).await?.continuing_in(Some(Arc::clone(&self.log)));
        let select = |filter| Selection { filter, fields: Fields::All };
        let clicks = reader.clicks(Scope::default(), select(Filter::Subject(subject.clone(), Arc::default())));
        let held = collect(clicks, records_in).await?;
        let ids: Arc<ClickIds> =
            Arc::new(held.iter().flat_map(|found| &found.value).map(|click| click.click_id).collect());
        let mut verdicts = Vec::new();
        if !ids.is_empty() && held.len() <= RECORDS_MAX {
            verdicts =
                collect(reader.verdicts(Scope::default(), select(Filter::Clicks(Arc::clone(&ids)))), verdicts_in)
                    .await?;
        }
        let conversions = reader.conversions(select(Filter::Subject(subject.clone(), ids)));
        let conversions = collect(conversions, |rows| Ok(rows.conversions()?.collect())).await?;
        if held.len().max(verdicts.len()).max(conversions.len()) > RECORDS_MAX {
            return Ok(None);
        }

        let purposes = self.purposes().await?;
        // Load the erasures last, so that an erasure requested during the search also applies.
        let hidden = load_hidden(&self.database).await?;
        let erased = hidden.erased();
        let mut export = Export {
            subject_field: subject.field(),
            subject: subject.expose(),
            source: subject.source().map(str::to_owned),
            exported_at: format_time(SystemClock.now_ms()),
            erased: erased.includes(subject),
            opted_out: hidden.refused().includes(subject),
            purposes,
            clicks: Vec::new(),
            conversions: Vec::new(),
            malformed_records: Vec::new(),
        };
        let own_clicks = fill(&mut export, subject, held, verdicts, &erased);
        add_conversions(&mut export, subject, &own_clicks, conversions, &erased);
        Ok(Some(export))
    }

    async fn purposes(&self) -> Result<Vec<Purpose>, PrivacyError> {
        let days = |days: u32| Some(days).filter(|days| *days > 0);
        let archive = days(self.settings.archive_days);
        let personal = days(self.settings.personal_days).into_iter().chain(archive).min();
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
impl PrivacyExport for Exporter {
    async fn export(&self, subject: &Subject) -> Result<Export, Unexported> {
        let read = self.read(subject).await;
        let read = read.map_err(|error| Unexported::Unavailable(error.into()))?;
        read.ok_or_else(|| {
            Unexported::TooLarge(format!(
                "the subject has more than {RECORDS_MAX} records, so it is probably not one person: select \
                 them with `clicktally query --save`"
            ))
        })
    }
}

/// Collects the decoded rows, and stops once there are more than [`RECORDS_MAX`].
async fn collect<T>(
    mut read: RowStream<'_>,
    decode: fn(&Rows) -> Result<Vec<T>, FileError>,
) -> Result<Vec<T>, PrivacyError> {
    let mut found = Vec::new();
    while found.len() <= RECORDS_MAX
        && let Some(rows) = read.try_next().await?
    {
        found.extend(decode(&rows)?);
    }
    Ok(found)
}

fn records_in(rows: &Rows) -> Result<Vec<Logged<StoredRecord>>, FileError> {
    Ok(rows
        .records()?
        .map(|row| row.map(|record| record.map(ArchivedClick::to_click).map_err(<[u8]>::to_vec)))
        .collect())
}

/// Decodes the verdicts in these rows, each with the id of its click.
fn verdicts_in(rows: &Rows) -> Result<Vec<(u64, ExportedVerdict)>, FileError> {
    let exported = rows.verdicts()?.map(|Logged { value: verdict, .. }| {
        let exported = ExportedVerdict {
            decided_at: format_time(verdict.ranked.decided_at_ms),
            class: verdict.ranked.traffic.as_str(),
            tier: verdict.ranked.tier.as_str(),
            reason: verdict.reason.to_owned(),
            judge: verdict.judge.to_owned(),
        };
        (verdict.ranked.click_id, exported)
    });
    Ok(exported.collect())
}

/// Adds the clicks and malformed records to the export. A click is left out if its user id or its address is erased,
/// whichever of the two the export was requested for. Returns the ids of the clicks that are shown whole.
fn fill(
    export: &mut Export,
    subject: &Subject,
    held: Vec<Logged<StoredRecord>>,
    verdicts: Vec<(u64, ExportedVerdict)>,
    erased: &Subjects,
) -> BTreeSet<u64> {
    let mut by_click: BTreeMap<u64, Vec<ExportedVerdict>> = BTreeMap::new();
    for (click_id, verdict) in verdicts {
        let shown = |column: &str, text: String| {
            if found_in_verdict(erased, column, &text).is_empty() { text } else { String::new() }
        };
        let (reason, judge) = (shown("reason", verdict.reason), shown("judge", verdict.judge));
        let verdict = ExportedVerdict { reason, judge, ..verdict };
        by_click.entry(click_id).or_default().push(verdict);
    }
    let (mut clicks, mut own_clicks) = (Vec::new(), BTreeSet::new());
    for Logged { value, arrival_ms, .. } in held {
        let received_at = format_time(arrival_ms);
        match value {
            Ok(click) if !erased.covers(&click.source, &click.user_id, &click.ip_address) => {
                let verdicts = by_click.get(&click.click_id).cloned().unwrap_or_default();
                let (click_id, event_time_ms) = (click.click_id, click.event_time_ms);
                let mut shown = exported(click, received_at, verdicts);
                if may_be_anothers(subject, &shown.user_id) {
                    shown = without_user(shown, subject);
                } else {
                    own_clicks.insert(click_id);
                }
                clicks.push((event_time_ms, shown));
            }
            Err(record) if !erased.is_in_bytes(&record) => {
                let content = String::from_utf8(record).ok().filter(|json| is_of(subject, json) == Ok(true));
                export.malformed_records.push(ExportedRecord { received_at, content });
            }
            Ok(_) | Err(_) => {}
        }
    }
    clicks.sort_by_key(|(event_time_ms, _)| *event_time_ms);
    export.clicks = clicks.into_iter().map(|(_, click)| click).collect();
    own_clicks
}

/// Many people share an address, so it does not show that a user id is the subject's.
fn may_be_anothers(subject: &Subject, user_id: &str) -> bool {
    !user_id.trim_ascii().is_empty() && !subject.matches(subject.source().unwrap_or_default(), user_id, "")
}

/// Keeps of the personal fields only the address that was asked for.
fn without_user(mut click: ExportedClick, address: &Subject) -> ExportedClick {
    let user_id = std::mem::take(&mut click.user_id);
    let of_verdicts = click.verdicts.iter_mut().flat_map(|verdict| [&mut verdict.reason, &mut verdict.judge]);
    of_verdicts.chain([&mut click.event_id]).filter(|text| text.contains(user_id.trim_ascii())).for_each(String::clear);
    (click.user_agent, click.impression_token, click.attributes) = Default::default();
    ExportedClick { ip_address: address.expose(), ..click }
}

/// Whether a malformed record is one JSON click of the subject.
fn is_of(subject: &Subject, json: &str) -> Result<bool, JsonError> {
    let mut fields = JsonObject::read(json.as_bytes())?;
    ALIASES.into_iter().try_for_each(|(other, field)| fields.rename(other, field))?;
    let user_id = fields.name("user_id")?.unwrap_or_default();
    let [source, address] = ["source", "ip_address"].map(|field| fields.name(field).ok().flatten().unwrap_or_default());
    Ok(subject.matches(&source, &user_id, &address) && !may_be_anothers(subject, &user_id))
}

/// Adds the subject's conversions to the export. A conversion of one of the subject's clicks is left out if it names
/// another user.
fn add_conversions(
    export: &mut Export,
    subject: &Subject,
    own_clicks: &BTreeSet<u64>,
    found: Vec<Logged<Conversion>>,
    erased: &Subjects,
) {
    for Logged { value: conversion, arrival_ms, .. } in found {
        let Conversion { advertiser_id, advertiser_text, event_id, event_time_ms, user_id, .. } = conversion;
        let click_id = conversion.click_id.map(|id| id.to_string()).unwrap_or_default();
        // A conversion has no source. So for a user id that is limited to one source, the conversion must also name one
        // of the subject's clicks.
        let has_own_click = conversion.click_id.is_some_and(|id| own_clicks.contains(&id));
        let is_own = subject.matches("", &user_id, "") || (has_own_click && !may_be_anothers(subject, &user_id));
        if is_own && !erased.has_user(&user_id) {
            export.conversions.push(ExportedConversion {
                event_id,
                timestamp: format_time(event_time_ms),
                received_at: format_time(arrival_ms),
                advertiser_id: TextId { id: advertiser_id, text: advertiser_text }.written(),
                user_id,
                click_id,
                value: conversion.value.map(|value| value.to_string()).unwrap_or_default(),
                goal: conversion.goal,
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
