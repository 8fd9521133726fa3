//! The seller and the buyer of an invoice. Pure.

use clicktally_database::catalog::Advertiser;
use clicktally_forms::{Party, Payment};

/// What the operator has configured.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvoiceRules {
    /// The first part of each number.
    pub series: String,
    pub seller: Party,
    /// In hundredths of a percent.
    pub vat_basis_points: u32,
    pub payment_days: u32,
    pub payment: Option<Payment>,
}

pub(super) fn party_of(advertiser: &Advertiser) -> Option<Party> {
    let address = advertiser.address.clone()?;
    Some(Party {
        name: advertiser.name.clone(),
        street: address.street,
        city: address.city,
        postal_code: address.postal_code,
        country: address.country,
        vat_id: address.vat_id,
    })
}
