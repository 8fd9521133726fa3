//! Which tax is due on advertising that one company sells to another.
//!
//! Within the European Union the buyer's country taxes it. A buyer with a VAT id pays the tax there, and the invoice
//! has none. Without that id the buyer counts as a consumer, and the seller's own tax is due.
//! A service to any other country is supplied there, so it is outside the scope of the seller's VAT.

use clicktally_forms::codes::{is_in_union, vat_country};
use clicktally_forms::{Party, TaxCategory, TaxRule};

/// `rate_basis_points`: the seller's own tax, in hundredths of a percent. 0: the seller charges none.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tax_follows_the_countries_and_the_id_of_the_buyer() {
        let party = |country: &str, vat_id: Option<&str>| Party {
            country: country.to_owned(),
            vat_id: vat_id.map(str::to_owned),
            ..Party::default()
        };
        let due = |seller: &str, buyer: &str, vat_id: Option<&str>| {
            tax_between(&party(seller, Some("X1")), &party(buyer, vat_id), 1_900)
        };
        assert_eq!(due("DE", "DE", Some("DE1")), TaxRule { category: TaxCategory::Standard, rate_basis_points: 1_900 });
        assert_eq!(due("DE", "AT", None).rate_basis_points, 1_900);
        assert_eq!(due("DE", "MC", None).rate_basis_points, 1_900);
        assert_eq!(due("FR", "MC", Some("FR1")).rate_basis_points, 1_900);
        let free = |category| TaxRule { category, rate_basis_points: 0 };
        assert_eq!(due("DE", "AT", Some("ATU1")), free(TaxCategory::ReverseCharge));
        assert_eq!(due("DE", "CH", Some("CHE1")), free(TaxCategory::OutOfScope));
        assert_eq!(due("CH", "DE", Some("DE1")), free(TaxCategory::OutOfScope));
        let small = tax_between(&party("DE", None), &party("DE", None), 1_900);
        assert_eq!(small, free(TaxCategory::OutOfScope));
    }
}
