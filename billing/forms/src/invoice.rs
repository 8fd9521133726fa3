//! The content of an invoice, independent of its file format.

use chrono::NaiveDate;
use chrono_tz::Tz;
use clicktally_proto::money::{Currency, Micros};
use serde::de::value::{self, StrDeserializer};
use serde::{Deserialize, Serialize};

use crate::codes::is_tax_rate;
use crate::credited::Credited;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InvoiceKind {
    Invoice,
    /// A document that gives money back. Its clicks and amounts are written without a sign.
    CreditNote,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invoice {
    pub kind: InvoiceKind,
    /// The invoice number. Numbers have no gaps within a series.
    pub number: String,
    pub issued_on: NaiveDate,
    pub due_on: NaiveDate,
    /// First day of the billed period. Both `from` and `to` are inclusive.
    pub from: NaiveDate,
    pub to: NaiveDate,
    /// The time zone of the invoice's days.
    pub time_zone: Tz,
    pub currency: Currency,
    pub seller: Party,
    pub buyer: Party,
    /// The advertiser's id.
    pub account: String,
    /// The number of the invoice that this one corrects.
    pub corrects: Option<String>,
    /// What earlier credit notes have credited of the corrected invoice.
    #[serde(default)]
    pub credited_before: Credited,
    pub tax: TaxRule,
    pub lines: Vec<Line>,
    pub evidence: Option<Evidence>,
    /// The decimals of its amounts, so that a change of ISO 4217 changes no issued invoice. `None`: an earlier build
    /// issued it.
    #[serde(default)]
    pub decimals: Option<u32>,
    #[serde(default)]
    pub payment: Option<Payment>,
    /// The buyer's own reference, by which it routes the invoice.
    #[serde(default)]
    pub buyer_reference: Option<String>,
    /// Fees and goodwill, which follow the lines in every format. No proof covers them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub adjustments: Vec<Adjustment>,
    /// The amount, with tax, that deposits and credit notes paid when the invoice was issued.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prepaid_micros: Option<Micros>,
}

impl Invoice {
    /// The adjustment that the forms show as this line, counted from 1.
    pub fn adjustment_at(&self, line: usize) -> Option<&Adjustment> {
        self.adjustments.get(line.checked_sub(self.lines.len() + 1)?)
    }
}

/// An amount that finance has added, such as a fee or goodwill.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adjustment {
    pub adjustment_id: String,
    pub text: String,
    /// When it was recorded.
    pub on: NaiveDate,
    /// What it adds to the net amount of its document, in whole units of the invoice. So goodwill is below zero on an
    /// invoice, and above zero on a credit note.
    pub amount_micros: Micros,
}

/// Payment instructions. An empty string means that the field is absent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Payment {
    pub iban: String,
    pub bic: String,
    pub text: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Party {
    pub name: String,
    pub street: String,
    pub city: String,
    pub postal_code: String,
    /// ISO 3166-1, two letters.
    pub country: String,
    /// The VAT id with its country prefix, such as `DE123456789`.
    pub vat_id: Option<String>,
}

/// Why a tax is due or not, as EN 16931 names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TaxCategory {
    Standard,
    /// The buyer pays the tax. Both parties have a VAT id.
    ReverseCharge,
    /// The law exempts this sale.
    Exempt,
    /// The law treats this sale as an export.
    Export,
    /// The seller is not subject to the tax, or the service is supplied outside its tax area.
    OutOfScope,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaxRule {
    pub category: TaxCategory,
    /// The rate in hundredths of a percent. Only [`TaxCategory::Standard`] has a rate.
    pub rate_basis_points: u32,
}

impl TaxRule {
    /// The rule that an operator has set for a buyer.
    ///
    /// # Errors
    /// Names the field that is wrong, and what it may be.
    pub fn chosen(category: &str, rate_basis_points: Option<u32>) -> Result<TaxRule, String> {
        let category = TaxCategory::deserialize(StrDeserializer::<value::Error>::new(category))
            .map_err(|_| "tax.category must be standard, reverse_charge, exempt, export or out_of_scope")?;
        match (category, rate_basis_points) {
            (TaxCategory::Standard, Some(rate_basis_points)) if is_tax_rate(rate_basis_points) => {
                Ok(TaxRule { category, rate_basis_points })
            }
            (TaxCategory::Standard, _) => {
                Err("tax.rate_basis_points must be 0, or 50 to 10000: 1900 is 19 %".to_owned())
            }
            (_, None | Some(0)) => Ok(TaxRule { category, rate_basis_points: 0 }),
            _ => Err("only the tax category standard has a rate: leave tax.rate_basis_points out".to_owned()),
        }
    }
}

/// Clicks of one campaign at one price.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    /// The campaign's id as users write it.
    pub campaign_id: String,
    pub name: String,
    /// When the clicks happened, both inclusive. Late clicks are of an earlier period than their invoice.
    pub from: NaiveDate,
    pub to: NaiveDate,
    /// The insertion order under which the buyer books the campaign.
    pub insertion_order: Option<String>,
    pub line_item: Option<String>,
    /// An explanation of the line, such as why its clicks were given away, or which invoice a late line corrects.
    pub cause: Option<String>,
    pub clicks: Clicks,
    pub price_micros: Micros,
}

impl Line {
    /// What a document calls the line. It is never blank, although a campaign needs no name.
    pub fn title(&self) -> String {
        if self.name.trim().is_empty() { format!("Campaign {}", self.campaign_id) } else { self.name.clone() }
    }

    /// The line's amount before rounding to the currency's smallest unit.
    pub fn exact_micros(&self) -> i128 {
        i128::from(self.clicks.billable) * i128::from(self.price_micros)
    }
}

/// A line's click counts, in the categories of the Media Rating Council.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clicks {
    pub duplicates: u64,
    /// General invalid traffic (GIVT): found by rules that hold for each click, such as lists of known robots.
    pub general_invalid: u64,
    /// Sophisticated invalid traffic (SIVT): found by comparing clicks.
    pub sophisticated_invalid: u64,
    pub billable: u64,
}

impl Clicks {
    /// All measured clicks.
    pub fn gross(&self) -> u64 {
        self.duplicates + self.invalid() + self.billable
    }

    pub fn invalid(&self) -> u64 {
        self.general_invalid + self.sophisticated_invalid
    }
}

/// The data with which a recipient can verify the invoice's click counts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// The root of the signed tree of all books, in hexadecimal digits. Through the lines it covers every billable
    /// click. `None`: a day was not proven when the invoice was issued.
    pub merkle_root: Option<String>,
    /// The signed note that has this root (C2SP `tlog-checkpoint`).
    pub checkpoint: Option<String>,
    /// The edition of the rules by which clicks were counted.
    pub methodology: String,
    pub log: Vec<LogRange>,
}

/// The records that the clicks were counted from, those of other advertisers included. Both offsets are inclusive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRange {
    /// The topic's name, or `imports` and `nightly_verdicts` for records that were never in Kafka.
    pub topic: String,
    /// How many times the topic had been recreated before.
    pub generation: u32,
    pub partition: u32,
    pub first_offset: u64,
    pub last_offset: u64,
}
