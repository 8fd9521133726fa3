//! The seller and the buyer of an invoice, and whether a valid invoice can be issued between them. Pure.
//!
//! The API rejects invalid country, currency and VAT codes, but the catalogue may hold older values. So they are
//! checked again here, before an invoice number is used.

use clicktally_database::billing::Debtor;
use clicktally_database::catalog::Advertiser;
use clicktally_forms::{Party, Payment, TaxCategory, TaxRule, codes};
use clicktally_proto::money::Currency;

use super::tax::tax_between;
use crate::error::BillingError;

/// The operator's settings for invoices.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvoiceRules {
    /// Prefix of every invoice number.
    pub series: String,
    pub seller: Party,
    /// The seller's VAT rate, in hundredths of a percent. `None`: the operator has not named one.
    pub vat_basis_points: Option<u32>,
    pub payment_days: u32,
    pub payment: Option<Payment>,
}

/// What a new invoice takes from its advertiser and its currency.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Buyer {
    pub party: Party,
    pub tax: TaxRule,
    pub reference: Option<String>,
    pub decimals: u32,
}

impl InvoiceRules {
    /// # Errors
    /// `NoSeller` names the key without which invoices would be invalid, or would lack the configured tax.
    pub fn check_seller(&self) -> Result<(), BillingError> {
        let missing = [
            ("seller_name", self.seller.name.trim().is_empty()),
            ("seller_country", self.seller.country.is_empty()),
            ("seller_vat_id", self.own_rate() > 0 && self.seller.vat_id.is_none()),
        ];
        match missing.into_iter().find(|(_, is_missing)| *is_missing) {
            Some((key, _)) => Err(BillingError::NoSeller(key)),
            None => self.check_codes(),
        }
    }

    /// Validates the seller's country, VAT id and rate. An invalid value or a missing rate blocks invoices but stops no node, because
    /// counting does not use it.
    ///
    /// # Errors
    /// `WrongSeller` names the key and the remedy.
    pub fn check_codes(&self) -> Result<(), BillingError> {
        let Party { country, vat_id, .. } = &self.seller;
        let wrong = |key| move |fault| BillingError::WrongSeller { key, fault };
        if !country.is_empty() {
            codes::check_country(country).map_err(wrong("seller_country"))?;
            codes::vat_id(country, vat_id.as_deref().unwrap_or_default()).map_err(wrong("seller_vat_id"))?;
        }
        if self.vat_basis_points.is_none() && (vat_id.is_some() || codes::is_in_union(country)) {
            let fault = "is missing, and a seller with a VAT id or in the EU needs it: set 1900 for 19 %, or 0 for no \
                         VAT, in each file that names the seller, and restart those nodes";
            return Err(wrong("vat_basis_points")(fault.to_owned()));
        }
        if !codes::is_tax_rate(self.own_rate()) {
            return Err(wrong("vat_basis_points")("is below half a percent: 19 % is 1900".to_owned()));
        }
        Ok(())
    }

    /// [`InvoiceRules::check_codes`] lets only a seller without VAT leave the rate out.
    pub(super) fn own_rate(&self) -> u32 {
        self.vat_basis_points.unwrap_or(0)
    }

    /// # Errors
    /// Why the advertiser can get no invoice in this currency, and the remedy.
    pub fn buyer(&self, advertiser: &Advertiser, currency: Currency) -> Result<Buyer, String> {
        let account = &advertiser.written;
        let decimals = codes::check_currency(currency)
            .map_err(|fault| format!("{fault}, in the campaigns of this advertiser; final days keep their currency"))?;
        let remedy = |fault: String| format!("{fault}; correct it with PUT /v1/advertisers/{account}");
        let mut party = party_of(advertiser).ok_or_else(|| no_address(account))?;
        codes::check_country(&party.country).map_err(|fault| remedy(format!("address.country {fault}")))?;
        party.vat_id = codes::vat_id(&party.country, party.vat_id.as_deref().unwrap_or_default())
            .map_err(|fault| remedy(format!("address.vat_id {fault}")))?;
        let tax = match &advertiser.tax {
            Some(tax) => TaxRule::chosen(&tax.category, Some(tax.rate_basis_points)).map_err(remedy)?,
            None => tax_between(&self.seller, &party, self.own_rate()),
        };
        // EN 16931 has these rules as BR-S-02, BR-Z-02, BR-E-02, BR-G-02 and BR-AE-02.
        if tax.category != TaxCategory::OutOfScope && self.seller.vat_id.is_none() {
            return Err("its tax category needs [invoices] seller_vat_id in the configuration".to_owned());
        }
        if tax.category == TaxCategory::ReverseCharge && party.vat_id.is_none() {
            return Err(remedy("the tax category reverse_charge needs address.vat_id".to_owned()));
        }
        Ok(Buyer { party, tax, reference: advertiser.buyer_reference.clone(), decimals })
    }

    /// The tax rate of an advertiser's next invoice. An advertiser with neither an address nor a rate of its own gets
    /// the seller's rate.
    pub fn tax_basis_points(&self, advertiser: &Advertiser) -> u32 {
        match (&advertiser.tax, party_of(advertiser)) {
            (Some(tax), _) => tax.rate_basis_points,
            (None, Some(party)) => tax_between(&self.seller, &party, self.own_rate()).rate_basis_points,
            (None, None) => self.own_rate(),
        }
    }

    /// Why a debtor was left out, and the remedy. `account` is the advertiser's id as users write it.
    pub(super) fn why_left_out(&self, debtor: Debtor, buyers: &[Advertiser], account: &str) -> String {
        let known = buyers.iter().find(|buyer| buyer.id.cast_signed() == debtor.advertiser_id);
        known.and_then(|known| self.buyer(known, debtor.currency).err()).unwrap_or_else(|| no_address(account))
    }
}

fn no_address(account: &str) -> String {
    format!("no address is known: set it with PUT /v1/advertisers/{account}")
}

fn party_of(advertiser: &Advertiser) -> Option<Party> {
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
