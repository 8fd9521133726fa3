//! An electronic invoice as EN 16931 wants it, in the syntax UBL 2.1. The order of the elements is that of the schema.

use std::io;

use chrono::NaiveDate;

use crate::invoice::{Adjustment, Invoice, InvoiceKind, Line, Party, TaxCategory};
use crate::item::{Item, items};
use crate::totals::{Totals, price};
use crate::xml::Xml;

const SPECIFICATION: &str = "urn:cen.eu:en16931:2017";
const COMMON: [(&str, &str); 2] = [
    ("xmlns:cac", "urn:oasis:names:specification:ubl:schema:xsd:CommonAggregateComponents-2"),
    ("xmlns:cbc", "urn:oasis:names:specification:ubl:schema:xsd:CommonBasicComponents-2"),
];
/// The unit code for "one", from UN/ECE recommendation 20.
const PIECES: &str = "C62";
/// The payment means code for a credit transfer, from UN/EDIFACT list 4461.
const CREDIT_TRANSFER: &str = "30";

/// How the two kinds of documents name the same things.
struct Names {
    root: &'static str,
    namespace: &'static str,
    type_code: (&'static str, &'static str),
    line: &'static str,
    quantity: &'static str,
}

const INVOICE: Names = Names {
    root: "Invoice",
    namespace: "urn:oasis:names:specification:ubl:schema:xsd:Invoice-2",
    type_code: ("cbc:InvoiceTypeCode", "380"),
    line: "cac:InvoiceLine",
    quantity: "cbc:InvoicedQuantity",
};
const CREDIT_NOTE: Names = Names {
    root: "CreditNote",
    namespace: "urn:oasis:names:specification:ubl:schema:xsd:CreditNote-2",
    type_code: ("cbc:CreditNoteTypeCode", "381"),
    line: "cac:CreditNoteLine",
    quantity: "cbc:CreditedQuantity",
};

/// # Errors
/// Only if memory is short.
pub fn write(invoice: &Invoice, totals: &Totals) -> io::Result<Vec<u8>> {
    let names = if invoice.kind == InvoiceKind::Invoice { INVOICE } else { CREDIT_NOTE };
    let attributes = [&[("xmlns", names.namespace)], &COMMON[..]].concat();
    let document = Document { invoice, totals, names: &names };
    Xml::document(names.root, &attributes, |xml| document.write(xml))
}

struct Document<'a> {
    invoice: &'a Invoice,
    totals: &'a Totals,
    names: &'a Names,
}

