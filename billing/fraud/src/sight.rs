//! The nightly run's single pass over the files. It writes each click for its subject and for its network, and finishes
//! `pack` and `ids` as by-products.
//!
//! The pass's records are too large to keep, so a day that is reviewed again decodes its own files again. But late
//! clicks put a day into the files of the whole next week. So the records of each day that has only a few clicks in the
//! files are kept, as the by-product `strays`.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive::ArchiveError;
use clicktally_archive::day::Pack;
use clicktally_archive::work::{Context, KEPT_BYTES_PER_CLICK, Task, TaskName, WORK_BYTES_PER_CLICK};
use clicktally_archive_file::records::{Outputs, Put, Take, checksum, click_key};
use clicktally_archive_file::rows::Place;
use clicktally_archive_file::scan::{PackedClick, Sender, day_number};
use clicktally_database::Day;
use clicktally_database::billing::IMPORTS;
use clicktally_fraud::erased::{Erased, Whereabouts};
use clicktally_fraud::evidence::{BITS, of_evidence};
use clicktally_fraud::lists::Lists;
use clicktally_fraud::reason::Reason;
use clicktally_fraud::review::{Packed, Packer};
use clicktally_fraud::scorer::WARM_UP_MS;
use clicktally_fraud::sender::tag_of;
use clicktally_fraud::sighting::Sighting;
use foldhash::HashMap;
use serde::{Deserialize, Serialize};

use crate::ruling::Captured;

// The kinds of output. Each is written under the number of a day, and also has the clicks near the day, because a wave
// that crosses midnight must look as it did to the scorers.
pub(crate) const SUBJECTS: u8 = 0;
pub(crate) const NETWORKS: u8 = 1;
/// The popularity counters, in one record per task. Each counter is stored as its index's distance from the previous
/// counter, and its clicks.
pub(crate) const POPULARITY: u8 = 2;
/// The place and the reason of each copy that a list denies, keyed by click id.
pub(crate) const DENIALS: u8 = 3;
/// The [`CaseFacts`] of erased clicks.
pub(crate) const ERASED: u8 = 4;

/// A day's records are kept as strays only if the day has at most 1/32 of a task's rows. The strays of all days
/// together may be at most twice that.
const ROWS_PER_STRAY: u64 = 32;

fn is_of_lists(reason: Reason) -> bool {
    matches!(reason, Reason::DeniedAddress | Reason::DeniedUser)
}

/// The evidence bits from capture. A rescore clears the bits of the lists if they no longer deny the click.
fn evidence_today(evidence: u32, denial: Option<Reason>, is_rescore: bool) -> u32 {
    let outdated = BITS.into_iter().filter(|(reason, _)| is_rescore && denial.is_none() && is_of_lists(*reason));
    outdated.fold(evidence, |evidence, (_, bit)| evidence & !bit)
}

/// A copy of a click, with all that a ruling needs besides findings and verdicts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CaseFacts<'a> {
    pub(crate) place: Place,
    pub(crate) captured: Captured,
    /// A reason from the lists, or one that capture only observed. The rules do not check lists and tokens, and capture
    /// may have used other lists or enforced nothing.
    pub(crate) unproven: Option<Reason>,
    pub(crate) is_suspected: bool,
    pub(crate) is_erased: bool,
    /// The click has neither a user id nor an address.
    pub(crate) is_anonymous: bool,
    pub(crate) click: Whereabouts<'a>,
}

