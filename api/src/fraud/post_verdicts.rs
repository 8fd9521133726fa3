//! `POST /v1/verdicts`: read, check, publish, answer.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use clicktally_capture::json_scalar::{Scalar, text_id};
use clicktally_proto::click_log::{OutRecord, VERDICTS};
use clicktally_proto::event_time::{EventTimeRules, UnixMillis};
use clicktally_proto::text::time::parse_time;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use prost::Message;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::problem::{ItemError, Problem, ProblemKind};
use crate::request::body_bytes::BodyBytes;
use crate::request::json_items::{cut_items, is_ndjson};
use crate::state::ApiState;

/// The most verdicts of one request.
const ITEMS_MAX: usize = 10_000;
/// 1990-01-01. The web has no older clicks, so an earlier time is a mistake, such as a date written as a number.
const EARLIEST_MS: UnixMillis = 631_152_000_000;

#[derive(Debug, Clone, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VerdictInput {
    /// As returned by `POST /v1/clicks`.
    pub click_id: Scalar,
    /// The event time of the click. It selects the day whose bill changes. A time that no click can have yet is
    /// refused.
    pub timestamp: Scalar,
    /// `valid`, `givt` (general invalid traffic) or `sivt` (sophisticated invalid traffic).
    pub verdict: String,
    /// The campaign of the click. It spares the other groups a search for the click. If it is wrong, no budget changes.
    pub campaign_id: Option<Scalar>,
    /// `scoring` (seconds after the click), `nightly` (a model that saw the whole day) or `review` (a person). Each
    /// overrules those before it. Default: `review`.
    pub tier: Option<String>,
    /// Free text, at most 1,024 bytes.
    pub reason: Option<String>,
    /// Who decided, such as a model with its version. At most 256 bytes.
    pub judge: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct AcceptedVerdicts {
    /// How many verdicts of this request are durable in the log now.
    pub accepted: usize,
    /// The items that were refused, and why. The others are not affected.
    pub errors: Vec<ItemError>,
}

/// Send verdicts on invalid traffic
///
/// Marks clicks as general invalid traffic (`givt`), sophisticated invalid traffic (`sivt`) or `valid`. The next
/// billing run of the click's day applies the verdict; a finalised day gets a credit or debit memo. The request is safe
/// to retry.
#[utoipa::path(
    post, path = "/v1/verdicts", tag = "verdicts",
    request_body(content = Vec<VerdictInput>, description = "One verdict, an array of up to 10,000, or one per line (application/x-ndjson)"),
    responses(
        (status = 202, description = "Durable in the log, except those listed under `errors`. The next billing run applies them; a finalised day gets a memo", body = AcceptedVerdicts),
        (status = 400, description = "No verdict of the request is valid", body = Problem),
        (status = 413, description = "More than 1 MiB (also decompressed) or more than 10,000 verdicts", body = Problem),
        (status = 503, description = "Not acknowledged; repeat the request", body = Problem),
    )
)]
pub async fn post_verdicts(
    State(state): State<Arc<ApiState>>,
    headers: HeaderMap,
    BodyBytes(body): BodyBytes,
) -> Result<(StatusCode, Json<AcceptedVerdicts>), Problem> {
    let now_ms = state.clock.now_ms();
    let rules = state.group_rules.of(&state.groups).unwrap_or(&[]);
    let newest_ms = rules.iter().map(|rules| rules.newest_ms(now_ms)).max();
    let newest_ms = newest_ms.unwrap_or_else(|| EventTimeRules::default().newest_ms(now_ms));
    let (mut records, mut errors) = (Vec::new(), Vec::new());
    for (index, item) in cut_items(&body, is_ndjson(&headers), ITEMS_MAX)?.into_iter().enumerate() {
        let read = serde_json::from_slice::<VerdictInput>(item).map_err(|error| (None, error.to_string()));
        match read.and_then(|input| input.into_verdict(now_ms, newest_ms)) {
            Ok(verdict) => records.push(record_of(&verdict)),
            Err((field, detail)) => errors.push(ItemError::new(index, field, ProblemKind::InvalidRequest, detail)),
        }
    }
    let accepted = records.len();
    state.publish("verdict", records, &errors).await?;
    Ok((StatusCode::ACCEPTED, Json(AcceptedVerdicts { accepted, errors })))
}

/// All verdicts on a click are in one partition, in their order.
fn record_of(verdict: &Verdict) -> OutRecord {
    let key = verdict.click_id.to_be_bytes().to_vec();
    OutRecord { topic: VERDICTS, partition: None, key, value: verdict.encode_to_vec() }
}

