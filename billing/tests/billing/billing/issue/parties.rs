//! The seller and the buyer of an invoice, and whether a valid invoice can be issued between them.

use clicktally_billing::error::BillingError;
use clicktally_billing::issue::InvoiceRules;
use clicktally_database::catalog::{Address, Advertiser, ChosenTax};
use clicktally_forms::{Party, TaxCategory, TaxRule};
use clicktally_proto::money::Currency;

pub(super) fn rules(vat_id: Option<&str>) -> InvoiceRules {
    let seller = Party {
        name: "Ads".to_owned(),
        country: "DE".to_owned(),
        vat_id: vat_id.map(str::to_owned),
        ..Party::default()
    };
    InvoiceRules { series: "T".to_owned(), seller, vat_basis_points: Some(1_900), payment_days: 30, payment: None }
}

pub(super) fn stored(country: &str, vat_id: Option<&str>, tax: Option<(&str, u32)>) -> Advertiser {
    let address = Address {
        street: String::new(),
        city: String::new(),
        postal_code: String::new(),
        country: country.to_owned(),
        vat_id: vat_id.map(str::to_owned),
    };
    let tax = tax.map(|(category, rate_basis_points)| ChosenTax { category: category.to_owned(), rate_basis_points });
    Advertiser { written: "acme".to_owned(), address: Some(address), tax, ..Advertiser::default() }
}

#[test]
fn stored_codes_that_are_wrong_are_named_and_take_no_tax_away() {
    let rules = rules(Some("DE123456789"));
    let buyer = |country, vat_id| rules.buyer(&stored(country, vat_id, None), Currency::USD);
    for (country, vat_id, named) in [("EL", None, "'EL'"), ("UK", None, "'UK'"), ("FR", Some("n/a"), "'n/a'")] {
        let reason = buyer(country, vat_id).unwrap_err();
        assert!(reason.contains(named) && reason.contains("PUT /v1/advertisers/acme"), "{reason}");
    }
    assert_eq!(buyer("FR", Some(" ")).unwrap().tax.rate_basis_points, 1_900);
    assert_eq!(buyer("AT", Some("atu 12345678")).unwrap().party.vat_id.as_deref(), Some("ATU12345678"));
    let typo = Currency::try_from("UDS".to_owned()).unwrap();
    assert!(rules.buyer(&stored("DE", None, None), typo).unwrap_err().contains("'UDS'"));
}

#[test]
fn a_chosen_tax_holds_if_the_parties_have_the_ids_that_it_needs() {
    let tax =
        |seller, chosen| rules(seller).buyer(&stored("CH", None, Some(chosen)), Currency::USD).map(|buyer| buyer.tax);
    let swiss = TaxRule { category: TaxCategory::Standard, rate_basis_points: 810 };
    assert_eq!(tax(Some("DE123456789"), ("standard", 810)), Ok(swiss));
    assert!(tax(None, ("standard", 810)).unwrap_err().contains("seller_vat_id"));
    assert!(tax(Some("DE123456789"), ("reverse_charge", 0)).unwrap_err().contains("address.vat_id"));
}

#[test]
fn a_rate_without_the_sellers_vat_id_issues_nothing() {
    assert!(matches!(rules(None).check_seller(), Err(BillingError::NoSeller("seller_vat_id"))));
    assert!(InvoiceRules { vat_basis_points: Some(0), ..rules(None) }.check_seller().is_ok());
}

#[test]
fn a_seller_who_may_owe_vat_issues_nothing_without_a_rate() {
    let check = |country: &str, vat_id, vat_basis_points| {
        let mut rules = InvoiceRules { vat_basis_points, ..rules(vat_id) };
        rules.seller.country = country.to_owned();
        rules.check_seller().map_err(|error| error.to_string())
    };
    for (country, vat_id) in [("DE", Some("DE123456789")), ("DE", None), ("GB", Some("GB123456789"))] {
        assert!(check(country, vat_id, None).unwrap_err().contains("vat_basis_points is missing"), "{country}");
        assert_eq!(check(country, vat_id, Some(0)), Ok(()));
    }
    assert_eq!(check("US", None, None), Ok(()));
}

#[test]
fn a_wrong_code_of_the_seller_is_named_by_its_key() {
    let right = rules(Some("DE123456789"));
    assert!(right.check_codes().is_ok());
    for (wrong, key) in [
        (rules(Some("n/a")), "seller_vat_id"),
        (
            InvoiceRules { seller: Party { country: "UK".to_owned(), ..Party::default() }, ..rules(None) },
            "seller_country",
        ),
        (InvoiceRules { vat_basis_points: Some(19), ..right }, "vat_basis_points"),
    ] {
        assert!(wrong.check_codes().unwrap_err().to_string().contains(key));
    }
}
