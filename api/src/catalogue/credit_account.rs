//! Reads an advertiser's account from PostgreSQL and the replicas, and reserves its raises. `credit_limit` has the rule.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_database::catalog::Advertiser;
use clicktally_database::catalog::credit_limit::{
    Raise, Reservations, billed_micros, booked_credit, credited_by_note, replace_reservations, reservations,
};
use clicktally_ports::books::CreditClaim;
use clicktally_proto::delivery::CampaignState;
use clicktally_proto::identity::ids::{AdvertiserId, CampaignId};
use clicktally_proto::money::{Currency, Micros, Money};

use super::campaign_pages::page_of;
use super::campaign_view::CampaignView;
use super::credit_limit::{CampaignSpend, Commitment, CreditAccount, RaiseDecision};
use super::fields::{PageRequest, in_units};
use super::postgres::database;
use crate::access::principal::Advertisers;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{unavailable, within};
use crate::state::ApiState;

/// What is left of an advertiser's credit, or by how much it is exceeded.
#[derive(Debug, Clone, Copy)]
pub(super) struct Credit {
    pub(super) available: Money,
    pub(super) exceeded: Option<Money>,
}

impl Credit {
    pub(super) fn warning(self, advertiser: &Advertiser) -> Option<String> {
        let exceeded = self.exceeded?;
        let (id, amount) = (&advertiser.written, in_units(exceeded.amount_micros, exceeded.currency));
        Some(format!(
            "the budgets and charges of advertiser '{id}' exceed its credit by {amount}, and its ads are still served: \
             lower a budget, or record a deposit"
        ))
    }
}

/// `None` without a credit limit. For people: the replicas may be a moment behind.
pub(super) async fn credit_of(api: &Arc<ApiState>, advertiser: &Advertiser) -> Result<Option<Credit>, Problem> {
    let Some(limit) = advertiser.credit_limit else { return Ok(None) };
    let Reservations { raises, .. } = reserved(api, advertiser.id).await?;
    let account = account(api, advertiser.id, limit, raises).await?;
    let money = |amount_micros| Money { amount_micros, ..limit };
    let exceeded = Some(account.exceeded_micros()).filter(|micros| *micros > 0).map(money);
    Ok(Some(Credit { available: money(account.available_micros()), exceeded }))
}

/// For a change that is committed, so a failure to read the credit only leaves it out of the answer.
pub(super) async fn credit_after_change(api: &Arc<ApiState>, advertiser: &Advertiser) -> Option<Credit> {
    credit_of(api, advertiser).await.unwrap_or_else(|problem| {
        tracing::warn!(advertiser = advertiser.id, ?problem, "the change is saved, but its answer lacks the credit");
        None
    })
}

/// Says so if the advertiser's budgets exceed its credit after a change. Only budgets stop ads.
pub(crate) async fn credit_warning(api: &Arc<ApiState>, advertiser: &Advertiser) -> Option<String> {
    credit_after_change(api, advertiser).await?.warning(advertiser)
}

/// How much of the deposits in `currency` may be refunded, with tax. Without a `limit` in that currency, only spend and
/// charges keep money back.
pub(crate) async fn free_deposit_micros(
    api: &Arc<ApiState>,
    advertiser: AdvertiserId,
    currency: Currency,
    limit: Option<Money>,
) -> Result<(Micros, CreditClaim), Problem> {
    let (account, claim) =
        current_account(api, advertiser, limit.unwrap_or(Money { amount_micros: 0, currency })).await?;
    let account = if limit.is_some() { account } else { account.without_budgets() };
    Ok((account.free_deposit_micros(), claim))
}

/// Refuses to pay out this much of a credit note, without tax, if budgets or charges need its credit.
pub(crate) async fn require_free_credit(
    api: &Arc<ApiState>,
    number: &str,
    net_micros: Micros,
) -> Result<Option<CreditClaim>, Problem> {
    let credited = within(api.query_deadline, credited_by_note(database(api)?, number)).await.map_err(unavailable)?;
    let Some((advertiser, limit)) = credited else { return Ok(None) };
    let (account, claim) = current_account(api, advertiser.id, limit).await?;
    let Some(exceeded_micros) = account.exceeded_after_payout(net_micros) else { return Ok(Some(claim)) };
    let detail = format!(
        "after this refund, budgets and charges would exceed the advertiser's credit by {}: refund less, or first lower \
         a budget, archive its campaign, or raise the credit limit",
        in_units(exceeded_micros, limit.currency)
    );
    Err(Problem::new(ProblemKind::BooksRefuse, detail).at("amount"))
}

