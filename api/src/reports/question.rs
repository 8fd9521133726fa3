//! What a report is asked for, from its parameters. Pure.

use chrono_tz::Tz;
use clicktally_capture::json_scalar::text_id;
use clicktally_database::reports::{Breakdown, ReportKey};
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::text::time::bound_in;

use super::breakdown::breakdown_of;
use super::cursor::parse_cursor;
use super::periods::{Granularity, PERIODS_MAX, bounds};
use super::sort::Sort;
use crate::catalogue::time_zone::zone_of;
use crate::queries::filter::{ClickFilter, FILTERS, filter_of};
use crate::queries::finality::only_complete;
use crate::queries::minute_range::MinuteRange;
use crate::request::page::{Limit, read_cursor};
use crate::request::range::{minute_of, non_empty};
use crate::text_forms::query_parameters::{Parameters, refuse_unknown};

pub const ROWS_DEFAULT: u32 = 1_000;
pub const ROWS_MAX: u32 = 10_000;
/// Hours and days are kept for three years.
const RANGE_MINUTES_MAX: u32 = 3 * 366 * 24 * 60;
const CAMPAIGNS_MAX: usize = 1_000;

const SUBJECTS: [&str; 5] = ["campaign_id", "campaign_ids", "ad_id", "advertiser_id", "all_campaigns"];
const OTHERS: [&str; 12] = [
    "from",
    "to",
    "granularity",
    "dimensions",
    "time_zone",
    "complete",
    "limit",
    "cursor",
    "sort",
    "format",
    "filter_ad",
    "filter_device_type",
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// At least one.
    Campaigns(Vec<TextId>),
    Ad(TextId),
    Advertiser(TextId),
    AllCampaigns,
}

#[derive(Debug, Clone)]
pub struct ReportRequest {
    pub subject: Subject,
    pub range: MinuteRange,
    pub granularity: Granularity,
    pub zone: Tz,
    pub breakdown: Breakdown,
    pub filter: ClickFilter,
    /// Only this ad of the subject.
    pub ad: Option<TextId>,
    /// `None`: rows are in the order of their keys.
    pub sort: Option<Sort>,
    /// Refuse instead of answering before the last minute is final.
    pub only_complete: bool,
    /// At least 1.
    pub rows_max: usize,
    /// The periods that the answer is about, those of earlier pages left out.
    pub bounds: Vec<Minute>,
    pub after: Option<ReportKey>,
}

impl ReportRequest {
    /// `rows_default`: where the parameters name no limit.
    ///
    /// # Errors
    /// Says what is wrong with the parameters.
    pub fn of(parameters: &Parameters, rows_default: u32) -> Result<ReportRequest, String> {
        let text = |error: &dyn std::fmt::Display| error.to_string();
        refuse_unknown(parameters, &[&SUBJECTS[..], &OTHERS, &FILTERS].concat()).map_err(|error| text(&error))?;
        let value = |name: &str, default: &'static str| parameters.get(name).map_or(default, String::as_str);
        let zone = zone_of(value("time_zone", "UTC"))?;
        let range = MinuteRange { from: begin(parameters, "from", zone)?, to: begin(parameters, "to", zone)? };
        non_empty(range.from..range.to).map_err(|error| text(&error))?;
        if range.to.0 - range.from.0 > RANGE_MINUTES_MAX {
            return Err("a report covers at most three years: ask for one after the other".to_owned());
        }
        let granularity = value("granularity", "hour");
        let granularity = Granularity::ALL.into_iter().find(|known| known.name() == granularity);
        let granularity = granularity.ok_or("granularity must be minute, hour, day, week, month or total")?;
        let mut others = parameters.clone();
        let ad = others.remove("filter_ad").map(|ad| text_id("filter_ad", &ad)).transpose()?;
        if ad.is_some() && parameters.contains_key("ad_id") {
            return Err("give either ad_id or filter_ad".to_owned());
        }
        let filter = filter_of(&others).map_err(|error| text(&error))?;
        if filter.rule().is_some() {
            return Err(
                "reports cannot filter by IP address or user agent: use /v1/ads/{ad_id}/aggregated_count".to_owned()
            );
        }
        let only_complete = only_complete(parameters)?;
        let too_many = || {
            format!(
                "the range has more than {PERIODS_MAX} periods: ask for a shorter one, or for a coarser granularity"
            )
        };
        let mut bounds = bounds(range, granularity, zone).ok_or_else(too_many)?;
        let mut after = None;
        let sort = parameters.get("sort").map(|figure| Sort::of(figure, parameters)).transpose()?;
        let position =
            |cursor: &str| parse_cursor(cursor).and_then(|key| Some((bounds.binary_search(&key.begins).ok()?, key)));
        if sort.is_none()
            && let Some((place, key)) = read_cursor(parameters, position).map_err(|error| text(&error))?
        {
            bounds.drain(..place);
            after = Some(key);
        }
        let rows_max = Limit { default: rows_default, max: ROWS_MAX }.of(parameters).map_err(|error| text(&error))?;
        Ok(ReportRequest {
            subject: subject_of(parameters)?,
            range,
            granularity,
            zone,
            breakdown: breakdown_of(value("dimensions", ""))?,
            filter,
            ad,
            sort,
            only_complete,
            rows_max: rows_max as usize,
            bounds,
            after,
        })
    }
}

