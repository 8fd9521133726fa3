//! `GET /v1/invalid_clicks`: the invalid clicks of a campaign, with the class of each reason.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::header;
use axum::response::{AppendHeaders, IntoResponse, Response};
use clicktally_capture::json_scalar::text_id;
use clicktally_forms::typed_table::Cells::{self, Text};
use clicktally_forms::typed_table::to_csv;
use clicktally_ports::Unlisted;
use clicktally_ports::invalid_clicks::{InvalidClicks, ListPage, ListPlace, ListQuery, ListedClick};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::text::time::format_time;
use clicktally_proto::verdict::VerdictTier;
use serde::Serialize;
use utoipa::ToSchema;

use crate::access::principal::Tenant;
use crate::problem::{Problem, ProblemKind};
use crate::request::page::{Limit, read_cursor};
use crate::request::query::QueryParameters;
use crate::request::range::span_of;
use crate::state::ApiState;
use crate::text_forms::query_parameters::{Parameters, refuse_unknown};

const LIMIT: Limit = Limit { default: 1_000, max: 10_000 };
/// A CSV file is whole unless its caller asks for pages.
const CSV_LIMIT: Limit = Limit { default: 100_000, max: 100_000 };
/// It includes the wait for other callers' pages.
const DEADLINE: Duration = Duration::from_secs(60);

#[derive(Debug, Serialize, ToSchema)]
pub struct InvalidClickPage {
    /// By `timestamp`, then by `click_id`.
    pub items: Vec<InvalidClick>,
    /// The `cursor` of the next page; null on the last one. A page may be short or empty and still have a next one.
    pub next_cursor: Option<String>,
    /// The same as `next_cursor`.
    pub next: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct InvalidClick {
    /// As returned by `POST /v1/clicks`.
    pub click_id: String,
    /// Empty if the sender gave none.
    pub event_id: String,
    /// The event time of the click.
    pub timestamp: String,
    pub ad_id: String,
    /// Null if the click names none.
    pub publisher: Option<String>,
    /// ISO 3166-1. Null if it is not known.
    pub country: Option<String>,
    /// `givt` (general invalid traffic) or `sivt` (sophisticated invalid traffic).
    pub class: &'static str,
    /// `automated`, `unverified`, `listed`, `activity`, `origin`, `pattern`, `review` or `other`.
    pub reason: &'static str,
    /// False if the mark is only observed, so that the click is still billed.
    pub enforced: bool,
    /// `capture`, `scoring`, `nightly` or `review`. Advertisers do not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tier: Option<&'static str>,
    /// The name of the rule, or the judge's own text. Advertisers do not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

const COLUMNS: [(&str, Cells<InvalidClick>); 11] = [
    ("timestamp", Text(|click| Some(click.timestamp.clone()))),
    ("click_id", Text(|click| Some(click.click_id.clone()))),
    ("event_id", Text(|click| Some(click.event_id.clone()))),
    ("ad_id", Text(|click| Some(click.ad_id.clone()))),
    ("publisher", Text(|click| click.publisher.clone())),
    ("country", Text(|click| click.country.clone())),
    ("class", Text(|click| Some(click.class.to_owned()))),
    ("reason", Text(|click| Some(click.reason.to_owned()))),
    ("enforced", Text(|click| Some(click.enforced.to_string()))),
    ("tier", Text(|click| click.tier.map(str::to_owned))),
    ("detail", Text(|click| click.detail.clone())),
];

/// List the invalid clicks of a campaign
///
/// Returns each click that capture, a scorer, the nightly run or a person has marked, once, unless a higher verdict
/// calls it valid. A verdict shows as soon as it is in the log. The answer is read from the raw clicks, so it may take
/// seconds.
#[utoipa::path(
    get, path = "/v1/invalid_clicks", tag = "fraud",
    params(
        ("campaign_id" = String, Query),
        ("from" = String, Query, description = "a day such as 2026-12-01, in UTC, or a time; inclusive"),
        ("to" = String, Query, description = "exclusive; at most 31 days later"),
        ("limit" = Option<u32>, Query, description = "1 to 10,000, default 1,000; for CSV up to 100,000, which is the default"),
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page, or empty for the first. CSV is paged only with this parameter, and then has the header Next-Cursor while rows follow"),
        ("format" = Option<String>, Query, description = "json or csv"),
    ),
    responses(
        (status = 200, content((InvalidClickPage = "application/json"), (String = "text/csv"))),
        (status = 404, description = "The advertiser has no such campaign", body = Problem),
        (status = 409, description = "The range has too many clicks or verdicts, or the CSV too many rows; the problem says what fits", body = Problem),
        (status = 503, description = "The archive or the log cannot be read, or not in time", body = Problem),
    )
)]
pub async fn list_invalid_clicks(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    QueryParameters(parameters): QueryParameters,
) -> Result<Response, Problem> {
    let rules = state.group_rules.of(&state.groups).and_then(<[_]>::first).copied().unwrap_or_default();
    let is_csv = match parameters.get("format").map(String::as_str) {
        None | Some("json") => false,
        Some("csv") => true,
        Some(_) => return Err(Problem::invalid("format must be json or csv")),
    };
    let limit = if is_csv { CSV_LIMIT } else { LIMIT };
    let (campaign, question) = question_of(&parameters, limit, rules.max_ahead_ms).map_err(Problem::invalid)?;
    if !state.shows(tenant, question.campaign_id) {
        return Err(Problem::new(ProblemKind::NotFound, "there is no such campaign: GET /v1/campaigns lists yours"));
    }
    state.require_own_id(&campaign)?;
    let is_whole = is_csv && !parameters.contains_key("cursor");
    let listing = read(state.invalid_clicks.as_ref(), question, is_whole);
    let page = tokio::time::timeout(DEADLINE, listing).await.map_err(|_| {
        let detail = format!("reading the clicks took longer than {} s: ask for a shorter range", DEADLINE.as_secs());
        Problem::new(ProblemKind::HistoryUnavailable, detail)
    })?;
    let page = page.map_err(|unlisted| problem_of(unlisted, tenant))?;
    // A download must not be cut in silence.
    if let Some((time_ms, _)) = page.next.filter(|_| is_whole) {
        let to = format_time(time_ms);
        let detail =
            format!("the file would have too many rows: ask with to={to}, or send an empty cursor to get pages");
        return Err(Problem::new(ProblemKind::LimitReached, detail));
    }
    let next = page.next.map(|(time_ms, click_id)| format!("{time_ms}.{click_id}"));
    let items: Vec<InvalidClick> = page.items.into_iter().map(|click| item_of(click, tenant)).collect();
    if !is_csv {
        return Ok(Json(InvalidClickPage { items, next_cursor: next.clone(), next }).into_response());
    }
    let file = "attachment; filename=\"invalid-clicks.csv\"";
    let headers = [(header::CONTENT_TYPE, "text/csv; charset=utf-8"), (header::CONTENT_DISPOSITION, file)];
    Ok((headers, AppendHeaders(next.map(|next| ("next-cursor", next))), csv_of(&items, tenant)?).into_response())
}

