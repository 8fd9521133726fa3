//! `PUT /v1/impressions/imports/{source}`: the counts of an ad server's export.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use chrono::TimeZone;
use clicktally_capture::source_name::is_source_name;
use clicktally_database::Day;
use clicktally_database::reports::impressions::{Counts, Import, Lowering, Uncovered, import_impressions};
use clicktally_proto::event_time::Minute;
use clicktally_proto::text::moment::{Moment, offset_of};
use clicktally_proto::text::time::format_time;
use serde_json::value::RawValue;

use super::items::{ImpressionItem, Reach};
use super::post_impressions::{AcceptedImpressions, read_items, require_one};
use crate::access::principal::Advertisers;
use crate::catalogue::time_zone::zone_of;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{configured, unavailable, within};
use crate::request::body_bytes::BodyBytes;
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::query_parameters::{Parameters, refuse_unknown};

/// An import waits for the batches that are being summed.
const DEADLINE: Duration = Duration::from_secs(60);

/// Import impressions
///
/// Accepts up to 10,000 counts of an ad server's export, for `clicktally impressions import`. They replace what this
/// source has imported for the same campaigns, ads, hours and publishers. The request is safe to repeat. `timestamp` may be
/// three years old, or a day ahead.
#[utoipa::path(
    put, path = "/v1/impressions/imports/{source}", tag = "capture", request_body = Vec<ImpressionItem>,
    params(
        ("source" = String, Path, description = "names the ad server: 1 to 64 bytes, in any letter case"),
        ("span" = Option<String>, Query, description = "day: each item counts a whole day, and has 12:00 UTC of its date as timestamp. Default: hour"),
        ("time_zone" = Option<String>, Query, description = "where those days begin, such as Europe/Berlin or -08:00; default UTC"),
        ("by_publisher" = Option<bool>, Query, description = "true: an item without a publisher covers no other publisher. That also holds if any item names one"),
        ("lower" = Option<String>, Query, description = "which stored counts the items may lower: never, which is the default, any, or corrections, which are items of the same span and publisher"),
        ("add" = Option<bool>, Query, description = "true: the items count although another source has the same counts"),
        ("dry_run" = Option<bool>, Query, description = "true: answers in the same way, and changes nothing"),
    ),
    responses(
        (status = 200, description = "In the reports, except those listed under `errors`", body = AcceptedImpressions),
        (status = 400, description = "The body is no array, or none of its items is valid", body = Problem),
        (status = 409, description = "The items overlap a stored count that they may hold only a part of, or may not lower, or another source has the same counts; nothing has changed", body = Problem),
        (status = 503, description = "PostgreSQL did not answer; repeat the request", body = Problem),
    )
)]
pub async fn put_impression_import(
    State(state): State<Arc<ApiState>>,
    PathText(source): PathText,
    QueryParameters(parameters): QueryParameters,
    BodyBytes(body): BodyBytes,
) -> Result<Json<AcceptedImpressions>, Problem> {
    if !is_source_name(&source) {
        return Err(Problem::invalid("the source must have 1 to 64 bytes, and no control character"));
    }
    refuse_unknown(&parameters, &["span", "time_zone", "by_publisher", "lower", "add", "dry_run"])?;
    let items = serde_json::from_slice::<Vec<&RawValue>>(&body);
    let items = items.map_err(|error| Problem::invalid(format!("send an array of items: {error}")))?;
    let all = Advertisers::default();
    let mut read = require_one(read_items(&state, &items, &all, Reach::OF_IMPORT, None).await?)?;
    let counts = std::mem::take(&mut read.counts);
    let zone = parameters.get("time_zone").map_or("UTC", String::as_str);
    let flag = |name| choice(&parameters, name, &[("false", false), ("true", true)]);
    let lowerings = [("never", Lowering::Never), ("corrections", Lowering::Corrections), ("any", Lowering::Any)];
    let refuses_twin = !flag("add")?;
    let import = Import {
        source: &source.to_lowercase(),
        follows_ads: !read.names_a_campaign,
        is_daily: choice(&parameters, "span", &[("hour", false), ("day", true)])?,
        // An unescaped '+' in a query string arrives as a space.
        local_days: match offset_of(&zone.replace(' ', "+")) {
            Some(offset) => local_days(&counts, &offset),
            None => local_days(&counts, &zone_of(zone).map_err(Problem::invalid)?),
        },
        is_split: flag("by_publisher")? || read.unusable_publishers > 0,
        lowering: choice(&parameters, "lower", &lowerings)?,
        refuses_twin,
        is_dry_run: flag("dry_run")?,
    };
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    let _turn = state.heavy_reads.long_query_turn().await?;
    let replacement = within(DEADLINE, import_impressions(database, import, &counts)).await.map_err(unavailable)?;
    let replacement = replacement.map_err(|uncovered| refusal(&uncovered, &counts))?;
    if let Some(twin) = replacement.twin_source.as_ref().filter(|_| refuses_twin) {
        let detail = format!(
            "the source '{twin}' has the same counts, and sources are added up: if both are one export, import it as '{twin}'"
        );
        return Err(Problem::new(ProblemKind::AlreadyExists, detail));
    }
    let accepted = AcceptedImpressions::of(&state, read, &counts, Some(&all));
    Ok(Json(AcceptedImpressions {
        replaced_impressions: Some(replacement.replaced_impressions),
        lowered_impressions: Some(replacement.lowered_impressions),
        ..accepted
    }))
}

/// The first value is the default.
fn choice<T: Copy>(parameters: &Parameters, name: &str, values: &[(&str, T)]) -> Result<T, Problem> {
    let found = values.iter().find(|(word, _)| parameters.get(name).is_none_or(|given| given == word));
    let words = || Vec::from_iter(values.iter().map(|(word, _)| *word)).join(" or ");
    found.map(|(_, value)| *value).ok_or_else(|| Problem::invalid(format!("{name} must be {}", words())))
}

fn local_days(counts: &Counts, zone: &impl TimeZone) -> BTreeMap<Minute, Range<Minute>> {
    let begin = |date| Some(Minute::of(Moment::Date(date).in_zone(zone)?.timestamp_millis().try_into().ok()?));
    let local = |day: Day| Some((day.minutes().start, begin(day.date())?..begin(day.date().succ_opt()?)?));
    counts.keys().filter_map(|key| local(Day::of(key.hour.start_ms())?)).collect()
}

fn refusal(Uncovered { stored, impressions }: &Uncovered, counts: &Counts) -> Problem {
    let ad = counts.keys().find(|key| key.ad.id == stored.ad_id).map(|key| key.ad.written()).unwrap_or_default();
    let publisher = stored.publisher.as_ref().map_or("all publishers".to_owned(), |name| format!("publisher '{name}'"));
    let (span, begins) = (if stored.is_daily { "day" } else { "hour" }, format_time(stored.hours.start.start_ms()));
    let detail = format!(
        "this source has imported {} impressions of ad '{ad}' for {publisher} in the {span} from {begins}, and the {impressions} that \
         would replace them may be outdated, only a part, or other impressions: check that the items are the newest, and \
         have all hours and publishers in the same time zone, or name another source",
        stored.impressions
    );
    Problem::new(ProblemKind::AlreadyExists, detail)
}