impl<'a> CaseFacts<'a> {
    /// Collects the facts of a click. `denial` is the reason for which the current lists deny it, if they do.
    pub(crate) fn of(click: &PackedClick<'a>, denial: Option<Reason>, is_rescore: bool) -> CaseFacts<'a> {
        let text = |bytes| str::from_utf8(bytes).expect("the bytes were a string");
        let captured = match of_evidence(click.evidence).or(click.is_robot.then_some(Reason::Robot)) {
            None => Captured::Valid,
            Some(reason) if click.is_robot || evidence_today(click.evidence, denial, is_rescore) != 0 => {
                Captured::Invalid(reason)
            }
            Some(reason) => Captured::Delisted(reason),
        };
        CaseFacts {
            place: click.place,
            captured,
            unproven: click.suspected.filter(|reason| !is_of_lists(*reason)).or(denial),
            is_suspected: click.suspected.is_some(),
            is_erased: click.is_erased || click.is_address_erased,
            is_anonymous: click.is_anonymous,
            click: Whereabouts {
                event_time_ms: click.event_time_ms,
                campaign_id: click.campaign_id,
                source: text(click.source),
                publisher: text(click.publisher),
                has_user: !click.user_sketch.is_empty(),
            },
        }
    }

    pub(crate) fn put(&self, fields: &mut Vec<u8>) {
        let (captured, is_delisted) = match self.captured {
            Captured::Valid => (None, false),
            Captured::Invalid(reason) => (Some(reason), false),
            Captured::Delisted(reason) => (Some(reason), true),
        };
        let flags = [is_delisted, self.is_suspected, self.is_erased, self.is_anonymous, self.click.has_user];
        self.place.put(fields);
        fields.number(self.click.event_time_ms);
        fields.number(self.click.campaign_id);
        fields.number(Reason::number_of(captured).into());
        fields.number(Reason::number_of(self.unproven).into());
        fields.number(flags.into_iter().rev().fold(0, |bits, flag| bits << 1 | u64::from(flag)));
        fields.bytes(self.click.source.as_bytes());
        fields.bytes(self.click.publisher.as_bytes());
    }

    pub(crate) fn take(fields: &mut Take<'a>) -> CaseFacts<'a> {
        let (place, event_time_ms) = (Place::take(fields), fields.number());
        let campaign_id = fields.number();
        let (captured, unproven) = (Reason::of_number(fields.narrow()), Reason::of_number(fields.narrow()));
        let flags = fields.number();
        let [is_delisted, is_suspected, is_erased, is_anonymous, has_user] =
            [0, 1, 2, 3, 4].map(|bit| flags >> bit & 1 == 1);
        let captured =
            captured.map_or(Captured::Valid, if is_delisted { Captured::Delisted } else { Captured::Invalid });
        let click =
            Whereabouts { event_time_ms, campaign_id, source: fields.text(), publisher: fields.text(), has_user };
        CaseFacts { place, captured, unproven, is_suspected, is_erased, is_anonymous, click }
    }
}

/// What the records of all days depend on.
#[derive(Serialize, Deserialize)]
pub(crate) struct SightInput {
    pub(crate) pack: Pack,
    /// The fingerprint of the lists.
    pub(crate) lists: String,
    /// In a rescore, a click is cleared if its list no longer denies it.
    pub(crate) is_rescore: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Sight {
    pub(crate) input: SightInput,
    pub(crate) day: Day,
    pub(crate) strays: TaskName,
}

/// The output of the task, and of its strays.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SightSummary {
    /// For each day, the hours of arrival in which all clicks are erased.
    pub(crate) arrivals: BTreeMap<u64, Erased>,
    /// The days that have too many clicks to be among the strays.
    pub(crate) large_days: BTreeSet<u64>,
}

/// A click in the forms that are written.
struct SightedClick<'a> {
    click: &'a PackedClick<'a>,
    packed: Packed<'a>,
    denial: Option<Reason>,
}

impl SightInput {
    fn see<'a>(
        &self,
        click: &'a PackedClick<'a>,
        sender: &Sender<'_>,
        lists: &Lists,
        packer: &'a mut Packer,
    ) -> SightedClick<'a> {
        let Sender { source, publisher, user_id, ip_address, user_agent, country, attributes } = *sender;
        let ip = ip_address.parse::<std::net::IpAddr>().ok();
        let denial = lists.denies(user_id, ip);
        let sighting = Sighting {
            click_id: click.click_id,
            event_time_ms: click.event_time_ms,
            campaign_id: click.campaign_id,
            ad_id: click.ad_id,
            shard: click.place.partition.0.into(),
            offset: click.place.offset,
            evidence: evidence_today(click.evidence, denial, self.is_rescore),
            sender_tag: tag_of(attributes),
            source,
            publisher,
            user_id,
            ip_address,
            user_agent,
            country,
            ..Sighting::default()
        };
        SightedClick { click, packed: packer.pack(&sighting, ip, lists), denial }
    }
}

/// Writes the records of one day.
#[derive(Default)]
struct DayWriter {
    clicks: u64,
    popularity: HashMap<usize, u64>,
    arrivals: Erased,
}

