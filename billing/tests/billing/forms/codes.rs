//! The codes that an invoice may have.

use clicktally_forms::codes::{bic, check_country, check_currency, iban, vat_id};
use clicktally_proto::money::Currency;

#[test]
fn a_code_that_is_on_no_list_is_refused_with_the_right_one() {
    assert!(check_country("EL").unwrap_err().contains("GR") && check_country("UK").unwrap_err().contains("GB"));
    for country in ["", "de", "D", "EU", "DE DJ"] {
        assert!(check_country(country).is_err(), "{country}");
    }
    let decimals = |code: &str| check_currency(Currency::try_from(code.to_owned()).unwrap()).ok();
    assert_eq!(["EUR", "JPY", "XPF", "KWD"].map(decimals), [Some(2), Some(0), Some(0), Some(2)]);
    assert_eq!(["UDS", "DEM", "XXX", "XAU"].map(decimals), [None; 4]);
}

#[test]
fn a_vat_id_has_the_form_of_its_country() {
    for (country, text, id) in [
        ("DE", " de 123.456.789", "DE123456789"),
        ("GR", "EL123456789", "EL123456789"),
        ("MC", "FR XX 123456789", "FRXX123456789"),
        ("NL", "NL123456789B01", "NL123456789B01"),
        ("CH", "CHE-123.456.789 MWST", "CHE123456789MWST"),
        ("US", "US12-3456789", "US123456789"),
        ("US", "IE1234567WA", "IE1234567WA"),
    ] {
        assert_eq!(vat_id(country, text), Ok(Some(id.to_owned())));
    }
    assert_eq!(vat_id("FR", " "), Ok(None));
    for (country, text) in [
        ("FR", "n/a"),
        ("NA", "n/a"),
        ("NO", "none"),
        ("FR", "-"),
        ("FR", "DE123456789"),
        ("DE", "DE12345678"),
        ("DE", "DE1234567é"),
        ("GR", "GR123456789"),
        ("US", "12-3456789"),
    ] {
        assert!(vat_id(country, text).is_err(), "{country} {text}");
    }
}

#[test]
fn a_mistyped_bank_account_is_refused() {
    assert_eq!(iban("de89 3704 0044 0532 0130 00").as_deref(), Some("DE89370400440532013000"));
    assert!(iban("GB82WEST12345698765432").is_some());
    assert_eq!(["DE89370400440532013001", "DE98370400440532013000", "DEé", ""].map(iban), [None, None, None, None]);
    assert_eq!(["cobadeff", "COBADEFFXXX", "COBADEF"].map(|text| bic(text).is_some()), [true, true, false]);
}
