//! An advertiser as requests and answers write it, and the checks of its fields. Pure.

use clicktally_capture::json_scalar::Scalar;
use clicktally_database::catalog::{Address, Advertiser, ChosenTax, NewAdvertiser};
use clicktally_forms::{TaxRule, codes};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::limits::{BUDGET_MICROS_MAX, NAME_BYTES_MAX};
use clicktally_proto::money::Money;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::fields::{bounded_amount, in_units, invalid, own_id, own_name, printable};
use crate::problem::Problem;
use crate::text_forms::money_body::MoneyBody;

/// RFC 5321 allows no longer address.
const EMAIL_BYTES_MAX: usize = 254;

#[derive(Debug, Clone, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AdvertiserInput {
    /// Required with POST; with PUT it may be left out, or must equal the path.
    pub advertiser_id: Option<Scalar>,
    /// The display name.
    pub name: String,
    /// Without it the address stays as it is.
    pub address: Option<AddressBody>,
    /// Overrides the tax that follows from the countries. Without it the setting stays as it is; null removes it.
    #[serde(default, deserialize_with = "sent")]
    #[schema(value_type = Option<TaxBody>)]
    pub tax: Option<Option<TaxBody>>,
    /// The advertiser's own reference, such as a cost centre; its invoices show it. Without it the reference stays as it
    /// is; null removes it.
    #[serde(default, deserialize_with = "sent")]
    #[schema(value_type = Option<String>)]
    pub buyer_reference: Option<Option<String>>,
    /// The most that the advertiser may come to owe by raising its own budgets. An advertiser without one changes no
    /// terms. Without the field the limit stays as it is; null removes it.
    #[serde(default, deserialize_with = "sent")]
    #[schema(value_type = Option<MoneyBody>)]
    pub credit_limit: Option<Option<MoneyBody>>,
    /// Where its invoices are to be sent; the event `invoice.issued` carries it. Without it the address stays as it is;
    /// null removes it.
    #[serde(default, deserialize_with = "sent")]
    #[schema(value_type = Option<String>)]
    pub email: Option<Option<String>>,
    /// Ignored, so that an answer can be sent back. `If-Match` guards against concurrent changes.
    pub revision: Option<u64>,
    /// Ignored, as `revision`.
    pub credit_available: Option<MoneyBody>,
    /// Ignored, as `revision`.
    pub credit_exceeded: Option<MoneyBody>,
    /// Ignored, as `revision`.
    pub warnings: Option<Vec<String>>,
}

/// Any fields of `AdvertiserInput`. One that is left out keeps its value; null removes the last four.
#[derive(Debug, ToSchema)]
pub struct AdvertiserPatch {
    pub name: Option<String>,
    /// Any fields of `AddressBody`. A first address needs all that it requires.
    #[schema(value_type = Option<Object>)]
    pub address: Option<Value>,
    pub tax: Option<TaxBody>,
    pub buyer_reference: Option<String>,
    pub credit_limit: Option<MoneyBody>,
    pub email: Option<String>,
}

/// Tells a field that is null from one that is left out.
fn sent<'de, T: Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

/// The tax on all invoices that an advertiser gets from now on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TaxBody {
    /// `standard`, `reverse_charge`, `exempt`, `export` or `out_of_scope`.
    pub category: String,
    /// In hundredths of a percent: 0, or 50 to 10,000. `standard` needs it, and the other categories have none.
    pub rate_basis_points: Option<u32>,
}

/// Where invoices go. Without an address an advertiser gets none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddressBody {
    pub street: String,
    pub city: String,
    pub postal_code: String,
    /// Two capital letters of ISO 3166-1. It decides with the seller's country which tax is due.
    pub country: String,
    /// In the form of its country, with the prefix, as `DE123456789`. Spaces, dots, hyphens and slashes are removed.
    #[schema(value_type = Option<String>)]
    pub vat_id: Option<String>,
}

#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct AdvertiserOutput {
    pub advertiser_id: String,
    pub name: String,
    pub address: Option<AddressBody>,
    /// Null: the countries of seller and buyer decide.
    pub tax: Option<TaxBody>,
    pub buyer_reference: Option<String>,
    /// Absent: the advertiser changes no terms itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credit_limit: Option<MoneyBody>,
    /// By how much the advertiser may raise its budgets now. Absent without a limit, in lists, and after a change if the
    /// account cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credit_available: Option<MoneyBody>,
    /// By how much its budgets and charges exceed its credit, because an operator has set them or a payment was undone.
    /// Absent if they do not, and where `credit_available` is absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credit_exceeded: Option<MoneyBody>,
    /// Absent if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub email: Option<String>,
    /// Absent if there are none. An operator gets one with `credit_exceeded`, and may get more after a change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub warnings: Vec<String>,
    /// Also the ETag.
    pub revision: u64,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct AdvertiserPage {
    /// In a stable order.
    pub items: Vec<AdvertiserOutput>,
    /// Send it as `cursor` to get the next page; null on the last page.
    pub next_cursor: Option<String>,
    /// The same as `next_cursor`.
    pub next: Option<String>,
}

