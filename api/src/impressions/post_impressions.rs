//! The routes that take counts: batches of ad servers and of secondary regions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use clicktally_capture::json_scalar::Scalar;
use clicktally_capture::source_name::ANONYMOUS;
use clicktally_database::reports::ReportStore;
use clicktally_database::reports::impressions::{Batch, CountRow, Counts, Stored, store_batch, stored_batch};
use clicktally_database::{DatabaseError, Day};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::limits::{EVENT_ID_BYTES_MAX, IMPRESSION_ITEMS_MAX, PUBLISHER_BYTES_MAX};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::items::{CountedKeys, ImpressionItem, ItemRules, Reach, ReadItems, batch_key};
use crate::access::client_address::Client;
use crate::access::principal::{Advertisers, Principal};
use crate::access::source::{PIXEL, source_of};
use crate::capture::capture_metrics::IMPRESSIONS;
use crate::capture::remarks::CAMPAIGNS_NAMED_MAX;
use crate::problem::{ItemError, Problem, ProblemKind};
use crate::queries::history_error::{configured, unavailable, within};
use crate::request::body_bytes::BodyBytes;
use crate::state::ApiState;

/// Shorter than a secondary region waits for its answer.
const STORE_DEADLINE: Duration = Duration::from_secs(5);

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ImpressionBatch<'a> {
    /// Your own id, such as the ad server's name, its start time and a sequence number: 1 to 256 bytes.
    #[schema(value_type = Scalar)]
    batch_id: Scalar,
    /// Up to 10,000. Items with the same ad, hour and publisher are added up.
    #[serde(borrow)]
    #[schema(value_type = Vec<ImpressionItem>)]
    items: Vec<&'a RawValue>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct AcceptedImpressions {
    /// How many items of this request are durable now.
    pub accepted: usize,
    /// The batch had been accepted before, so this request has changed nothing. False for an import.
    pub duplicate: bool,
    /// The items that were refused, and why. The others are not affected. Send a corrected item in a new batch.
    pub errors: Vec<ItemError>,
    /// Up to ten campaigns that do not exist, each with the campaign that may be meant, or null. Their counts are stored,
    /// and only a campaign of exactly that id shows them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unknown_campaigns: BTreeMap<String, Option<String>>,
    /// For people: what needs attention.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Only for an import: the impressions of earlier imports that it has replaced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced_impressions: Option<u64>,
    /// Only for an import: by how much it has lowered counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lowered_impressions: Option<u64>,
}

impl AcceptedImpressions {
    /// `sees`: the advertisers whose campaigns the caller may be told of.
    pub(super) fn of(
        state: &ApiState,
        read: ReadItems,
        counts: &Counts,
        sees: Option<&Advertisers>,
    ) -> AcceptedImpressions {
        let campaigns = BTreeSet::from_iter(counts.keys().map(|key| &key.campaign));
        let unknown = campaigns.into_iter().filter(|campaign| state.lacks_campaign(campaign.id));
        let unknown_campaigns = BTreeMap::from_iter(unknown.take(CAMPAIGNS_NAMED_MAX).map(|campaign| {
            let name = campaign.written();
            let meant = sees.and_then(|advertisers| state.near_campaign(&name, advertisers));
            (name, meant)
        }));
        let warning = |(name, meant): (&String, &Option<String>)| {
            let remedy = meant.as_ref().map_or("create it".to_owned(), |meant| format!("did you mean '{meant}'?"));
            format!("the campaign '{name}' does not exist, so no advertiser sees its impressions: {remedy}")
        };
        let mut warnings = Vec::from_iter(unknown_campaigns.iter().map(warning));
        if read.unusable_publishers > 0 {
            warnings.push(format!(
                "{} items count without their publisher: give it at most {PUBLISHER_BYTES_MAX} bytes, and no control character",
                read.unusable_publishers
            ));
        }
        AcceptedImpressions {
            accepted: read.accepted,
            duplicate: false,
            errors: read.errors,
            unknown_campaigns,
            warnings,
            replaced_impressions: None,
            lowered_impressions: None,
        }
    }
}

