//! What a DSP asks.

use clicktally_budget::compact::CAMPAIGNS_MAX;
use clicktally_capture::json_scalar::Scalar;
use clicktally_proto::identity::id_text::TextId;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use crate::state::recent_counts::Subject;

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SignalsRequest {
    /// 1 to 1,000 ids.
    campaign_ids: Option<Vec<Scalar>>,
    /// Instead of `campaign_ids`: 1 to 1,000 ids.
    ad_ids: Option<Vec<Scalar>>,
    /// Adds `metric` to each result.
    #[serde(default)]
    openrtb: bool,
}

#[derive(Debug)]
pub(super) struct SignalsQuery {
    pub(super) subject: Subject,
    pub(super) asked: Vec<TextId>,
    pub(super) wants_openrtb: bool,
}

impl SignalsQuery {
    /// # Errors
    /// Names the field, and says what is wrong.
    pub(super) fn read(body: &[u8]) -> Result<SignalsQuery, String> {
        let request: SignalsRequest = serde_json::from_slice(body)
            .map_err(|error| wrong_field(body).unwrap_or_else(|| format!("the body must be a JSON object: {error}")))?;
        let (subject, field, ids) = match (request.campaign_ids, request.ad_ids) {
            (Some(ids), None) => (Subject::Campaigns, "campaign_ids", ids),
            (None, Some(ids)) => (Subject::Ads, "ad_ids", ids),
            _ => return Err("give either campaign_ids or ad_ids".to_owned()),
        };
        if !(1..=CAMPAIGNS_MAX).contains(&ids.len()) {
            return Err(format!("{field} must hold 1 to {CAMPAIGNS_MAX} ids, and holds {}", ids.len()));
        }
        let read = |(index, id): (usize, Scalar)| {
            TextId::of(id.into_text()).map_err(|error| format!("{field}[{index}] {error}"))
        };
        let asked = ids.into_iter().enumerate().map(read).collect::<Result<_, _>>()?;
        Ok(SignalsQuery { subject, asked, wants_openrtb: request.openrtb })
    }
}

/// Reads each field alone, because serde does not name the field of a wrong value.
fn wrong_field(body: &[u8]) -> Option<String> {
    let fields: Map<String, Value> = serde_json::from_slice(body).ok()?;
    fields.into_iter().find_map(|(field, value)| {
        let error = serde_json::from_value::<SignalsRequest>(json!({ field.as_str(): value })).err()?;
        Some(format!("{field}: {error}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_request_is_refused_with_its_field() {
        let many = |count: usize| json!({"ad_ids": vec![7; count]}).to_string();
        assert_eq!(SignalsQuery::read(many(1_000).as_bytes()).unwrap().asked.len(), 1_000);
        for (body, told) in [
            ("{}", "either campaign_ids or ad_ids"),
            (r#"{"campaign_ids": [1], "ad_ids": [1]}"#, "either campaign_ids or ad_ids"),
            (r#"{"campaign_ids": []}"#, "campaign_ids must hold 1 to 1000 ids"),
            (many(1_001).as_str(), "ad_ids must hold 1 to 1000 ids, and holds 1001"),
            (r#"{"campaign_ids": "7"}"#, "campaign_ids: invalid type"),
            (r#"{"ad_ids": [null]}"#, "ad_ids: invalid type"),
            (r#"{"ad_ids": ["a", ""]}"#, "ad_ids[1] "),
            (r#"{"campaigns": [1]}"#, "campaigns: unknown field"),
            ("{", "must be a JSON object"),
        ] {
            let refused = SignalsQuery::read(body.as_bytes()).unwrap_err();
            assert!(refused.contains(told), "{refused}");
        }
    }
}
