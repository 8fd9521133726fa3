//! The parameters of a question about attribution.

use std::ops::Range;

use clicktally_attribution::Model;
use clicktally_attribution::goal::{GOAL_RULE, is_valid_goal};
use clicktally_capture::json_scalar::text_id;
use clicktally_database::catalog::advertiser;
use clicktally_database::reports::read::attribution::AttributionQuestion;
use clicktally_database::{Database, Day};
use clicktally_proto::identity::id_text::TextId;

use crate::access::principal::Tenant;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{unavailable, within};
use crate::queries::planned_rows::campaigns_of;
use crate::request::page::{Limit, read_cursor};
use crate::request::range::{RangeError, midnight_of, non_empty};
use crate::state::ApiState;
use crate::text_forms::query_parameters::Parameters;

pub(super) const ROWS_MAX: u32 = 10_000;

/// An advertiser that names no one means itself. Others look absent to it.
pub(crate) fn advertiser_of(state: &ApiState, tenant: Tenant, named: Option<&String>) -> Result<TextId, Problem> {
    let advertiser = match (named, tenant.0) {
        (Some(named), _) => text_id("advertiser_id", named).map_err(Problem::invalid)?,
        (None, Some(id)) => TextId { id, text: state.written(id) },
        (None, None) => return Err(Problem::invalid("advertiser_id is missing: GET /v1/advertisers lists them")),
    };
    if !tenant.sees(advertiser.id) {
        return Err(unknown(&advertiser));
    }
    state.require_own_id(&advertiser)?;
    Ok(advertiser)
}

/// Refuses an advertiser that is neither registered nor named by a campaign.
pub(crate) async fn require_known(state: &ApiState, database: &Database, named: &TextId) -> Result<(), Problem> {
    let registered = within(state.query_deadline, advertiser(database, named.id)).await.map_err(unavailable)?;
    if registered.is_none() && campaigns_of(state, named.id).is_empty() { Err(unknown(named)) } else { Ok(()) }
}

pub(crate) fn unknown(advertiser: &TextId) -> Problem {
    let detail = format!("there is no advertiser {}: GET /v1/advertisers lists them", advertiser.written());
    Problem::new(ProblemKind::NotFound, detail)
}

/// Never empty.
pub(super) fn days_of(parameters: &Parameters) -> Result<Range<Day>, RangeError> {
    let day = |name: &'static str| Day::of(midnight_of(parameters, name)?).ok_or(RangeError::Time(name));
    non_empty(day("from")?..day("to")?)
}

/// Empty for all conversions together.
pub(super) fn goal_of(parameters: &Parameters) -> Result<String, String> {
    let goal = parameters.get("goal").cloned().unwrap_or_default();
    if is_valid_goal(&goal) { Ok(goal) } else { Err(format!("goal {GOAL_RULE}")) }
}

pub(super) fn question_of(
    parameters: &Parameters,
    advertiser_id: u64,
    rows_default: u32,
) -> Result<AttributionQuestion, String> {
    let text = |name: &str, absent: &'static str| parameters.get(name).map_or(absent, String::as_str);
    let model = text("model", Model::Last.as_str());
    let models: Vec<&str> =
        Model::ALL.into_iter().map(Model::as_str).filter(|known| [*known, "all"].contains(&model)).collect();
    if models.is_empty() {
        return Err(format!("model must be {} or all", Model::ALL.map(Model::as_str).join(", ")));
    }
    let by_ad = match text("dimensions", "campaign") {
        "campaign" => false,
        "ad" | "campaign,ad" | "ad,campaign" => true,
        _ => return Err("dimensions must be campaign, or campaign,ad".to_owned()),
    };
    let after = read_cursor(parameters, |cursor| {
        let key: Option<Vec<i64>> = cursor.split_terminator('.').map(|part| part.parse().ok()).collect();
        key.filter(|key| key.len() == 3)
    });
    Ok(AttributionQuestion {
        advertiser_id,
        days: days_of(parameters).map_err(|error| error.to_string())?,
        goal: goal_of(parameters)?,
        models,
        by_ad,
        after: after.map_err(|error| error.to_string())?.unwrap_or_default(),
        rows_max: Limit { default: rows_default, max: ROWS_MAX }.of(parameters).map_err(|error| error.to_string())?,
    })
}

pub(super) fn cursor_of(key: &[i64]) -> String {
    key.iter().map(i64::to_string).collect::<Vec<_>>().join(".")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn question(name: &str, value: &str) -> Result<AttributionQuestion, String> {
        let pairs = [("from", "2026-12-01"), ("to", "2026-12-03"), (name, value)];
        question_of(&pairs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(), 7, 5)
    }

    #[test]
    fn a_wrong_parameter_is_named() {
        for (name, value) in [
            ("from", "2026-12-01T10:00:00Z"),
            ("to", "2026-12-01"),
            ("goal", "a\0"),
            ("model", "best"),
            ("dimensions", "country"),
            ("cursor", "1.2"),
            ("limit", "10001"),
        ] {
            let error = question(name, value).unwrap_err();
            assert!(error.contains(name), "{error}");
        }
        assert_eq!(question("cursor", &cursor_of(&[1, 2, 3])).unwrap().after, [1, 2, 3]);
        assert_eq!(question("cursor", "").unwrap().models, ["last"]);
        assert_eq!(question("model", "all").unwrap().models.len(), 5);
    }
}
