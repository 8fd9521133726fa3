//! An electronic invoice as EN 16931 wants it, in the syntax UBL 2.1.

use clicktally_forms::invoice::{Invoice, InvoiceKind};
use clicktally_forms::totals::Totals;

use crate::forms::samples::invoice;

fn write(invoice: &Invoice) -> String {
    String::from_utf8(clicktally_forms::ubl::write(invoice, &Totals::of(invoice).unwrap()).unwrap()).unwrap()
}

#[test]
fn texts_are_escaped_and_amounts_have_two_decimals() {
    let written = write(&invoice());
    for expected in [
        "<cbc:RegistrationName>Acme &lt;Ltd&gt;</cbc:RegistrationName>",
        "<cbc:PayableAmount currencyID=\"EUR\">1190.30</cbc:PayableAmount>",
        "<cbc:PriceAmount currencyID=\"EUR\">0.250000</cbc:PriceAmount>",
        "<cbc:InvoicedQuantity unitCode=\"C62\">4001</cbc:InvoicedQuantity>",
    ] {
        assert!(written.contains(expected), "{expected} in\n{written}");
    }
}

#[test]
fn a_credit_note_names_what_it_corrects_and_has_no_signs() {
    let corrects = Some("2026-00001".to_owned());
    let written = write(&Invoice { kind: InvoiceKind::CreditNote, corrects, ..invoice() });
    assert!(written.contains("<CreditNote xmlns=") && written.contains("<cbc:ID>2026-00001</cbc:ID>"));
    assert!(written.contains(">1190.30</cbc:PayableAmount>") && !written.contains(">-"));
}