/// One page. `is_whole`: and those behind it, until the range ends or an item does not fit.
async fn read(list: &dyn InvalidClicks, question: ListQuery, is_whole: bool) -> Result<ListPage, Unlisted> {
    let mut all = list.page(question.clone()).await?;
    while let Some(from) = all.next.filter(|_| is_whole && all.items.len() < question.items_max) {
        let page = list.page(ListQuery { from, items_max: question.items_max - all.items.len(), ..question }).await?;
        all.items.extend(page.items);
        all.next = page.next;
    }
    Ok(all)
}

fn question_of(parameters: &Parameters, limit: Limit, max_ahead_ms: u64) -> Result<(TextId, ListQuery), String> {
    refuse_unknown(parameters, &["campaign_id", "from", "to", "limit", "cursor", "format"])
        .map_err(|error| error.to_string())?;
    let campaign = parameters.get("campaign_id").ok_or("campaign_id is required: the list is of one campaign")?;
    let campaign = text_id("campaign_id", campaign)?;
    let span = span_of(parameters).map_err(|error| error.to_string())?;
    let limit = limit.of(parameters).map_err(|error| error.to_string())?;
    let from = read_cursor(parameters, |text| parse_cursor(text).filter(|(time_ms, _)| span.contains(time_ms)));
    let from = from.map_err(|error| error.to_string())?.unwrap_or((span.start, 0));
    let (campaign_id, items_max) = (campaign.id, limit as usize);
    Ok((campaign, ListQuery { campaign_id, from, to_ms: span.end, max_ahead_ms, items_max }))
}

fn parse_cursor(text: &str) -> Option<ListPlace> {
    let (time_ms, click_id) = text.split_once('.')?;
    Some((time_ms.parse().ok()?, click_id.parse().ok()?))
}

fn item_of(click: ListedClick, tenant: Tenant) -> InvalidClick {
    let ListedClick { click_id, event_id, event_time_ms, ad_id, publisher, country, mark } = click;
    let is_staff = tenant.0.is_none();
    InvalidClick {
        click_id: click_id.to_string(),
        event_id,
        timestamp: format_time(event_time_ms),
        ad_id,
        publisher: Some(publisher).filter(|publisher| !publisher.is_empty()),
        country: Some(country).filter(|country| !country.is_empty()),
        class: mark.class.as_str(),
        reason: mark.group(),
        enforced: mark.is_enforced,
        tier: is_staff.then(|| mark.tier.map_or("capture", VerdictTier::as_str)),
        detail: is_staff.then_some(mark.reason),
    }
}

