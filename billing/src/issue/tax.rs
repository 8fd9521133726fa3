//! Which tax is due on advertising that one company sells to another.
//!
//! Within the European Union the buyer's country taxes it. A buyer with a VAT id pays the tax there, and the invoice
//! has none. Without that id the buyer counts as a consumer, and the seller's own tax is due.
//! A service to any other country is supplied there, so it is outside the scope of the seller's VAT.

use clicktally_forms::codes::{is_in_union, vat_country};
use clicktally_forms::{Party, TaxCategory, TaxRule};

/// Chooses the tax category and rate. `rate_basis_points` is the seller's own rate in hundredths of a percent, or 0 if
/// the seller charges no tax.
pub(super) fn tax_between(seller: &Party, buyer: &Party, rate_basis_points: u32) -> TaxRule {
    let category = if rate_basis_points == 0 || seller.vat_id.is_none() {
        TaxCategory::OutOfScope
    } else if vat_country(&seller.country) == vat_country(&buyer.country) {
        TaxCategory::Standard
    } else if !(is_in_union(&seller.country) && is_in_union(&buyer.country)) {
        TaxCategory::OutOfScope
    } else if buyer.vat_id.is_some() {
        TaxCategory::ReverseCharge
    } else {
        TaxCategory::Standard
    };
    let rate_basis_points = if category == TaxCategory::Standard { rate_basis_points } else { 0 };
    assert!(rate_basis_points == 0 || seller.vat_id.is_some(), "EN 16931, BR-S-02: tax needs the seller's VAT id");
    TaxRule { category, rate_basis_points }
}