/// Send impressions
///
/// Accepts up to 10,000 counts by ad and hour, which are added to those of other batches. A `batch_id` counts once for
/// its sender, on any node and for 35 days, so the request is safe to retry. Reports show the counts within two
/// minutes. `timestamp` must not be in the future, so replace the one in the example.
#[utoipa::path(
    post, path = "/v1/impressions", tag = "capture", request_body = ImpressionBatch<'_>,
    responses(
        (status = 202, description = "Durable in the archive, except those listed under `errors`", body = AcceptedImpressions),
        (status = 400, description = "The body is no batch, or none of its items is valid", body = Problem),
        (status = 401, description = "No known bearer token", body = Problem),
        (status = 403, description = "The caller is not a named ad server, or a node without keys refuses a stranger", body = Problem),
        (status = 409, description = "A batch with this id and other counts was accepted before", body = Problem),
        (status = 413, description = "More than 1 MiB (also decompressed) or more than 10,000 items", body = Problem),
        (status = 429, description = "The client's address exceeded its rate limit", body = Problem),
        (status = 503, description = "Not acknowledged; repeat the request with the same batch_id", body = Problem),
    )
)]
pub async fn post_impressions(
    State(state): State<Arc<ApiState>>,
    advertisers: Advertisers,
    request: Request,
) -> Result<(StatusCode, Json<AcceptedImpressions>), Problem> {
    // The caller is known before a byte of the body is read.
    let unknown = || Problem::new(ProblemKind::Unauthorized, "send 'Authorization: Bearer TOKEN'");
    let (head, body) = request.into_parts();
    let source = match head.extensions.get::<Principal>() {
        Some(principal) => source_of(principal)?,
        None => state.sources.authenticate(&head.headers).ok_or_else(unknown)?,
    };
    let client = (source == ANONYMOUS).then(|| Client::of(&head, state.links.trusted_proxies));
    let BodyBytes(body) = BodyBytes::read(&head.headers, body).await?;
    let batch = batch_of(&body)?;
    if let Some(client) = client {
        state.address_rates.take_impressions(client, batch.items.len(), state.clock.monotonic())?;
    }
    // A stranger could otherwise find out the ids of campaigns.
    let may_see_campaigns = client.is_none_or(|client| client.is_local && state.gate.is_none());
    accept(&state, source, &advertisers, may_see_campaigns, batch).await
}

/// Send the impressions of a region's pixels
///
/// The nodes of a secondary region call this at the primary, with what their pixels have counted. It does the same as
/// `POST /v1/impressions`.
#[utoipa::path(
    post, path = "/v1/regions/impressions", tag = "regions", request_body = ImpressionBatch<'_>,
    responses(
        (status = 202, body = AcceptedImpressions),
        (status = 409, description = "A batch with this id and other counts was accepted before", body = Problem),
        (status = 503, description = "Not acknowledged; repeat the request with the same batch_id", body = Problem),
    )
)]
pub async fn post_region_impressions(
    State(state): State<Arc<ApiState>>,
    BodyBytes(body): BodyBytes,
) -> Result<(StatusCode, Json<AcceptedImpressions>), Problem> {
    if !state.region_link.is_primary() {
        return Err(Problem::invalid("this cluster is not a primary region: set [region] name in its configuration"));
    }
    accept(&state, PIXEL, &Advertisers::default(), true, batch_of(&body)?).await
}

fn batch_of(body: &[u8]) -> Result<ImpressionBatch<'_>, Problem> {
    let wrong = |error| Problem::invalid(format!("send an object with batch_id and items: {error}"));
    serde_json::from_slice(body).map_err(wrong)
}

/// What a node without a catalogue would refuse of a batch.
///
/// # Errors
/// The body is no batch.
pub fn refusals_of(body: &[u8], now_ms: UnixMillis) -> Result<Vec<ItemError>, Problem> {
    let rules = ItemRules {
        now_ms,
        reach: Reach::OF_BATCH,
        campaign_of_ad: &|_, _| None,
        is_allowed: &|_| true,
        may_differ: &|_, _| true,
        counted: None,
    };
    Ok(ReadItems::of(&batch_of(body)?.items, &rules).errors)
}

pub(super) async fn read_items(
    state: &ApiState,
    items: &[&RawValue],
    advertisers: &Advertisers,
    reach: Reach,
    counted: Option<&CountedKeys>,
) -> Result<ReadItems, Problem> {
    if items.len() > IMPRESSION_ITEMS_MAX {
        let detail = format!("more than {IMPRESSION_ITEMS_MAX} items: split the request");
        return Err(Problem::new(ProblemKind::BodyTooLarge, detail));
    }
    // A campaign that has not reached this node yet must not lose its impressions.
    let is_allowed =
        |campaign| advertisers.are_all() || state.owner_of(campaign).is_none_or(|owner| advertisers.has(owner));
    // A batch is taken as clicks are. An export is typed or mapped by a person, who can correct it and import it again.
    let may_differ = |named, own| reach != Reach::OF_IMPORT || state.owner_of(named) == state.owner_of(own);
    let campaign_of_ad = |ad, time_ms| state.campaign_at(ad, time_ms);
    let rules = ItemRules {
        now_ms: state.clock.now_ms(),
        reach,
        campaign_of_ad: &campaign_of_ad,
        is_allowed: &is_allowed,
        may_differ: &may_differ,
        counted,
    };
    let mut read = ReadItems::of(items, &rules);
    if read.lacks_an_ad {
        match &state.catalogue_copy {
            Some(copy) => copy.refresh().await,
            // Without a leader the item is refused, and the others still count.
            None => drop(tokio::time::timeout(Duration::from_secs(1), state.read_barriers()).await),
        }
        read = ReadItems::of(items, &rules);
    }
    Ok(read)
}

