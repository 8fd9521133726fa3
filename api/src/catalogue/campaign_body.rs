//! A campaign in requests and answers, and its checks. Pure.

use std::sync::Arc;

use clicktally_capture::json_scalar::{Scalar, text_id};
use clicktally_proto::command::{CampaignTerms, PlannedTerms, StateAuthor, TermsFields};
use clicktally_proto::delivery::{CampaignState, Delivery};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::limits::{BUDGET_MICROS_MAX, PRICE_MICROS_MAX};
use clicktally_proto::money::{Micros, Money};
use clicktally_proto::text::time::format_time;
use clicktally_state::catalogue::Campaign;
use clicktally_state::group_state::GroupState;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::delivery_body::DeliveryBody;
use super::fields::{bounded_amount, invalid, own_id, own_name};
use super::stopped_body::StoppedBody;
use super::time_zone::begin_in;
use crate::problem::Problem;
use crate::text_forms::money_body::MoneyBody;

/// The terms of a campaign. Strings and amounts have upper limits, so that they can be stored and summed.
#[derive(Debug, Clone, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CampaignInput {
    /// Required with POST; with PUT it may be left out, or must equal the path.
    pub campaign_id: Option<Scalar>,
    pub advertiser_id: Scalar,
    pub name: Option<String>,
    pub cost_per_click: MoneyBody,
    pub budget: MoneyBody,
    /// The most that may be at risk beyond the budget before the budget lane pauses; default 0.
    pub tolerance: Option<MoneyBody>,
    /// With PUT: a future time at which the changed fields take effect. Until then the campaign keeps its terms, and may
    /// be edited. Terms that are planned for the same time are replaced. The request that creates a campaign may name a
    /// past time. A date or a time without an offset is in the campaign's time zone, or else in UTC. The time of the
    /// present terms means now.
    pub effective_from: Option<String>,
    /// When and how fast the campaign is shown. Without it, a campaign keeps what it has, and a new one is always
    /// shown.
    pub delivery: Option<DeliveryBody>,
    /// Changes nothing: it is here so that an answer can be sent back. Use the routes that pause, resume and archive.
    #[schema(value_type = Option<String>)]
    pub state: Option<CampaignState>,
    /// Changes nothing, as `state`.
    #[schema(value_type = Option<Object>)]
    pub stopped: Option<Value>,
    /// Changes nothing, as `state`. `If-Match` guards against concurrent changes.
    pub revision: Option<u64>,
    /// Changes nothing, as `state`.
    #[schema(value_type = Option<Vec<Object>>)]
    pub planned: Option<Vec<Value>>,
    /// Changes nothing, as `state`.
    pub stream_spend: Option<MoneyBody>,
    /// Changes nothing, as `state`.
    pub stream_clicks: Option<u64>,
    /// Changes nothing, as `state`.
    pub warnings: Option<Vec<String>>,
}

#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct CampaignOutput {
    pub campaign_id: String,
    #[serde(flatten)]
    pub terms: TermsOutput,
    /// Clicks counted by the stream at the prices in force then, including those that are given away. Never used for an invoice.
    pub stream_spend: MoneyBody,
    pub stream_clicks: u64,
    /// Also the ETag.
    pub revision: u64,
    /// Terms that come into force later, as things are now, in the order of their times.
    pub planned: Vec<TermsOutput>,
    /// active, paused or archived.
    #[schema(value_type = String)]
    pub state: CampaignState,
    /// Absent while the campaign is active, or if its author is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped: Option<StoppedBody>,
    /// For people, in the answer to a change: what needs attention, such as an unknown advertiser.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct TermsOutput {
    /// Clicks from this time on are billed by these terms.
    pub effective_from: String,
    pub advertiser_id: String,
    pub name: String,
    pub cost_per_click: MoneyBody,
    pub budget: MoneyBody,
    pub tolerance: MoneyBody,
    /// Null: the campaign is always shown. Planned terms with null leave it as it is.
    pub delivery: Option<DeliveryBody>,
    /// Only in planned terms: the fields that the plan sets, such as `budget` or `delivery.ends_at`. All others
    /// follow later edits. A plan without it replaces all terms.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes: Option<Vec<&'static str>>,
}

