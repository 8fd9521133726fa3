//! `[invoices]`: who sends numbered invoices, and what they say.

use clicktally_billing::issue::InvoiceRules;
use clicktally_forms::Party;

use super::bound::{COUNTRY, OPTIONAL_FILE, OPTIONAL_TEXT, SERIES};
use super::error::ConfigError;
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
        /// The VAT id with its country's prefix, as `DE123456789`. Without it no tax is charged.
        pub seller_vat_id: String = String::new(), in OPTIONAL_TEXT;
        /// The seller's own VAT, in hundredths of a percent. 0: none is charged.
        pub vat_basis_points: u32 = 0, in 0..=10_000;
        /// How many days after its date an invoice is due.
        pub payment_days: u32 = 30, in 0..=365;
        /// The file with the key that signs proofs of invoice lines. `clicktally billing make-key` makes one.
        pub key_file: String = String::new(), in OPTIONAL_FILE;
    }
}

impl InvoicesSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()
    }

    pub fn rules(&self) -> InvoiceRules {
        InvoiceRules {
            series: self.series.clone(),
            seller: Party {
                name: self.seller_name.clone(),
                street: self.seller_street.clone(),
                city: self.seller_city.clone(),
                postal_code: self.seller_postal_code.clone(),
                country: self.seller_country.clone(),
                vat_id: Some(self.seller_vat_id.clone()).filter(|id| !id.is_empty()),
            },
            vat_basis_points: self.vat_basis_points,
            payment_days: self.payment_days,
            payment: None,
        }
    }
}
