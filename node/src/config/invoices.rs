//! `[invoices]`: who sends numbered invoices, and what they say.

use clicktally_billing::issue::InvoiceRules;
use clicktally_forms::{Party, Payment, codes};

use super::bound::{BIC, COUNTRY, IBAN, IfSet, OPTIONAL_FILE, OPTIONAL_TEXT, PARAGRAPH, SERIES};
use super::error::{ConfigError, invalid};
use super::section::section;

section! {
    #[derive(Debug)]
    ["invoices"] pub struct InvoicesSection {
        /// The first part of every number. A new series begins at 1.
        pub series: String = "CT".to_owned(), in SERIES;
        /// Who sends the invoices. Without a name and a country none are issued.
        pub seller_name: String = String::new(), in OPTIONAL_TEXT;
        /// Street and house number.
        pub seller_street: String = String::new(), in OPTIONAL_TEXT;
        /// City.
        pub seller_city: String = String::new(), in OPTIONAL_TEXT;
        /// Postal code.
        pub seller_postal_code: String = String::new(), in OPTIONAL_TEXT;
        /// Country. It decides with the buyer's country which tax is due.
        pub seller_country: String = String::new(), in COUNTRY;
        /// The VAT id in the form of `seller_country`, as `DE123456789`. Tax cannot be charged without it.
        pub seller_vat_id: String = String::new(), in OPTIONAL_TEXT;
        /// The bank account to which invoices are paid.
        pub seller_iban: String = String::new(), in IBAN;
        /// The bank of that account.
        pub seller_bic: String = String::new(), in BIC;
        /// Shown on every invoice, such as the terms of payment or an account without an IBAN.
        pub payment_text: String = String::new(), in PARAGRAPH;
        /// The seller's own VAT, in hundredths of a percent. 0: none is charged. Without it, a seller with a VAT id or in
        /// the EU issues no invoice.
        pub vat_basis_points: Option<u32> = None, in IfSet(0..=10_000);
        /// How many days after its date an invoice is due.
        pub payment_days: u32 = 30, in 0..=365;
        /// The file with the key that signs proofs of invoice lines. `clicktally billing make-key` makes one.
        pub key_file: String = String::new(), in OPTIONAL_FILE;
        /// A folder with more fonts for PDFs. They are tried before the fonts of the system.
        pub font_folder: String = String::new(), in super::bound::OPTIONAL_FOLDER;
    }
}

impl InvoicesSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()?;
        if !self.seller_bic.is_empty() && self.seller_iban.is_empty() {
            return invalid(
                "invoices.seller_bic needs invoices.seller_iban: put other accounts in invoices.payment_text",
            );
        }
        Ok(())
    }

    /// `None` if invoices say how to pay them, or if there is no seller to issue any.
    pub fn payment_warning(&self) -> Option<String> {
        let warning =
            "invoices name no bank account: set [invoices] seller_iban, or payment_text for another way to pay";
        (!self.seller_name.is_empty() && self.rules().payment.is_none()).then(|| warning.to_owned())
    }

    pub fn rules(&self) -> InvoiceRules {
        let payment = Payment {
            iban: codes::iban(&self.seller_iban).unwrap_or_default(),
            bic: codes::bic(&self.seller_bic).unwrap_or_default(),
            text: self.payment_text.trim().to_owned(),
        };
        InvoiceRules {
            series: self.series.clone(),
            seller: Party {
                name: self.seller_name.clone(),
                street: self.seller_street.clone(),
                city: self.seller_city.clone(),
                postal_code: self.seller_postal_code.clone(),
                country: self.seller_country.clone(),
                vat_id: codes::vat_id(&self.seller_country, &self.seller_vat_id)
                    .unwrap_or_else(|_| Some(self.seller_vat_id.clone())),
            },
            vat_basis_points: self.vat_basis_points,
            payment_days: self.payment_days,
            payment: Some(payment).filter(|payment| *payment != Payment::default()),
        }
    }
}
