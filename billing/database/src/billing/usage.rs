//! What a bill is computed from, and what it hands over to the budgets.

use std::collections::BTreeMap;

use clicktally_proto::account::{Amounts, Line};
use clicktally_proto::delivery::LocalDay;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::AdId;
use clicktally_proto::money::{Currency, Micros};
use clicktally_proto::signed_price::SignedPrice;
use serde::{Deserialize, Serialize};

/// Distinct clicks that a campaign has on one day at one price, under one revision of its terms; revision 0 for none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    pub campaign_id: i64,
    pub terms_revision: i64,
    /// The signed price of the clicks; `None` if they cost the price of the terms. A bill has only signed prices below
    /// that price.
    pub signed_price: Option<SignedPrice>,
    /// The clicks' day in the campaign's time zone. `None` if the campaign has no delivery, or if this is the sum over
    /// its local days.
    pub local_day: Option<LocalDay>,
    /// A budget pays for all clicks of the usage at this minute and ad. A sum has those of its first part.
    pub minute: Minute,
    pub ad_id: AdId,
    /// Number of valid clicks.
    pub clicks: u64,
    pub invalid_clicks: u64,
    /// The valid clicks that were imported, or arrived more than the allowed lateness after the end of their window.
    pub late_clicks: u64,
    /// The invalid clicks that were valid at capture.
    pub given_back_clicks: u64,
}

impl Usage {
    pub fn line(&self) -> LineKey {
        (self.campaign_id, self.terms_revision, self.signed_price)
    }

    /// Adds the clicks of the other usage, and keeps the place of this one.
    pub fn add_clicks(&mut self, more: &Usage) {
        self.clicks += more.clicks;
        self.invalid_clicks += more.invalid_clicks;
        self.late_clicks += more.late_clicks;
        self.given_back_clicks += more.given_back_clicks;
    }
}

/// The key of a line on a day's bill: a campaign, a revision of its terms, and an optional signed price.
pub type LineKey = (i64, i64, Option<SignedPrice>);

/// The order in which a budget pays for the clicks under one revision of terms.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ClickOrder {
    #[default]
    ByTime,
    /// The dearest clicks first. A day that became final before the upgrade keeps this order, and so its amounts.
    ByPrice,
}

/// What the documents of all other days bill a campaign in one currency, and what numbered invoices have given away of
/// the day being billed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BilledElsewhere {
    pub earlier_micros: Micros,
    /// (Terms revision, amount) of later days, in order of day and revision. A rerun of an earlier day finds them.
    pub later: Vec<(i64, Micros)>,
    /// What the neighbouring days bill for local days that reach into this one.
    pub local_days: BTreeMap<LocalDay, Micros>,
    /// The part of those amounts that later days bill.
    pub later_local_days: BTreeMap<LocalDay, Micros>,
    /// Clicks of this day that were invoiced as given away, by terms revision and price.
    pub given_away: BTreeMap<(i64, Micros), u64>,
}

/// What other days bill, by campaign and currency.
pub type BilledByCampaign = BTreeMap<(i64, Currency), BilledElsewhere>;

/// The bill of a campaign for one day in one currency, as its budget takes it over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DayAccount {
    pub campaign_id: i64,
    pub currency: Currency,
    pub amounts: Amounts,
    /// The lines in the order of [`Line::rank`], each with what it bills.
    pub lines: Vec<(Line, Micros)>,
}