impl VerdictInput {
    /// `newest_ms`: the latest time with which a click is accepted now.
    ///
    /// # Errors
    /// The field that is wrong, and how.
    fn into_verdict(
        self,
        now_ms: UnixMillis,
        newest_ms: UnixMillis,
    ) -> Result<Verdict, (Option<&'static str>, String)> {
        let wrong = |field, detail: &str| (Some(field), detail.to_owned());
        let click_id = self.click_id.into_text().parse::<u64>().ok().filter(|id| *id > 0);
        let traffic = TrafficClass::ALL.into_iter().find(|class| class.as_str() == self.verdict);
        let tier = self.tier.as_deref().map_or(Some(VerdictTier::Review), VerdictTier::parse);
        let campaign = self.campaign_id.map(|id| text_id("campaign_id", &id.into_text())).transpose();
        let verdict = Verdict {
            click_id: click_id.ok_or_else(|| {
                wrong("click_id", "is not a valid click_id: send the one that POST /v1/clicks returned")
            })?,
            event_time_ms: parse_time(&self.timestamp.into_text())
                .filter(|time_ms| *time_ms >= EARLIEST_MS)
                .ok_or_else(|| wrong("timestamp", "is not a valid time: send the timestamp of the click"))?,
            traffic: traffic.ok_or_else(|| wrong("verdict", "must be valid, givt or sivt"))?.into(),
            tier: tier.ok_or_else(|| wrong("tier", "must be scoring, nightly or review"))?.into(),
            decided_at_ms: now_ms,
            reason: self.reason.unwrap_or_default(),
            judge: self.judge.unwrap_or_default(),
            campaign_id: campaign.map_err(|detail| (Some("campaign_id"), detail))?.map_or(0, |campaign| campaign.id),
            ..Verdict::default()
        };
        if verdict.event_time_ms > newest_ms {
            let detail =
                "is in the future: send the timestamp of the click, as RFC 3339 or epoch seconds (not milliseconds)";
            return Err(wrong("timestamp", detail));
        }
        verdict.check().map_err(|error| (None, error.to_string()))?;
        Ok(verdict)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Result<Verdict, (Option<&'static str>, String)> {
        serde_json::from_str::<VerdictInput>(json).unwrap().into_verdict(5, 1_797_933_600_000)
    }

    #[test]
    fn a_verdict_is_read_and_what_is_wrong_is_named() {
        let found = read(
            r#"{"click_id": "18446744073709551615", "timestamp": "2026-12-22T10:00:00Z", "verdict": "sivt", "judge": "m3"}"#,
        );
        let verdict = found.unwrap();
        assert_eq!((verdict.click_id, verdict.event_time_ms), (u64::MAX, 1_797_933_600_000));
        assert_eq!((verdict.traffic(), verdict.tier()), (TrafficClass::SophisticatedInvalid, VerdictTier::Review));
        assert_eq!(Verdict::read(&record_of(&verdict).value), Ok(verdict));
        let named =
            r#"{"click_id": 7, "timestamp": 1797933600, "verdict": "givt", "campaign_id": 9, "tier": "nightly"}"#;
        assert_eq!(read(named).map(|verdict| (verdict.campaign_id, verdict.tier())), Ok((9, VerdictTier::Nightly)));
        for (field, json) in [
            ("campaign_id", r#"{"click_id": 7, "timestamp": 1797933600, "verdict": "givt", "campaign_id": ""}"#),
            ("verdict", r#"{"click_id": 7, "timestamp": 1797933600, "verdict": "suspected_givt"}"#),
            ("click_id", r#"{"click_id": "click-7", "timestamp": 1797933600, "verdict": "givt"}"#),
            ("click_id", r#"{"click_id": 0, "timestamp": 1797933600, "verdict": "givt"}"#),
            ("timestamp", r#"{"click_id": 7, "timestamp": "today", "verdict": "givt"}"#),
            ("timestamp", r#"{"click_id": 7, "timestamp": 1797933601, "verdict": "givt"}"#),
            ("timestamp", r#"{"click_id": 7, "timestamp": 1797933600000, "verdict": "givt"}"#),
            ("timestamp", r#"{"click_id": 7, "timestamp": 20261222, "verdict": "givt"}"#),
            ("verdict", r#"{"click_id": 7, "timestamp": 1797933600, "verdict": "bad"}"#),
            ("tier", r#"{"click_id": 7, "timestamp": 1797933600, "verdict": "givt", "tier": "third"}"#),
        ] {
            assert_eq!(read(json).unwrap_err().0, Some(field), "{json}");
        }
    }
}