impl Document<'_> {
    fn write(&self, xml: &mut Xml) -> io::Result<()> {
        let invoice = self.invoice;
        xml.text("cbc:CustomizationID", SPECIFICATION)?;
        xml.text("cbc:ID", &invoice.number)?;
        xml.text("cbc:IssueDate", invoice.issued_on)?;
        if invoice.kind == InvoiceKind::Invoice {
            xml.text("cbc:DueDate", invoice.due_on)?;
        }
        xml.text(self.names.type_code.0, self.names.type_code.1)?;
        xml.text("cbc:DocumentCurrencyCode", invoice.currency)?;
        if let Some(reference) = &invoice.buyer_reference {
            xml.text("cbc:BuyerReference", reference)?;
        }
        period(xml, invoice.from, invoice.to)?;
        if let Some(corrected) = &invoice.corrects {
            xml.group("cac:BillingReference", |xml| {
                xml.group("cac:InvoiceDocumentReference", |xml| xml.text("cbc:ID", corrected))
            })?;
        }
        // BR-CO-26: the seller has an identifier. Without a VAT id, its name serves.
        let identifier = invoice.seller.vat_id.is_none().then_some(invoice.seller.name.as_str());
        xml.group("cac:AccountingSupplierParty", |xml| self.party(xml, &invoice.seller, identifier))?;
        xml.group("cac:AccountingCustomerParty", |xml| self.party(xml, &invoice.buyer, None))?;
        self.payment(xml)?;
        self.taxes(xml)?;
        xml.group("cac:LegalMonetaryTotal", |xml| {
            self.amount(xml, "cbc:LineExtensionAmount", self.totals.net)?;
            self.amount(xml, "cbc:TaxExclusiveAmount", self.totals.net)?;
            self.amount(xml, "cbc:TaxInclusiveAmount", self.totals.payable)?;
            if self.totals.prepaid > 0 {
                self.amount(xml, "cbc:PrepaidAmount", self.totals.prepaid)?;
            }
            self.amount(xml, "cbc:PayableAmount", self.totals.due())
        })?;
        items(invoice, self.totals).zip(1_u32..).try_for_each(|((item, amount), number)| match item {
            Item::Clicks(line) => self.line(xml, number, line, amount),
            Item::Adjustment(adjustment) => self.adjustment(xml, number, adjustment, amount),
        })
    }

    fn amount(&self, xml: &mut Xml, name: &str, amount: i64) -> io::Result<()> {
        let currency = self.invoice.currency;
        xml.text_with(name, &[("currencyID", currency.as_str())], self.totals.written(amount))
    }

    fn payment(&self, xml: &mut Xml) -> io::Result<()> {
        let invoice = self.invoice;
        if invoice.kind == InvoiceKind::CreditNote {
            return xml.group("cac:PaymentTerms", |xml| xml.text("cbc:Note", format!("Due on {}", invoice.due_on)));
        }
        let Some(payment) = &invoice.payment else { return Ok(()) };
        if !payment.iban.is_empty() {
            xml.group("cac:PaymentMeans", |xml| {
                xml.text("cbc:PaymentMeansCode", CREDIT_TRANSFER)?;
                xml.text("cbc:PaymentID", &invoice.number)?;
                xml.group("cac:PayeeFinancialAccount", |xml| {
                    xml.text("cbc:ID", &payment.iban)?;
                    if payment.bic.is_empty() {
                        return Ok(());
                    }
                    xml.group("cac:FinancialInstitutionBranch", |xml| xml.text("cbc:ID", &payment.bic))
                })
            })?;
        }
        if payment.text.is_empty() {
            return Ok(());
        }
        xml.group("cac:PaymentTerms", |xml| xml.text("cbc:Note", &payment.text))
    }

    fn party(&self, xml: &mut Xml, party: &Party, identifier: Option<&str>) -> io::Result<()> {
        xml.group("cac:Party", |xml| {
            if let Some(identifier) = identifier {
                xml.group("cac:PartyIdentification", |xml| xml.text("cbc:ID", identifier))?;
            }
            xml.group("cac:PostalAddress", |xml| {
                let parts = [
                    ("cbc:StreetName", &party.street),
                    ("cbc:CityName", &party.city),
                    ("cbc:PostalZone", &party.postal_code),
                ];
                parts.iter().filter(|(_, text)| !text.is_empty()).try_for_each(|(name, text)| xml.text(name, text))?;
                xml.group("cac:Country", |xml| xml.text("cbc:IdentificationCode", &party.country))
            })?;
            // A VAT id says that the party is subject to the tax.
            let vat_id = party.vat_id.as_ref().filter(|_| self.invoice.tax.category != TaxCategory::OutOfScope);
            if let Some(vat_id) = vat_id {
                xml.group("cac:PartyTaxScheme", |xml| {
                    xml.text("cbc:CompanyID", vat_id)?;
                    tax_scheme(xml)
                })?;
            }
            xml.group("cac:PartyLegalEntity", |xml| {
                xml.text("cbc:RegistrationName", &party.name)?;
                match &party.vat_id {
                    Some(id) if vat_id.is_none() => xml.text("cbc:CompanyID", id),
                    _ => Ok(()),
                }
            })
        })
    }

    fn taxes(&self, xml: &mut Xml) -> io::Result<()> {
        xml.group("cac:TaxTotal", |xml| {
            self.amount(xml, "cbc:TaxAmount", self.totals.tax)?;
            xml.group("cac:TaxSubtotal", |xml| {
                self.amount(xml, "cbc:TaxableAmount", self.totals.net)?;
                self.amount(xml, "cbc:TaxAmount", self.totals.tax)?;
                xml.group("cac:TaxCategory", |xml| self.tax_category(xml, true))
            })
        })
    }

    fn tax_category(&self, xml: &mut Xml, with_reason: bool) -> io::Result<()> {
        let tax = self.invoice.tax;
        let (code, reason) = match tax.category {
            TaxCategory::Standard if tax.rate_basis_points == 0 => ("Z", None),
            TaxCategory::Standard => ("S", None),
            TaxCategory::ReverseCharge => ("AE", Some("Reverse charge")),
            TaxCategory::Exempt => ("E", Some("Exempt from VAT")),
            TaxCategory::Export => ("G", Some("Export outside the EU")),
            TaxCategory::OutOfScope => ("O", Some("Not subject to VAT")),
        };
        xml.text("cbc:ID", code)?;
        if tax.category != TaxCategory::OutOfScope {
            let points = if tax.category == TaxCategory::Standard { tax.rate_basis_points } else { 0 };
            xml.text("cbc:Percent", format!("{}.{:02}", points / 100, points % 100))?;
        }
        if let Some(reason) = reason.filter(|_| with_reason) {
            xml.text("cbc:TaxExemptionReason", reason)?;
        }
        tax_scheme(xml)
    }

    fn line(&self, xml: &mut Xml, number: u32, line: &Line, amount: i64) -> io::Result<()> {
        xml.group(self.names.line, |xml| {
            xml.text("cbc:ID", number)?;
            if let Some(cause) = &line.cause {
                xml.text("cbc:Note", cause)?;
            }
            xml.text_with(self.names.quantity, &[("unitCode", PIECES)], line.clicks.billable)?;
            self.amount(xml, "cbc:LineExtensionAmount", amount)?;
            period(xml, line.from, line.to)?;
            xml.group("cac:Item", |xml| {
                xml.text("cbc:Name", line.title())?;
                xml.group("cac:SellersItemIdentification", |xml| xml.text("cbc:ID", &line.campaign_id))?;
                xml.group("cac:ClassifiedTaxCategory", |xml| self.tax_category(xml, false))?;
                properties(line).iter().try_for_each(|(name, value)| {
                    xml.group("cac:AdditionalItemProperty", |xml| {
                        xml.text("cbc:Name", name)?;
                        xml.text("cbc:Value", value)
                    })
                })
            })?;
            xml.group("cac:Price", |xml| {
                let currency = self.invoice.currency;
                xml.text_with("cbc:PriceAmount", &[("currencyID", currency.as_str())], price(line.price_micros))
            })
        })
    }

    /// An adjustment is a line and not an allowance, because a document needs a line (BR-16) and may have no clicks. Its
    /// quantity has the sign, because a price must not be below zero (BR-27).
    fn adjustment(&self, xml: &mut Xml, number: u32, adjustment: &Adjustment, amount: i64) -> io::Result<()> {
        xml.group(self.names.line, |xml| {
            xml.text("cbc:ID", number)?;
            xml.text_with(self.names.quantity, &[("unitCode", PIECES)], amount.signum())?;
            self.amount(xml, "cbc:LineExtensionAmount", amount)?;
            xml.group("cac:Item", |xml| {
                xml.text("cbc:Name", &adjustment.text)?;
                xml.group("cac:SellersItemIdentification", |xml| xml.text("cbc:ID", &adjustment.adjustment_id))?;
                xml.group("cac:ClassifiedTaxCategory", |xml| self.tax_category(xml, false))
            })?;
            xml.group("cac:Price", |xml| self.amount(xml, "cbc:PriceAmount", amount.abs()))
        })
    }
}

fn period(xml: &mut Xml, from: NaiveDate, to: NaiveDate) -> io::Result<()> {
    xml.group("cac:InvoicePeriod", |xml| {
        xml.text("cbc:StartDate", from)?;
        xml.text("cbc:EndDate", to)
    })
}

/// What has no element of its own.
fn properties(line: &Line) -> Vec<(&'static str, String)> {
    let counts = [
        ("Measured clicks", line.clicks.gross()),
        ("Duplicates", line.clicks.duplicates),
        ("General invalid clicks", line.clicks.general_invalid),
        ("Sophisticated invalid clicks", line.clicks.sophisticated_invalid),
    ];
    let orders = [("Insertion order", &line.insertion_order), ("Line item", &line.line_item)];
    let orders = orders.into_iter().filter_map(|(name, order)| Some((name, order.clone()?)));
    counts.into_iter().map(|(name, count)| (name, count.to_string())).chain(orders).collect()
}

fn tax_scheme(xml: &mut Xml) -> io::Result<()> {
    xml.group("cac:TaxScheme", |xml| xml.text("cbc:ID", "VAT"))
}