impl DayWriter {
    fn add(&mut self, day: u64, sighted: &SightedClick<'_>, outputs: &mut Outputs) {
        let SightedClick { click, packed, denial } = sighted;
        self.clicks += 1;
        outputs.of((SUBJECTS, day)).push(packed.subject, |fields| fields.extend_from_slice(packed.for_subject));
        if let Some(network) = packed.network {
            outputs.of((NETWORKS, day)).push(network, |fields| fields.extend_from_slice(packed.for_network));
        }
        packed.counters.into_iter().flatten().for_each(|counter| *self.popularity.entry(counter).or_default() += 1);
        if denial.is_some() {
            outputs.of((DENIALS, day)).push(click_key(click.click_id), |fields| {
                click.place.put(fields);
                fields.number(Reason::number_of(*denial).into());
            });
        }
        let is_erased = click.is_erased || click.is_address_erased;
        if is_erased || !click.is_anonymous {
            self.arrivals.note_arrival(click.arrival_ms, is_erased);
        }
        if is_erased {
            outputs
                .of((ERASED, day))
                .push(click_key(click.click_id), |fields| CaseFacts::of(click, None, false).put(fields));
        }
    }

    fn finish(self, day: u64, outputs: &mut Outputs, summary: &mut SightSummary) {
        let mut counters = Vec::from_iter(self.popularity);
        counters.sort_unstable();
        let mut record = Vec::new();
        let mut previous = 0;
        for (counter, clicks) in counters {
            record.number((counter - std::mem::replace(&mut previous, counter)) as u64);
            record.number(clicks);
        }
        outputs.of((POPULARITY, day)).push(checksum(&record), |fields| fields.extend_from_slice(&record));
        summary.arrivals.insert(day, self.arrivals);
    }
}

/// Collects the records of every day, and drops a day as soon as it has too many clicks to be kept as strays.
struct Strays<'a> {
    context: Context<'a>,
    days: BTreeMap<u64, DayWriter>,
    summary: SightSummary,
    clicks: u64,
}

impl Strays<'_> {
    fn add(&mut self, day: u64, sighted: &SightedClick<'_>, day_clicks_max: u64) {
        if self.summary.large_days.contains(&day) {
            return;
        }
        let writer = self.days.entry(day).or_default();
        writer.add(day, sighted, &mut self.context.outputs);
        self.clicks += 1;
        if writer.clicks > day_clicks_max {
            self.clicks -= writer.clicks;
            self.days.remove(&day);
            self.context.outputs.0.retain(|(_, other), _| *other != day);
            self.summary.large_days.insert(day);
        }
    }

    fn finish(mut self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        for (day, writer) in self.days {
            writer.finish(day, &mut self.context.outputs, &mut self.summary);
        }
        context.finish(self.context, &self.summary)
    }
}

impl Task for Sight {
    const STAGE: &'static str = "sight";
    const IS_KEPT: bool = false;
    type Output = SightSummary;

    fn run(self, context: &mut Context<'_>) -> Result<SightSummary, ArchiveError> {
        let own_day = day_number(self.day.start_ms());
        let lists = context.lists.clone();
        let day_strays_max = self.input.pack.rows() / ROWS_PER_STRAY;
        let new_strays =
            |context| Strays { context, days: BTreeMap::new(), summary: SightSummary::default(), clicks: 0 };
        let mut strays = context.by_product(&self.strays)?.map(new_strays);
        let mut packer = Packer::default();
        let mut writer = DayWriter::default();
        self.input.pack.run_beside(context, &mut |click, sender, outputs| {
            let sighted = self.input.see(click, sender, &lists, &mut packer);
            let time_ms = click.event_time_ms;
            for day in day_number(time_ms.saturating_sub(WARM_UP_MS))..=day_number(time_ms.saturating_add(WARM_UP_MS)) {
                if day == own_day {
                    writer.add(day, &sighted, outputs);
                }
                strays.iter_mut().for_each(|strays| strays.add(day, &sighted, day_strays_max));
            }
            strays.take_if(|strays| strays.clicks > 2 * day_strays_max);
        })?;
        strays.map_or(Ok(()), |strays| strays.finish(context))?;
        let mut summary = SightSummary::default();
        writer.finish(own_day, &mut context.outputs, &mut summary);
        Ok(summary)
    }

    /// Files that arrived after the day have few of its clicks, so they add little but their kept records.
    fn room_bytes(&self) -> u64 {
        let first = &self.input.pack.files[0];
        let is_later = Day::from(first.hour.date_naive()) > self.day && first.log_generation != IMPORTS;
        self.input.pack.rows() * if is_later { KEPT_BYTES_PER_CLICK } else { WORK_BYTES_PER_CLICK }
    }

    fn lists(&self) -> Option<String> {
        Some(self.input.lists.clone())
    }
}
