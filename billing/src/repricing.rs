//! What a past period would have cost at other terms. Reads what the batch found, and changes nothing.

use std::collections::BTreeMap;

use clicktally_database::Database;
use clicktally_database::billing::{PastUsage, past_usage};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::money::{Micros, Money, price_of};
use clicktally_proto::signed_price::click_price;
use serde::Serialize;

use crate::error::{BillingError, bigint};
use crate::period::Period;

/// Other terms for a campaign, from the period's first day on. What is absent stays as it was.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OtherTerms {
    /// The campaign's id as users write it.
    pub campaign_id: String,
    pub cost_per_click_micros: Option<Micros>,
    pub budget_micros: Option<Micros>,
}

/// The actual and the simulated bill of one campaign in one currency.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RepricedCampaign {
    pub campaign_id: String,
    /// Distinct valid clicks of the period.
    pub clicks: u64,
    pub billed_clicks: u64,
    pub billed: String,
    pub would_bill_clicks: u64,
    pub would_bill: String,
    pub difference: String,
}

/// # Errors
/// `OtherTerms` for a campaign that is named twice, has no such id, or an amount below zero; `Overflow`.
#[clicktally_proto::boxed]
pub async fn reprice(
    database: &Database,
    period: Period,
    terms: &[OtherTerms],
) -> Result<Vec<RepricedCampaign>, BillingError> {
    let mut by_id: BTreeMap<i64, &OtherTerms> = BTreeMap::new();
    for other in terms {
        let wrong = |detail: &str| BillingError::OtherTerms(other.campaign_id.clone(), detail.to_owned());
        let id = TextId::of(&other.campaign_id).map_err(|error| wrong(&error.to_string()))?.id;
        if [other.cost_per_click_micros, other.budget_micros].into_iter().flatten().any(|micros| micros < 0) {
            return Err(wrong("an amount is below zero"));
        }
        if by_id.insert(bigint(id, "campaign id")?, other).is_some() {
            return Err(wrong("it is named twice"));
        }
    }
    let campaigns: Vec<i64> = by_id.keys().copied().collect();
    let usage = past_usage(database, period.first(), period.last(), &campaigns).await?;
    let of_one = |a: &PastUsage, b: &PastUsage| (a.campaign_id, a.currency) == (b.campaign_id, b.currency);
    let campaigns = Vec::from_iter(usage.chunk_by(of_one).map(|usage| (usage, by_id[&usage[0].campaign_id])));
    for (_, other) in campaigns.iter().filter(|(usage, other)| lacks_signed_prices(usage, other)) {
        tracing::warn!(
            campaign_id = other.campaign_id,
            "a bill at the price 0 keeps no signed prices, so all of its clicks get the simulated price"
        );
    }
    campaigns.into_iter().map(|(usage, other)| repriced(usage, other)).collect()
}

/// Whether a day was billed at the price 0. It kept no signed prices, so all its clicks get the other price.
pub fn lacks_signed_prices(usage: &[PastUsage], other: &OtherTerms) -> bool {
    let is_free = |day: &PastUsage| day.price_micros == 0 && day.signed_price.is_none();
    other.cost_per_click_micros > Some(0) && usage.iter().any(is_free)
}

/// Simulates one campaign's bill. `usage` holds all its days in one currency, in order. The budget pays for the
/// earliest clicks.
pub fn repriced(usage: &[PastUsage], other: &OtherTerms) -> Result<RepricedCampaign, BillingError> {
    let overflow = || BillingError::Overflow("an amount");
    let (mut would_bill_clicks, mut would_bill) = (0_u64, 0_i64);
    for day in usage {
        let price = other.cost_per_click_micros.map_or(day.price_micros, |most| click_price(day.signed_price, most));
        let budget = other.budget_micros.unwrap_or(day.budget_micros);
        let left = budget.saturating_sub(day.billed_before_micros).saturating_sub(would_bill).max(0);
        // Clicks at a price of 0 always fit the budget.
        let clicks = day.clicks.min(left.checked_div(price).map_or(u64::MAX, i64::unsigned_abs));
        would_bill_clicks += clicks;
        would_bill = would_bill.checked_add(price_of(clicks, price).ok_or_else(overflow)?).ok_or_else(overflow)?;
    }
    let billed = usage.iter().try_fold(0_i64, |sum, day| sum.checked_add(day.amount_micros)).ok_or_else(overflow)?;
    let money = |amount_micros| Money { amount_micros, currency: usage[0].currency }.to_string();
    Ok(RepricedCampaign {
        campaign_id: other.campaign_id.clone(),
        clicks: usage.iter().map(|day| day.clicks).sum(),
        billed_clicks: usage.iter().map(|day| day.billed_clicks).sum(),
        billed: money(billed),
        would_bill_clicks,
        would_bill: money(would_bill),
        difference: money(would_bill - billed),
    })
}