#[derive(Debug, Clone)]
pub struct Plan {
    pub terms: Arc<CampaignTerms>,
    /// `None`: the plan leaves the delivery as it is.
    pub delivery: Option<Arc<Delivery>>,
    /// `None`: the plan replaces all terms.
    pub fields: Option<TermsFields>,
}

/// What is planned for a campaign, in the order of its times.
pub fn planned_of(state: &GroupState, campaign_id: u64) -> Vec<Plan> {
    let plan = |terms: Arc<CampaignTerms>| {
        let key = PlannedTerms { campaign_id, effective_from_ms: terms.effective_from_ms };
        Plan { terms, delivery: state.planned_delivery(&key).cloned(), fields: state.planned_fields(&key) }
    };
    state.planned_terms(campaign_id).into_iter().map(plan).collect()
}

impl TermsOutput {
    pub(super) fn of(
        terms: &CampaignTerms,
        delivery: Option<&Delivery>,
        written: impl Fn(u64) -> String,
    ) -> TermsOutput {
        let money = |amount_micros: Micros| MoneyBody::from(Money { amount_micros, currency: terms.currency });
        TermsOutput {
            effective_from: format_time(terms.effective_from_ms),
            advertiser_id: written(terms.advertiser_id),
            name: terms.name.clone(),
            cost_per_click: money(terms.cost_per_click_micros),
            budget: money(terms.budget_micros),
            tolerance: money(terms.tolerance_micros),
            delivery: delivery.map(|delivery| DeliveryBody::of(delivery, terms.currency)),
            changes: None,
        }
    }
}

impl CampaignOutput {
    /// `written`: an id as its user writes it.
    pub fn of(
        campaign: &Campaign,
        delivery: Option<&Delivery>,
        planned: &[Plan],
        state: CampaignState,
        author: Option<&StateAuthor>,
        written: impl Fn(u64) -> String,
    ) -> CampaignOutput {
        let terms = &campaign.terms;
        CampaignOutput {
            campaign_id: written(terms.campaign_id),
            terms: TermsOutput::of(terms, delivery, &written),
            stream_spend: Money { amount_micros: campaign.spend_micros, currency: terms.currency }.into(),
            stream_clicks: campaign.clicks,
            revision: campaign.revision,
            planned: planned
                .iter()
                .map(|plan| TermsOutput {
                    changes: plan.fields.map(|fields| fields.names().collect()),
                    ..TermsOutput::of(&plan.terms, plan.delivery.as_deref(), &written)
                })
                .collect(),
            state,
            stopped: StoppedBody::of(state, author),
            warnings: Vec::new(),
        }
    }
}

/// Terms, and the texts of the ids in them.
#[derive(Debug, Clone)]
pub struct NamedTerms {
    pub terms: CampaignTerms,
    /// `None`: the campaign keeps what it has.
    pub delivery: Option<Delivery>,
    pub texts: Vec<TextId>,
    /// As the request has it.
    pub effective_from_ms: Option<UnixMillis>,
    /// When the request came.
    pub now_ms: UnixMillis,
    pub read: ReadBefore,
    /// The fields that a PATCH names. `None`: the request has all terms.
    pub fields: Option<TermsFields>,
}

/// What a request repeats of an earlier answer.
#[derive(Debug, Clone)]
pub struct ReadBefore {
    pub revision: Option<u64>,
    pub state: Option<CampaignState>,
    pub planned: Option<Vec<Value>>,
}

/// When new terms come into force.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Begin {
    Earlier,
    Now,
    Later,
}

impl NamedTerms {
    /// An answer that is sent back has the time of the terms that were read. That does not date the new ones back.
    ///
    /// # Errors
    /// The terms would replace others in the past.
    pub fn begin(&self, current: Option<&Campaign>) -> Result<Begin, String> {
        let Some(from_ms) = self.effective_from_ms else { return Ok(Begin::Now) };
        let named_revisions = [self.terms.expected_revision, self.read.revision];
        match current {
            Some(current) if from_ms == current.terms.effective_from_ms => Ok(Begin::Now),
            _ if from_ms > self.now_ms => Ok(Begin::Later),
            None => Ok(Begin::Earlier),
            Some(current) if named_revisions.iter().flatten().any(|named| *named != current.revision) => Ok(Begin::Now),
            Some(_) => Err(format!(
                "effective_from {} is not in the future, and only the first terms of a campaign can be dated back: \
                 leave it out for terms that hold from now on",
                format_time(from_ms)
            )),
        }
    }
}