pub(super) fn subject_of(parameters: &Parameters) -> Result<Subject, String> {
    let mut named = SUBJECTS.into_iter().filter_map(|name| Some((name, parameters.get(name)?)));
    let (Some((name, text)), None) = (named.next(), named.next()) else {
        return Err(format!("give one of {}", SUBJECTS.join(", ")));
    };
    Ok(match name {
        "campaign_id" => Subject::Campaigns(vec![text_id(name, text)?]),
        "campaign_ids" if text.split(',').count() > CAMPAIGNS_MAX => {
            return Err(format!("{name} takes at most {CAMPAIGNS_MAX} ids: ask for their advertiser_id instead"));
        }
        "campaign_ids" => {
            let ids = text.split(',').map(|id| text_id("an id in campaign_ids", id));
            Subject::Campaigns(ids.collect::<Result<_, _>>()?)
        }
        "ad_id" => Subject::Ad(text_id(name, text)?),
        "advertiser_id" => Subject::Advertiser(text_id(name, text)?),
        _ if text == "true" => Subject::AllCampaigns,
        _ => return Err(format!("{name} must be true; leave it out to ask for one campaign, ad or advertiser")),
    })
}

/// A time, or a day, which begins at its midnight. Without an offset, both are read in the zone.
fn begin(parameters: &Parameters, name: &'static str, zone: Tz) -> Result<Minute, String> {
    minute_of(parameters, name).map_err(|error| error.to_string())?;
    let time_ms = parameters.get(name).and_then(|text| bound_in(&zone, text));
    let time_ms = time_ms.ok_or_else(|| format!("{name} does not exist in {zone}: give it an offset"))?;
    Ok(Minute::of(time_ms))
}

#[cfg(test)]
mod tests {
    use clicktally_proto::text::time::format_time;

    use super::*;

    fn asked(query: &str) -> Result<ReportRequest, String> {
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        ReportRequest::of(&pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(), ROWS_DEFAULT)
    }

    #[test]
    fn a_day_or_a_time_without_an_offset_is_read_in_the_time_zone() {
        let begins = |zone: &str, from: &str| {
            let question = asked(&format!("campaign_id=7&from={from}&to=2026-12-31&time_zone={zone}")).unwrap();
            format_time(question.range.from.start_ms())
        };
        assert_eq!(begins("Europe/Berlin", "2026-12-01"), "2026-11-30T23:00:00Z");
        assert_eq!(begins("Europe/Berlin", "2026-07-01"), "2026-06-30T22:00:00Z");
        assert_eq!(begins("Asia/Beirut", "2026-03-29"), "2026-03-28T22:00:00Z", "clocks leave midnight out");
        for local in ["2026-12-01T00:00", "2026-12-01 00:00:00", "2026-12-01T00:00:00.000"] {
            assert_eq!(begins("Europe/Berlin", local), "2026-11-30T23:00:00Z", "{local} has no offset");
        }
        for absolute in ["2026-12-01T00:00:00Z", "2026-12-01T02:00:00 02:00", "1796083200"] {
            assert_eq!(begins("Europe/Berlin", absolute), "2026-12-01T00:00:00Z", "{absolute}");
        }
        assert_eq!(begins("Europe/Berlin", "2026-10-25T02:30"), "2026-10-25T00:30:00Z", "the earlier of two");
    }

    #[test]
    fn what_is_wrong_is_named() {
        let range = "from=2026-12-01&to=2026-12-02";
        for (query, expected) in [
            (range.to_owned(), "give one of campaign_id"),
            (format!("{range}&ad_id=1&campaign_id=2"), "give one of campaign_id"),
            (format!("{range}&ad_id=1&all_campaigns=true"), "give one of campaign_id"),
            (format!("{range}&all_campaigns=false"), "all_campaigns must be true"),
            ("ad_id=1&from=2026-12-01".to_owned(), "to must be a day"),
            ("ad_id=1&from=2026-12-01&to=2026-12-01".to_owned(), "from must be before to"),
            ("ad_id=1&from=2020-12-01&to=2026-12-01".to_owned(), "three years"),
            ("ad_id=1&from=2026-01-01&to=2026-03-01&granularity=minute".to_owned(), "more than 50000 periods"),
            (format!("{range}&ad_id=1&granularity=year"), "granularity must be"),
            ("ad_id=1&from=2026-03-29T02:30&to=2026-04-01&time_zone=Europe/Berlin".to_owned(), "does not exist in"),
            (format!("{range}&ad_id=1&filter_ad=2"), "either ad_id or filter_ad"),
            (format!("{range}&campaign_ids=1,,2"), "must not be empty"),
            (format!("{range}&ad_id=1&sort=name"), "sort must be one of clicks"),
            (format!("{range}&ad_id=1&sort=clicks&cursor=7.0.0...."), "cursor must be"),
            (format!("{range}&ad_id=1&time_zone=Europe/Berln"), "'Europe/Berlin'"),
            (format!("{range}&ad_id=1&filter_ip=10.0.0.1"), "IP address"),
            (format!("{range}&ad_id=1&filter_colour=red"), "'filter_colour'"),
            (format!("{range}&ad_id=1&complete=yes"), "complete must be"),
            (format!("{range}&ad_id=1&cursor=7.0.0...."), "cursor must be"),
            (format!("{range}&ad_id=1&limit=0"), "limit must be"),
        ] {
            let error = asked(&query).unwrap_err();
            assert!(error.contains(expected), "{query}: {error}");
        }
    }
}