impl From<Advertiser> for AdvertiserOutput {
    fn from(stored: Advertiser) -> AdvertiserOutput {
        let Advertiser { written, name, address, tax, buyer_reference, credit_limit, email, revision, .. } = stored;
        let address = address.map(AddressBody::from);
        let tax = tax.map(|tax| TaxBody { category: tax.category, rate_basis_points: Some(tax.rate_basis_points) });
        AdvertiserOutput {
            advertiser_id: written,
            name,
            address,
            tax,
            buyer_reference,
            credit_limit: credit_limit.map(MoneyBody::from),
            credit_available: None,
            credit_exceeded: None,
            email,
            warnings: Vec::new(),
            revision,
        }
    }
}

impl From<Address> for AddressBody {
    fn from(Address { street, city, postal_code, country, vat_id }: Address) -> AddressBody {
        AddressBody { street, city, postal_code, country, vat_id }
    }
}

impl AddressBody {
    fn checked(self) -> Result<Address, Problem> {
        let AddressBody { street, city, postal_code, country, vat_id } = self;
        let refused = |field: &str, fault: &str| {
            Problem::invalid(format!("address.{field} {fault}")).at(&format!("address.{field}"))
        };
        codes::check_country(&country).map_err(|fault| refused("country", &fault))?;
        let texts = [("street", &street), ("city", &city), ("postal_code", &postal_code)];
        let vat_text = vat_id.as_ref().map(|id| ("vat_id", id));
        for (field, text) in texts.into_iter().chain(vat_text) {
            if text.len() > NAME_BYTES_MAX || text.chars().any(char::is_control) {
                return Err(refused(
                    field,
                    &format!("must be up to {NAME_BYTES_MAX} bytes without control characters"),
                ));
            }
        }
        let vat_id = codes::vat_id(&country, &vat_id.unwrap_or_default());
        let vat_id = vat_id.map_err(|fault| refused("vat_id", &fault))?;
        Ok(Address { street, city, postal_code, country, vat_id })
    }
}

impl TaxBody {
    fn checked(self) -> Result<ChosenTax, Problem> {
        let is_category_known = TaxRule::chosen(&self.category, Some(0)).is_ok();
        let field = if is_category_known { "tax.rate_basis_points" } else { "tax.category" };
        let rule = TaxRule::chosen(&self.category, self.rate_basis_points).map_err(invalid(field))?;
        Ok(ChosenTax { category: self.category, rate_basis_points: rule.rate_basis_points })
    }
}

/// An input that has passed its checks.
pub(super) struct CheckedAdvertiser {
    pub(super) id: TextId,
    name: String,
    address: Option<Address>,
    tax: Option<Option<ChosenTax>>,
    buyer_reference: Option<Option<String>>,
    credit_limit: Option<Option<Money>>,
    email: Option<Option<String>>,
}

impl CheckedAdvertiser {
    pub(super) fn wanted(&self) -> NewAdvertiser<'_> {
        NewAdvertiser {
            name: &self.name,
            address: self.address.as_ref(),
            tax: self.tax.as_ref().map(Option::as_ref),
            buyer_reference: self.buyer_reference.as_ref().map(Option::as_deref),
            credit_limit: self.credit_limit,
            email: self.email.as_ref().map(Option::as_deref),
        }
    }

    /// Whether creating it gives this advertiser.
    pub(super) fn creates(&self, there: &Advertiser) -> bool {
        let wanted = self.wanted();
        (wanted.name, wanted.address) == (there.name.as_str(), there.address.as_ref())
            && wanted.tax.flatten() == there.tax.as_ref()
            && wanted.buyer_reference.flatten() == there.buyer_reference.as_deref()
            && wanted.credit_limit.flatten() == there.credit_limit
            && wanted.email.flatten() == there.email.as_deref()
    }
}