impl CampaignInput {
    /// `path_id`: the id in the path of a PUT.
    ///
    /// # Errors
    /// Names the field that is wrong.
    pub fn into_terms(
        self,
        path_id: Option<TextId>,
        expected_revision: Option<u64>,
        now_ms: UnixMillis,
    ) -> Result<NamedTerms, Problem> {
        let campaign = own_id("campaign_id", path_id, self.campaign_id).map_err(invalid("campaign_id"))?;
        let advertiser = text_id("advertiser_id", &self.advertiser_id.into_text()).map_err(invalid("advertiser_id"))?;
        let name = own_name(self.name).map_err(invalid("name"))?;
        let zone = self.delivery.as_ref().map(|delivery| delivery.time_zone.as_str());
        let effective_from_ms = self.effective_from.as_deref().map(|text| begin_in(zone, text)).transpose();
        let effective_from_ms = effective_from_ms.map_err(invalid("effective_from"))?;
        let currency = self.budget.currency;
        clicktally_forms::codes::check_currency(currency).map_err(invalid("budget"))?;
        let amount = |field: &str, money: MoneyBody, max: Micros| {
            if money.currency != currency {
                let detail = format!("{field} is in {}, the budget in {currency}", money.currency);
                return Err(Problem::invalid(detail).at(field));
            }
            bounded_amount(field, money, max)
        };
        let terms = CampaignTerms {
            campaign_id: campaign.id,
            advertiser_id: advertiser.id,
            name,
            currency,
            cost_per_click_micros: amount("cost_per_click", self.cost_per_click, PRICE_MICROS_MAX)?,
            budget_micros: amount("budget", self.budget, BUDGET_MICROS_MAX)?,
            tolerance_micros: self.tolerance.map_or(Ok(0), |money| amount("tolerance", money, BUDGET_MICROS_MAX))?,
            effective_from_ms: effective_from_ms.unwrap_or(now_ms),
            expected_revision,
        };
        let delivery = self
            .delivery
            .map(|delivery| delivery.into_delivery(currency, terms.effective_from_ms, now_ms))
            .transpose()?;
        let texts = [campaign, advertiser].into_iter().filter(|id| !id.text.is_empty()).collect();
        let read = ReadBefore { revision: self.revision, state: self.state, planned: self.planned };
        Ok(NamedTerms { terms, delivery, texts, effective_from_ms, now_ms, read, fields: None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn terms(change: impl FnOnce(&mut serde_json::Value), path_id: Option<u64>) -> Result<CampaignTerms, String> {
        let path_id = path_id.map(|id| TextId { id, text: String::new() });
        let mut body = serde_json::json!({
            "campaign_id": "7", "advertiser_id": 3, "name": "spring",
            "cost_per_click": {"amount_micros": 500_000, "currency": "EUR"},
            "budget": {"amount_micros": 9_000_000, "currency": "EUR"},
        });
        change(&mut body);
        let input: CampaignInput = serde_json::from_value(body).map_err(|error| error.to_string())?;
        input.into_terms(path_id, None, 42).map(|named| named.terms).map_err(|problem| problem.detail)
    }

    #[test]
    fn terms_hold_what_was_sent_and_when() {
        let terms = terms(|_| {}, Some(7)).unwrap();
        assert_eq!((terms.campaign_id, terms.advertiser_id, terms.effective_from_ms), (7, 3, 42));
        assert_eq!((terms.cost_per_click_micros, terms.budget_micros, terms.tolerance_micros), (500_000, 9_000_000, 0));
    }

    #[test]
    fn terms_begin_at_the_time_that_they_name() {
        let from = |text: &str| terms(|body| body["effective_from"] = text.into(), None);
        assert_eq!(from("1970-01-01T00:00:00.043Z").unwrap().effective_from_ms, 43);
        assert_eq!(from("1970-01-02").unwrap().effective_from_ms, 86_400_000);
        assert_eq!(from("1970-01-01T00:00:00.041Z").unwrap().effective_from_ms, 41);
        for local in ["1970-01-02", "1970-01-02T00:00", "1970-01-02 00:00:00"] {
            assert_eq!(begin_in(Some("America/Los_Angeles"), local), Ok(86_400_000 + 8 * 3_600_000), "{local}");
        }
        assert_eq!(begin_in(Some("America/Los_Angeles"), "1970-01-02T00:00:00Z"), Ok(86_400_000));
        assert!(from("tomorrow").unwrap_err().contains("2027-01-01T00:00:00Z"));
    }

    #[test]
    fn only_first_terms_are_dated_back() {
        let current = Campaign { terms: terms(|_| {}, None).unwrap(), revision: 9, spend_micros: 0, clicks: 0 };
        let begin = |from_ms: u64, revision: Option<u64>, current| {
            let money = serde_json::json!({"amount_micros": 1, "currency": "EUR"});
            let body = serde_json::json!({
                "campaign_id": 7, "advertiser_id": 3, "cost_per_click": money, "budget": money,
                "effective_from": format_time(from_ms), "revision": revision,
            });
            serde_json::from_value::<CampaignInput>(body).unwrap().into_terms(None, None, 100).unwrap().begin(current)
        };
        assert_eq!(begin(7, None, None), Ok(Begin::Earlier));
        assert_eq!(begin(101, Some(9), Some(&current)), Ok(Begin::Later));
        assert_eq!(begin(42, None, Some(&current)), Ok(Begin::Now), "the time of the terms in force");
        assert_eq!(begin(7, Some(8), Some(&current)), Ok(Begin::Now), "an older answer is sent back");
        for revision in [None, Some(9)] {
            assert!(begin(7, revision, Some(&current)).unwrap_err().contains("only the first terms"));
        }
    }

    #[test]
    fn what_is_wrong_is_named() {
        assert!(terms(|_| {}, Some(8)).unwrap_err().contains("path"));
        assert!(
            terms(|body| body["cost_per_click"]["currency"] = "USD".into(), None)
                .unwrap_err()
                .contains("cost_per_click")
        );
        assert!(terms(|body| body["budget"]["amount_micros"] = (-1).into(), None).unwrap_err().contains("budget"));
        assert!(terms(|body| body["budget"]["currency"] = "euro".into(), None).unwrap_err().contains("currency"));
        for (field, max) in
            [("cost_per_click", PRICE_MICROS_MAX), ("budget", BUDGET_MICROS_MAX), ("tolerance", BUDGET_MICROS_MAX)]
        {
            let with = |micros: i64| {
                terms(|body| body[field] = serde_json::json!({"amount_micros": micros, "currency": "EUR"}), None)
            };
            assert!(with(max).is_ok());
            let refused = with(max + 1).unwrap_err();
            assert!(refused.contains(&field.replace('_', " ")), "{refused}");
            assert!(refused.ends_with(&format!("at most {}.00 EUR", max / 1_000_000)), "{refused}");
        }
        for name in ["spring\u{0}sale", "spring\nsale", "\u{7f}", "\u{9b}1m"] {
            let refused = terms(|body| body["name"] = name.into(), None).unwrap_err();
            assert!(refused.contains("name contains a control character"), "{refused}");
        }
        assert_eq!(terms(|body| body["name"] = "Été 🌞".into(), None).unwrap().name, "Été 🌞");
        assert_eq!(terms(|body| body["name"] = serde_json::Value::Null, None).unwrap().name, "", "null is absence");
        let text = terms(|body| body["budget"]["amount_micros"] = "9007199254740993".into(), None).unwrap_err();
        assert!(text.contains("budget must be at most"), "{text}");
        assert_eq!(terms(|body| body["budget"]["amount_micros"] = "42".into(), None).unwrap().budget_micros, 42);
        assert!(terms(|body| body["buget"] = 1.into(), None).unwrap_err().contains("buget"));
    }
}