pub(super) fn require_one(read: ReadItems) -> Result<ReadItems, Problem> {
    if read.accepted == 0 && !read.errors.is_empty() {
        return Err(Problem::invalid("every item was refused: errors has the reason for each").with_errors(read.errors));
    }
    Ok(read)
}

async fn accept(
    state: &ApiState,
    source: &str,
    advertisers: &Advertisers,
    may_see_campaigns: bool,
    ImpressionBatch { batch_id, items }: ImpressionBatch<'_>,
) -> Result<(StatusCode, Json<AcceptedImpressions>), Problem> {
    let is_rounded = matches!(&batch_id, Scalar::Number(number) if number.is_f64());
    let batch_id = batch_id.into_text();
    if is_rounded || !(1..=EVENT_ID_BYTES_MAX).contains(&batch_id.len()) {
        let detail = format!("batch_id must be a string of 1 to {EVENT_ID_BYTES_MAX} bytes, or a whole number");
        return Err(Problem::invalid(detail).at("batch_id"));
    }
    let full = "this node has reached its limit of batches in flight: try another node";
    let _slot = state.impression_slots.take().ok_or_else(|| Problem::new(ProblemKind::Overloaded, full))?;
    let reach = if source == ANONYMOUS { Reach::without_key(state.age_limits.anonymous_ms) } else { Reach::OF_BATCH };
    let mut read = read_items(state, &items, advertisers, reach, None).await?;
    let mut batch = read.take_batch(source, &batch_id);
    let is_refused = read.accepted == 0 && !items.is_empty();
    let mut stored = if is_refused { Stored::Conflicting } else { store(state, &batch).await? };
    if stored == Stored::Conflicting {
        // The catalogue or the time may judge the items of an unchanged batch otherwise by now.
        match counted_keys(state, &batch_key(source, &batch_id)).await {
            Ok(Some(counted)) => {
                read = read_items(state, &items, advertisers, Reach::OF_BATCH, Some(&counted)).await?;
                batch = read.take_batch(source, &batch_id);
                stored = store(state, &batch).await?;
            }
            Ok(None) => read = require_one(read)?,
            Err(unknown) => {
                // A batch that was valid once may have counted, so only one that never was is refused.
                require_one(read_items(state, &items, advertisers, Reach::OF_BATCH, None).await?)?;
                return Err(unknown);
            }
        }
    }
    match stored {
        Stored::New => IMPRESSIONS.with_label_values(&["batch"]).inc_by(batch.counts.values().sum()),
        Stored::Repeated => {}
        Stored::Conflicting => {
            let detail = "a batch with this batch_id and other counts was accepted before, so nothing of this one \
                counts: repeat a batch unchanged, and give new counts a new id";
            return Err(Problem::new(ProblemKind::AlreadyExists, detail).at("batch_id"));
        }
    }
    let accepted = AcceptedImpressions::of(state, read, &batch.counts, may_see_campaigns.then_some(advertisers));
    Ok((StatusCode::ACCEPTED, Json(AcceptedImpressions { duplicate: stored == Stored::Repeated, ..accepted })))
}

async fn store(state: &ApiState, batch: &Batch) -> Result<Stored, Problem> {
    let reports = configured(state.postgres.as_ref()).map_err(unavailable)?;
    store_in_time(reports, batch, state.clock.now_ms()).await.map_err(|reason| {
        let detail = format!("{reason}; the batch is not acknowledged: repeat it with the same batch_id");
        Problem::new(ProblemKind::NotReady, detail)
    })
}

async fn counted_keys(state: &ApiState, key: &str) -> Result<Option<CountedKeys>, Problem> {
    let reports = configured(state.postgres.as_ref()).map_err(unavailable)?;
    let tuples = within(STORE_DEADLINE, stored_batch(reports, key)).await.map_err(unavailable)?;
    let key_of = |row: CountRow<'_>| (row.ad_id, row.hour, row.publisher.to_owned());
    Ok(tuples.map(|tuples| CountRow::all_in(&tuples).map(key_of).collect()))
}

/// # Errors
/// Why the batch may not be stored, for an operator.
#[clicktally_proto::boxed]
pub async fn store_in_time(reports: &ReportStore, batch: &Batch, now_ms: UnixMillis) -> Result<Stored, String> {
    let today = Day::of(now_ms).ok_or("the clock shows no valid date")?;
    match tokio::time::timeout(STORE_DEADLINE, store_batch(reports, batch, today)).await {
        Ok(Err(DatabaseError::Archive(cause))) => Err(format!(
            "this node cannot write impressions to the archive ({cause}): every node that captures needs the cluster's \
             [archive] location, and the right to read and write impressions/ there"
        )),
        Ok(stored) => stored.map_err(|error| error.to_string()),
        Err(_) => Err(format!("PostgreSQL or the archive did not answer within {} s", STORE_DEADLINE.as_secs())),
    }
}
