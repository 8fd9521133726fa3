//! An invoice as FOCUS 1.2 wants it, the table in which finance teams collect the costs of all their suppliers. It also
//! has the columns that FOCUS 1.0 demands, since most tools still check for them.
//!
//! The billed costs of an invoice, tax included, sum to its payable amount.

use std::io;

use chrono::{DateTime, Days, NaiveDate, NaiveTime, SecondsFormat, TimeDelta, TimeZone, Utc};
use chrono_tz::Tz;
use clicktally_proto::money::Micros;

use crate::invoice::{Invoice, InvoiceKind, Line};
use crate::item::{Item, items};
use crate::table::{self, Column, text};
use crate::totals::{Totals, price};

/// `item` is `None` for the tax.
struct Row<'a> {
    invoice: &'a Invoice,
    item: Option<Item<'a>>,
    billed_cost: String,
}

impl Row<'_> {
    fn of_line(&self, cell: impl FnOnce(&Line) -> String) -> String {
        self.line().map(cell).unwrap_or_default()
    }

    fn line(&self) -> Option<&Line> {
        self.item?.line()
    }

    fn is_adjustment(&self) -> bool {
        matches!(self.item, Some(Item::Adjustment(_)))
    }

    /// Clicks times their price, before the invoice is rounded. Tax and adjustments have no price.
    fn exact_cost(&self) -> String {
        self.line().map_or_else(
            || self.billed_cost.clone(),
            |line| {
                let amount = line.exact_micros();
                let sign = if amount > 0 { sign_of(self.invoice) } else { "" };
                format!("{sign}{}.{:06}", amount / 1_000_000, amount % 1_000_000)
            },
        )
    }

    fn clicks(&self) -> String {
        self.of_line(|line| {
            let clicks = line.clicks.billable;
            if clicks == 0 { clicks.to_string() } else { format!("{}{clicks}", sign_of(self.invoice)) }
        })
    }

    /// The first moment of the period, and the first after it.
    fn charge_period(&self) -> [String; 2] {
        let (from, to) = self.item.map_or((self.invoice.from, self.invoice.to), Item::days);
        period(from, to, self.invoice.time_zone)
    }

    fn billing_period(&self) -> [String; 2] {
        period(self.invoice.from, self.invoice.to, self.invoice.time_zone)
    }

    /// Whether it changes what an earlier invoice said.
    fn is_correction(&self) -> bool {
        self.invoice.corrects.is_some() || self.line().is_some_and(|line| line.to < self.invoice.from)
    }

    fn description(&self) -> String {
        let line = match self.item {
            None => return "VAT".to_owned(),
            Some(Item::Adjustment(adjustment)) => return text(&adjustment.text),
            Some(Item::Clicks(line)) => line,
        };
        let cause = line.cause.as_ref().map(|cause| format!(": {cause}")).unwrap_or_default();
        text(&format!("Clicks of {}{cause}", line.title()))
    }
}

fn none(_: &Row<'_>) -> String {
    String::new()
}

fn columns<'a>() -> [Column<Row<'a>>; 45] {
    [
        ("AvailabilityZone", none),
        ("BilledCost", |row| row.billed_cost.clone()),
        ("BillingAccountId", |row| text(&row.invoice.account)),
        ("BillingAccountName", |row| text(&row.invoice.buyer.name)),
        ("BillingCurrency", |row| row.invoice.currency.to_string()),
        ("BillingPeriodEnd", |row| row.billing_period()[1].clone()),
        ("BillingPeriodStart", |row| row.billing_period()[0].clone()),
        ("ChargeCategory", |row| match row.item {
            Some(Item::Clicks(_)) => "Usage".to_owned(),
            Some(Item::Adjustment(_)) => "Adjustment".to_owned(),
            None => "Tax".to_owned(),
        }),
        ("ChargeClass", |row| if row.is_correction() { "Correction" } else { "" }.to_owned()),
        ("ChargeDescription", Row::description),
        ("ChargeFrequency", |row| if row.is_adjustment() { "One-Time" } else { "Usage-Based" }.to_owned()),
        ("ChargePeriodEnd", |row| row.charge_period()[1].clone()),
        ("ChargePeriodStart", |row| row.charge_period()[0].clone()),
        ("CommitmentDiscountCategory", none),
        ("CommitmentDiscountId", none),
        ("CommitmentDiscountName", none),
        ("CommitmentDiscountStatus", none),
        ("CommitmentDiscountType", none),
        ("ConsumedQuantity", Row::clicks),
        ("ConsumedUnit", |row| row.of_line(|_| "Clicks".to_owned())),
        ("ContractedCost", Row::exact_cost),
        ("ContractedUnitPrice", |row| row.of_line(|line| price(line.price_micros))),
        ("EffectiveCost", |row| row.billed_cost.clone()),
        ("InvoiceId", |row| text(&row.invoice.number)),
        ("InvoiceIssuerName", |row| text(&row.invoice.seller.name)),
        ("ListCost", Row::exact_cost),
        ("ListUnitPrice", |row| row.of_line(|line| price(line.price_micros))),
        ("PricingCategory", |row| row.of_line(|_| "Standard".to_owned())),
        ("PricingQuantity", Row::clicks),
        ("PricingUnit", |row| row.of_line(|_| "Clicks".to_owned())),
        ("ProviderName", |row| text(&row.invoice.seller.name)),
        ("PublisherName", |row| text(&row.invoice.seller.name)),
        ("RegionId", none),
        ("RegionName", none),
        ("ResourceId", |row| row.of_line(|line| text(&line.campaign_id))),
        ("ResourceName", |row| row.of_line(|line| text(&line.title()))),
        ("ResourceType", |row| row.of_line(|_| "Campaign".to_owned())),
        ("ServiceCategory", |_| "Other".to_owned()),
        ("ServiceName", |_| "Advertising".to_owned()),
        ("ServiceSubcategory", |_| "Other (Other)".to_owned()),
        ("SkuId", |row| row.of_line(|_| "click".to_owned())),
        ("SkuPriceId", |row| row.of_line(|line| format!("click-{}", line.price_micros))),
        ("SubAccountId", none),
        ("SubAccountName", none),
        ("Tags", none),
    ]
}

/// # Errors
/// Only if memory is short.
pub fn write(invoice: &Invoice, totals: &Totals) -> io::Result<Vec<u8>> {
    let billed =
        |amount: Micros| totals.written(if invoice.kind == InvoiceKind::CreditNote { -amount } else { amount });
    let lines =
        items(invoice, totals).map(|(item, amount)| Row { invoice, item: Some(item), billed_cost: billed(amount) });
    let tax = (totals.tax > 0).then(|| Row { invoice, item: None, billed_cost: billed(totals.tax) });
    table::write(&columns(), lines.chain(tax))
}

fn sign_of(invoice: &Invoice) -> &'static str {
    if invoice.kind == InvoiceKind::CreditNote { "-" } else { "" }
}

fn period(from: NaiveDate, to: NaiveDate, time_zone: Tz) -> [String; 2] {
    [from, to + Days::new(1)].map(|day| beginning(day, time_zone).to_rfc3339_opts(SecondsFormat::Secs, true))
}

/// In some zones there are days that begin after midnight, because clocks are put forward then.
fn beginning(day: NaiveDate, time_zone: Tz) -> DateTime<Utc> {
    let midnight = day.and_time(NaiveTime::MIN);
    let hours = (0..).map(|hours| midnight + TimeDelta::hours(hours));
    let beginning = hours.take(48).find_map(|time| time_zone.from_local_datetime(&time).earliest());
    beginning.expect("no zone leaves out two days").to_utc()
}