impl AdvertiserInput {
    /// `path`: the id in the path of a PUT.
    pub(super) fn checked(self, path: Option<TextId>) -> Result<CheckedAdvertiser, Problem> {
        let id = own_id("advertiser_id", path, self.advertiser_id).map_err(invalid("advertiser_id"))?;
        let name = own_name(Some(self.name)).map_err(invalid("name"))?;
        if name.trim().is_empty() {
            return Err(Problem::invalid("name must not be empty").at("name"));
        }
        let reference = |text: Option<String>| {
            text.filter(|text| !text.trim().is_empty()).map(|text| printable("buyer_reference", text)).transpose()
        };
        Ok(CheckedAdvertiser {
            id,
            name,
            address: self.address.map(AddressBody::checked).transpose()?,
            tax: self.tax.map(|tax| tax.map(TaxBody::checked).transpose()).transpose()?,
            buyer_reference: self.buyer_reference.map(reference).transpose().map_err(invalid("buyer_reference"))?,
            credit_limit: self.credit_limit.map(|limit| limit.map(checked_limit).transpose()).transpose()?,
            email: self.email.map(checked_email).transpose()?,
        })
    }
}

/// An empty text removes the address. The check is loose, but keeps out what would break the header of a mail.
fn checked_email(text: Option<String>) -> Result<Option<String>, Problem> {
    let Some(text) = text.as_deref().map(str::trim).filter(|text| !text.is_empty()) else { return Ok(None) };
    let is_odd = |letter: char| letter.is_whitespace() || letter.is_control() || "<>,;:\"@()[]\\".contains(letter);
    let is_part = |part: &str| part.split('.').all(|word| !word.is_empty() && !word.contains(is_odd));
    let is_address =
        text.split_once('@').is_some_and(|(name, host)| is_part(name) && is_part(host) && host.contains('.'));
    if !is_address || text.len() > EMAIL_BYTES_MAX {
        return Err(Problem::invalid("email must be one e-mail address, such as invoices@acme.example").at("email"));
    }
    Ok(Some(text.to_owned()))
}

fn checked_limit(limit: MoneyBody) -> Result<Money, Problem> {
    codes::check_currency(limit.currency).map_err(invalid("credit_limit"))?;
    Ok(Money { amount_micros: bounded_amount("credit_limit", limit, BUDGET_MICROS_MAX)?, currency: limit.currency })
}

/// What may be a mistake in a credit limit that replaces `previous`. A fraction that no invoice can show is not
/// refused, because budgets may have one too.
pub(super) fn limit_warnings(previous: Option<Money>, limit: Option<Money>) -> Vec<String> {
    let Some(Money { amount_micros, currency }) = limit.filter(|_| limit != previous) else { return Vec::new() };
    let replaced = previous.map(|previous| previous.currency).filter(|old| *old != currency).map(|old| {
        format!("the limit in {currency} replaces that in {old}: the advertiser cannot raise budgets in {old} now")
    });
    let too_fine = (amount_micros % codes::unit_micros(currency) != 0).then(|| {
        let amount = in_units(amount_micros, currency);
        format!("the limit of {amount} has more decimals than an invoice in {currency}: check its amount and currency")
    });
    replaced.into_iter().chain(too_fine).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_email_is_one_address_that_breaks_no_header() {
        let checked = |text: &str| checked_email(Some(text.to_owned())).ok();
        assert_eq!(checked(" ap+ads@müller.example "), Some(Some("ap+ads@müller.example".to_owned())));
        assert_eq!(checked(""), Some(None));
        for wrong in
            ["acme", "a@b", "a@b.example, c@d.example", "Ann <a@b.example>", "a@b.example\r\nBcc: x", "a@.example"]
        {
            assert_eq!(checked(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_new_limit_warns_of_another_currency_and_of_a_fraction_that_no_invoice_has() {
        let limit =
            |amount_micros, code: &str| Some(Money { amount_micros, currency: code.to_owned().try_into().unwrap() });
        let (euros, yen) = (limit(10_500_000, "EUR"), limit(10_500_000, "JPY"));
        let [replaced, too_fine] = limit_warnings(euros, yen).try_into().unwrap();
        assert!(replaced.contains("replaces that in EUR") && too_fine.contains("10.50 JPY"), "{replaced} {too_fine}");
        for (previous, new) in [(None, euros), (euros, None), (yen, yen), (yen, limit(11_000_000, "JPY"))] {
            assert_eq!(limit_warnings(previous, new), [""; 0], "{previous:?} {new:?}");
        }
    }

    #[test]
    fn an_answer_without_a_limit_has_only_fields_that_the_first_release_accepts() {
        let output = AdvertiserOutput {
            advertiser_id: "acme".to_owned(),
            name: "Acme".to_owned(),
            address: None,
            tax: None,
            buyer_reference: None,
            credit_limit: None,
            credit_available: None,
            credit_exceeded: None,
            email: None,
            warnings: Vec::new(),
            revision: 1,
        };
        let accepted = json!({
            "advertiser_id": "acme", "name": "Acme", "address": null, "tax": null, "buyer_reference": null, "revision": 1,
        });
        assert_eq!(json!(output), accepted);
    }
}