/// Reserves a higher budget for a campaign in the currency of `limit`. Returns `false` if another edit came in between.
pub(super) async fn reserve(
    api: &Arc<ApiState>,
    current: &CampaignView,
    limit: Money,
    budget_micros: Micros,
) -> Result<bool, Problem> {
    let advertiser = current.campaign.terms.advertiser_id;
    let (account, CreditClaim { version, .. }) = current_account(api, advertiser, limit).await?;
    let raise = Raise { replaces: current.campaign.revision, budget_micros };
    match account.decide(current.campaign.terms.campaign_id, raise) {
        RaiseDecision::Reserve(raises) => {
            let database = database(api)?;
            let wanted = Reservations { version, raises };
            let replace = replace_reservations(database, api.cluster_id(), advertiser, &wanted);
            within(api.query_deadline, replace).await.map_err(unavailable)
        }
        RaiseDecision::Outdated => Ok(false),
        RaiseDecision::Beyond { excess_micros, pending } => {
            let mut detail = format!(
                "this budget exceeds the credit limit of {} by {}: lower another budget, pay an invoice or in \
                 advance, or ask the operator for a higher limit",
                in_units(limit.amount_micros, limit.currency),
                in_units(excess_micros, limit.currency)
            );
            if let Some(other) = pending.map(|other| api.written(other)) {
                detail =
                    format!("{detail}. An unconfirmed raise of campaign {other} counts until that campaign changes");
            }
            Err(Problem::new(ProblemKind::CreditShort, detail).at("budget"))
        }
    }
}

/// What each of these campaigns has spent and leased, without overdelivery.
pub(super) async fn used_micros(
    api: &ApiState,
    campaigns: &[CampaignView],
    currency: Currency,
) -> Result<Vec<Micros>, Problem> {
    let database = database(api)?;
    let ids: Vec<CampaignId> = campaigns.iter().map(|view| view.campaign.terms.campaign_id).collect();
    let billed = within(api.query_deadline, billed_micros(database, &ids, currency)).await.map_err(unavailable)?;
    let used = campaigns.iter().zip(ids).map(|(view, id)| -> Result<Micros, Problem> {
        let billed_micros = billed.get(&id).copied().unwrap_or(0);
        let spend = api.replica_of(id)?.read(|state| {
            // The spend and its free part must be of one moment.
            let campaign = state.campaign(id).unwrap_or(&view.campaign);
            CampaignSpend {
                spend_max_micros: if state.has_inherited_spend(campaign) {
                    campaign.terms.budget_micros
                } else {
                    Micros::MAX
                },
                spent_micros: state.spent_micros(campaign),
                billed_micros,
                leased_micros: state.leased_micros(id),
            }
        });
        Ok(spend.used_micros())
    });
    used.collect()
}

/// Reads the account for a decision that takes credit: a raise or a refund. The order makes sure that no raise is missed:
///
/// 1. Read the reservations. A raise that is no longer among them was decided before.
/// 2. Pass the barriers, so that the replicas show every such raise.
/// 3. Read the books and the replicas.
///
/// A raise or a refund after step 1 changes the version of the returned claim, so storing the decision then fails.
async fn current_account(
    api: &Arc<ApiState>,
    advertiser: AdvertiserId,
    limit: Money,
) -> Result<(CreditAccount, CreditClaim), Problem> {
    let Reservations { version, raises } = reserved(api, advertiser).await?;
    api.read_barriers().await?;
    let account = account(api, advertiser, limit, raises).await?;
    Ok((account, CreditClaim { advertiser_id: advertiser.cast_signed(), version }))
}

async fn reserved(api: &ApiState, advertiser: AdvertiserId) -> Result<Reservations, Problem> {
    let database = database(api)?;
    within(api.query_deadline, reservations(database, advertiser)).await.map_err(unavailable)
}

async fn account(
    api: &Arc<ApiState>,
    advertiser: AdvertiserId,
    limit: Money,
    raises: BTreeMap<CampaignId, Raise>,
) -> Result<CreditAccount, Problem> {
    let database = database(api)?;
    let booked = booked_credit(database, advertiser, limit.currency);
    let booked = within(api.query_deadline, booked).await.map_err(unavailable)?;
    let tax_basis_points = if booked.deposit_micros > 0 { tax_basis_points(api, advertiser).await? } else { 0 };
    let reader = Arc::clone(api);
    let read_all = move || page_of(&reader, &Advertisers::only(advertiser), None, PageRequest::ALL).0;
    let mut views = api.heavy_reads.run(read_all).await?;
    views.retain(|view| view.campaign.terms.currency == limit.currency);
    let used = used_micros(api, &views, limit.currency).await?;
    let campaigns = views.iter().zip(used).map(|(view, used_micros)| {
        let planned = view.planned.iter().map(|plan| plan.terms.budget_micros);
        let largest = planned.fold(view.campaign.terms.budget_micros, Micros::max);
        let budget_micros = (view.state != CampaignState::Archived).then_some(largest);
        (view.campaign.terms.campaign_id, Commitment { revision: view.campaign.revision, budget_micros, used_micros })
    });
    let campaigns = campaigns.collect();
    Ok(CreditAccount { limit_micros: limit.amount_micros, booked, tax_basis_points, campaigns, raises })
}

async fn tax_basis_points(api: &ApiState, advertiser: AdvertiserId) -> Result<u32, Problem> {
    let rate = tokio::time::timeout(api.query_deadline, api.books.tax_basis_points(advertiser)).await;
    let unread = || Problem::new(ProblemKind::DatabaseUnavailable, "the advertiser's tax cannot be read: try again");
    rate.ok().and_then(Result::ok).ok_or_else(unread)
}