fn csv_of(items: &[InvalidClick], tenant: Tenant) -> Result<Vec<u8>, Problem> {
    let is_shown = |name: &str| tenant.0.is_none() || !matches!(name, "tier" | "detail");
    let columns: Vec<_> = COLUMNS.into_iter().filter(|column| is_shown(column.0)).collect();
    to_csv(&columns, items).map_err(|error| Problem::new(ProblemKind::NotReady, error.to_string()))
}

fn problem_of(unlisted: Unlisted, tenant: Tenant) -> Problem {
    match unlisted {
        Unlisted::TooLarge { fitting_to_ms } => {
            let remedy = match fitting_to_ms.map(format_time) {
                Some(to) => format!("ask with to={to}, and then for the rest"),
                None => "a shorter range has too, so an operator must search with `clicktally query`".to_owned(),
            };
            let detail = format!("the range has more clicks or verdicts than one request may read: {remedy}");
            Problem::new(ProblemKind::LimitReached, detail)
        }
        Unlisted::Unavailable(cause) => {
            tracing::warn!(%cause, "invalid clicks cannot be listed");
            // The cause may name hosts and files.
            let cause = if tenant.0.is_none() { cause.to_string() } else { "try again later".to_owned() };
            Problem::new(ProblemKind::HistoryUnavailable, format!("the raw clicks cannot be read: {cause}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use clicktally_ports::invalid_clicks::Mark;
    use clicktally_proto::verdict::TrafficClass;
    use serde_json::json;

    use super::*;

    fn asked(query: &str) -> Result<ListQuery, String> {
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        question_of(&pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(), LIMIT, 0)
            .map(|(_, query)| query)
    }

    #[test]
    fn a_cursor_moves_the_start_within_its_range_and_a_wrong_question_is_told_why() {
        let day = "campaign_id=7&from=1970-01-02&to=1970-01-03";
        assert_eq!(asked(day).map(|asked| (asked.from, asked.to_ms)), Ok(((86_400_000, 0), 172_800_000)));
        assert_eq!(asked(&format!("{day}&cursor=86400001.5")).map(|asked| asked.from), Ok((86_400_001, 5)));
        for (query, told) in [
            (format!("{day}&cursor=5.5"), "cursor must"),
            (format!("{day}&limit=0"), "limit must"),
            (format!("{day}&user_id=1"), "parameter 'user_id'"),
            ("from=1&to=2".to_owned(), "campaign_id is required"),
            ("campaign_id=7&from=2&to=2".to_owned(), "from must be before"),
            ("campaign_id=7&from=1800000000000&to=1800000000001".to_owned(), "from must be a day"),
            ("campaign_id=7&from=2026-01-01&to=2026-03-01".to_owned(), "to may be at most"),
        ] {
            let error = asked(&query).unwrap_err();
            assert!(error.starts_with(told), "{query}: {error}");
        }
    }

    #[test]
    fn an_advertiser_gets_the_class_of_a_reason_and_never_the_text_of_a_judge() {
        let reason = "over 100 a minute from 203.0.113.9".to_owned();
        let (class, tier) = (TrafficClass::SophisticatedInvalid, Some(VerdictTier::Review));
        let mark = Mark { class, tier, reason: reason.clone(), is_enforced: true };
        let click = ListedClick {
            click_id: u64::MAX,
            event_id: "e".to_owned(),
            event_time_ms: 1_000,
            ad_id: "7".to_owned(),
            publisher: "=1+1".to_owned(),
            country: String::new(),
            mark,
        };
        let expected = json!({
            "click_id": "18446744073709551615", "event_id": "e", "timestamp": "1970-01-01T00:00:01Z",
            "ad_id": "7", "publisher": "=1+1", "country": null, "class": "sivt", "reason": "review", "enforced": true,
        });
        assert_eq!(json!(item_of(click.clone(), Tenant(Some(7)))), expected);
        let csv = csv_of(&[item_of(click.clone(), Tenant(Some(7)))], Tenant(Some(7))).unwrap();
        let expected = "timestamp,click_id,event_id,ad_id,publisher,country,class,reason,enforced\n\
            1970-01-01T00:00:01Z,18446744073709551615,e,7,'=1+1,,sivt,review,true\n";
        assert_eq!(String::from_utf8(csv).unwrap(), expected);
        assert_eq!(item_of(click, Tenant(None)).detail, Some(reason));
    }

    /// Three pages without an item, as those of many valid clicks are.
    struct ShortPages;

    #[async_trait::async_trait]
    impl InvalidClicks for ShortPages {
        async fn page(&self, query: ListQuery) -> Result<ListPage, Unlisted> {
            Ok(ListPage { items: Vec::new(), next: (query.from.0 < 2).then_some((query.from.0 + 1, 0)) })
        }
    }

    #[tokio::test]
    async fn a_whole_file_goes_on_behind_a_short_page() {
        let question = asked("campaign_id=7&from=0&to=60").unwrap();
        assert_eq!(read(&ShortPages, question.clone(), false).await.unwrap().next, Some((1, 0)));
        assert_eq!(read(&ShortPages, question, true).await.unwrap().next, None);
    }
}
