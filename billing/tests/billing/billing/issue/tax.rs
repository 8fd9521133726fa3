//! Which tax is due on advertising that one company sells to another.

use clicktally_billing::issue::InvoiceRules;
use clicktally_forms::{TaxCategory, TaxRule};
use clicktally_proto::money::Currency;

use super::parties::{rules, stored};

#[test]
fn the_tax_follows_the_countries_and_the_id_of_the_buyer() {
    let tax =
        |rules: InvoiceRules, buyer, vat_id| rules.buyer(&stored(buyer, vat_id, None), Currency::USD).unwrap().tax;
    let due = |seller: &str, buyer, vat_id| {
        let mut rules = rules(Some("X1"));
        rules.seller.country = seller.to_owned();
        tax(rules, buyer, vat_id)
    };
    assert_eq!(
        due("DE", "DE", Some("DE123456789")),
        TaxRule { category: TaxCategory::Standard, rate_basis_points: 1_900 }
    );
    assert_eq!(due("DE", "AT", None).rate_basis_points, 1_900);
    assert_eq!(due("DE", "MC", None).rate_basis_points, 1_900);
    assert_eq!(due("FR", "MC", Some("FRXX123456789")).rate_basis_points, 1_900);
    let free = |category| TaxRule { category, rate_basis_points: 0 };
    assert_eq!(due("DE", "AT", Some("ATU12345678")), free(TaxCategory::ReverseCharge));
    assert_eq!(due("DE", "CH", Some("CHE123456789MWST")), free(TaxCategory::OutOfScope));
    assert_eq!(due("CH", "DE", Some("DE123456789")), free(TaxCategory::OutOfScope));
    let small = tax(rules(None), "DE", None);
    assert_eq!(small, free(TaxCategory::OutOfScope));
}
