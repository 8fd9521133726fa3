//! `/v1/advertisers`: who pays for campaigns. Kept in PostgreSQL, guarded by revision (ETag / If-Match).

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use clicktally_capture::json_scalar::{Scalar, text_id};
use clicktally_database::catalog::{
    Address, Advertiser, AdvertiserChange, ChosenTax, NewAdvertiser, Precondition, advertiser, set_advertiser,
    some_advertisers,
};
use clicktally_forms::{TaxRule, codes};
use clicktally_proto::command::Rejection;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::limits::{BUDGET_MICROS_MAX, NAME_BYTES_MAX};
use clicktally_proto::money::Money;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::credit_account::{Credit, credit};
use super::etag::{IfMatch, Tagged, tagged};
use super::fields::{PATCHES_TRIED_MAX, PageRequest, bounded_amount, in_units, invalid, own_id, own_name, printable};
use super::postgres::database;
use crate::access::principal::Tenant;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{unavailable, within};
use crate::request::body_bytes::BodyBytes;
use crate::request::idempotency::idempotency_key;
use crate::request::json_fields::{Patch, merged};
use crate::request::page::cut_page;
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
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
    // Release 0.1.0 refuses an answer that is sent back with this field or the next three, also if it is null.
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
struct CheckedAdvertiser {
    id: TextId,
    name: String,
    address: Option<Address>,
    tax: Option<Option<ChosenTax>>,
    buyer_reference: Option<Option<String>>,
    credit_limit: Option<Option<Money>>,
    email: Option<Option<String>>,
}

impl CheckedAdvertiser {
    fn wanted(&self) -> NewAdvertiser<'_> {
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
    fn creates(&self, there: &Advertiser) -> bool {
        let wanted = self.wanted();
        (wanted.name, wanted.address) == (there.name.as_str(), there.address.as_ref())
            && wanted.tax.flatten() == there.tax.as_ref()
            && wanted.buyer_reference.flatten() == there.buyer_reference.as_deref()
            && wanted.credit_limit.flatten() == there.credit_limit
            && wanted.email.flatten() == there.email.as_deref()
    }
}

/// Create an advertiser
///
/// An advertiser pays for campaigns, and needs an address to receive invoices. Send an `Idempotency-Key` to make
/// retries safe.
#[utoipa::path(
    post, path = "/v1/advertisers", tag = "advertisers", request_body = AdvertiserInput,
    params(("Idempotency-Key" = Option<String>, Header, description = "a repeat of a request that succeeded gets the same answer")),
    responses(
        (status = 201, body = AdvertiserOutput),
        (status = 400, body = Problem),
        (status = 409, description = "The advertiser already exists", body = Problem),
        (status = 503, description = "PostgreSQL did not answer; the change may have been made", body = Problem),
    )
)]
pub async fn create_advertiser(
    State(state): State<Arc<ApiState>>,
    headers: HeaderMap,
    body: BodyBytes,
) -> Result<Tagged<AdvertiserOutput>, Problem> {
    let may_be_a_repeat = idempotency_key(&headers)?.is_some();
    let input = body.json::<AdvertiserInput>()?.checked(None)?;
    match change(&state, &input, Precondition::Absent).await? {
        Ok(created) => Ok(answer_change(&state, StatusCode::CREATED, created).await),
        Err(Some(there)) if may_be_a_repeat && input.creates(&there) => {
            Ok(answer_change(&state, StatusCode::CREATED, there).await)
        }
        Err(_) => {
            let detail = format!("advertiser {} already exists: change it with PUT", input.id.written());
            Err(Problem::new(ProblemKind::AlreadyExists, detail).at("advertiser_id"))
        }
    }
}

/// Create or update an advertiser
///
/// Sets the name, billing address, e-mail address, tax, buyer's reference and credit limit. Fields that are left out are
/// kept. An advertiser needs an address to receive invoices. Send `If-Match` to avoid overwriting a concurrent change.
#[utoipa::path(
    put, path = "/v1/advertisers/{advertiser_id}", tag = "advertisers", request_body = AdvertiserInput,
    params(
        ("advertiser_id" = String, Path),
        ("If-Match" = Option<String>, Header, description = "the ETag of the revision to replace; *: the advertiser must exist, at any revision; without it, any revision, and an advertiser that does not exist is created"),
    ),
    responses(
        (status = 200, body = AdvertiserOutput),
        (status = 400, body = Problem),
        (status = 412, description = "The advertiser has changed in the meantime", body = Problem),
        (status = 503, description = "PostgreSQL did not answer; the change may have been made", body = Problem),
    )
)]
pub async fn put_advertiser(
    State(state): State<Arc<ApiState>>,
    PathText(advertiser_id): PathText,
    headers: HeaderMap,
    body: BodyBytes,
) -> Result<Tagged<AdvertiserOutput>, Problem> {
    let path = id_of(&advertiser_id)?;
    let input = body.json::<AdvertiserInput>()?.checked(Some(path))?;
    let precondition = IfMatch::of(&headers)?.into();
    match change(&state, &input, precondition).await? {
        Ok(changed) => Ok(answer_change(&state, StatusCode::OK, changed).await),
        Err(Some(there)) => Err(moved(&there)),
        Err(None) => {
            let detail = format!("advertiser {advertiser_id} does not exist: create it with POST");
            Err(Problem::new(ProblemKind::RevisionMoved, detail))
        }
    }
}

/// Change fields of an advertiser
///
/// Merges the fields into the newest revision, so concurrent changes of different fields all hold. A refusal names its
/// field under `errors`.
#[utoipa::path(
    patch, path = "/v1/advertisers/{advertiser_id}", tag = "advertisers", request_body = AdvertiserPatch,
    params(
        ("advertiser_id" = String, Path),
        ("If-Match" = Option<String>, Header, description = "the ETag of the revision to change; without it, the newest"),
    ),
    responses(
        (status = 200, body = AdvertiserOutput),
        (status = 404, body = Problem),
        (status = 412, description = "The advertiser has changed in the meantime", body = Problem),
        (status = 503, description = "PostgreSQL did not answer; the change may have been made", body = Problem),
    )
)]
pub async fn patch_advertiser(
    State(state): State<Arc<ApiState>>,
    PathText(advertiser_id): PathText,
    headers: HeaderMap,
    body: BodyBytes,
) -> Result<Tagged<AdvertiserOutput>, Problem> {
    let id = id_of(&advertiser_id)?;
    let expected = IfMatch::of(&headers)?.revision();
    let patch: Patch = body.json()?;
    for _ in 0..PATCHES_TRIED_MAX {
        let current = known_advertiser(&state, Tenant::default(), &advertiser_id).await?;
        if expected.is_some_and(|expected| expected != current.revision) {
            return Err(moved(&current));
        }
        // An address that the patch leaves alone is not checked again: it may be older than today's rules.
        let address = current.address.filter(|_| patch.contains_key("address")).map(AddressBody::from);
        let input: AdvertiserInput = merged(json!({ "name": current.name, "address": address }), &patch, "address")?;
        let input = input.checked(Some(id.clone()))?;
        if let Ok(changed) = change(&state, &input, Precondition::Revision(current.revision)).await? {
            return Ok(answer_change(&state, StatusCode::OK, changed).await);
        }
    }
    let detail = format!("advertiser {advertiser_id} changes faster than this edit can be merged: send it again");
    Err(Problem::new(ProblemKind::Overloaded, detail))
}

fn moved(there: &Advertiser) -> Problem {
    let detail = format!("advertiser {} is at revision {}: read it again", there.written, there.revision);
    Problem::new(ProblemKind::RevisionMoved, detail)
}

/// Get an advertiser
///
/// Returns the name, billing address, tax, buyer's reference, and the credit limit with what is left of it. The
/// `ETag` header is the revision.
#[utoipa::path(
    get, path = "/v1/advertisers/{advertiser_id}", tag = "advertisers", params(("advertiser_id" = String, Path)),
    responses(
        (status = 200, description = "With its ETag", body = AdvertiserOutput),
        (status = 404, body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn get_advertiser(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    PathText(advertiser_id): PathText,
) -> Result<Tagged<AdvertiserOutput>, Problem> {
    let found = known_advertiser(&state, tenant, &advertiser_id).await?;
    let credit = credit_of(&state, &found).await?;
    Ok(answer(StatusCode::OK, found, credit))
}

pub(crate) async fn known_advertiser(state: &ApiState, tenant: Tenant, text: &str) -> Result<Advertiser, Problem> {
    let id = id_of(text)?.id;
    let found = within(state.query_deadline, advertiser(database(state)?, id)).await.map_err(unavailable)?;
    found.filter(|_| tenant.sees(id)).ok_or_else(|| {
        Problem::new(ProblemKind::NotFound, format!("there is no advertiser {text}; campaigns may still name it"))
    })
}

/// List advertisers
///
/// Returns one page of advertisers. Send `next_cursor` as `cursor` to get the next page.
#[utoipa::path(
    get, path = "/v1/advertisers", tag = "advertisers",
    params(
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page"),
        ("limit" = Option<u32>, Query, description = "1 to 1,000, default 100"),
    ),
    responses(
        (status = 200, body = AdvertiserPage),
        (status = 400, body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn list_advertisers(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<AdvertiserPage>, Problem> {
    let page = PageRequest::of(&parameters)?;
    let database = database(&state)?;
    let found = match tenant.0 {
        Some(own) => {
            let own = within(state.query_deadline, advertiser(database, own)).await;
            own.map(|own| own.into_iter().filter(|own| own.id > page.after).collect())
        }
        None => within(state.query_deadline, some_advertisers(database, page.after, page.items_wanted())).await,
    };
    let mut found: Vec<Advertiser> = found.map_err(unavailable)?;
    let next = cut_page(&mut found, page.limit, |last| last.id.to_string());
    let items = found.into_iter().map(AdvertiserOutput::from).collect();
    Ok(Json(AdvertiserPage { items, next_cursor: next.clone(), next }))
}

impl AdvertiserInput {
    /// `path`: the id in the path of a PUT.
    fn checked(self, path: Option<TextId>) -> Result<CheckedAdvertiser, Problem> {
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

/// The inner error is the advertiser for which the precondition does not hold.
async fn change(
    state: &ApiState,
    input: &CheckedAdvertiser,
    precondition: Precondition,
) -> Result<Result<Advertiser, Option<Advertiser>>, Problem> {
    let change = set_advertiser(database(state)?, state.cluster_id(), &input.id, input.wanted(), precondition);
    match within(state.query_deadline, change).await.map_err(unavailable)? {
        AdvertiserChange::Made(advertiser) => Ok(Ok(advertiser)),
        AdvertiserChange::Refused(there) => Ok(Err(there)),
        AdvertiserChange::TextTaken(text) => {
            let taken = Rejection::TextTaken(TextId { id: input.id.id, text });
            Err(Problem::new(ProblemKind::AlreadyExists, taken.to_string()).at("advertiser_id"))
        }
    }
}

async fn credit_of(state: &Arc<ApiState>, advertiser: &Advertiser) -> Result<Option<Credit>, Problem> {
    let Some(limit) = advertiser.credit_limit else { return Ok(None) };
    Ok(Some(credit(state, advertiser.id, limit).await?))
}

/// For a change that is committed, so a failure to read the credit only leaves it out of the answer.
async fn credit_after_change(state: &Arc<ApiState>, advertiser: &Advertiser) -> Option<Credit> {
    credit_of(state, advertiser).await.unwrap_or_else(|problem| {
        tracing::warn!(advertiser = advertiser.id, ?problem, "the change is saved, but its answer lacks the credit");
        None
    })
}

/// Says so if the advertiser's budgets exceed its credit after a change. Only budgets stop ads.
pub(crate) async fn credit_warning(state: &Arc<ApiState>, advertiser: &Advertiser) -> Option<String> {
    let exceeded = credit_after_change(state, advertiser).await?.exceeded?;
    let (id, amount) = (&advertiser.written, in_units(exceeded.amount_micros, exceeded.currency));
    Some(format!(
        "the budgets and charges of advertiser '{id}' exceed its credit by {amount}, and its ads are still served: lower a \
         budget, or record a deposit"
    ))
}

async fn answer_change(state: &Arc<ApiState>, status: StatusCode, advertiser: Advertiser) -> Tagged<AdvertiserOutput> {
    let credit = credit_after_change(state, &advertiser).await;
    answer(status, advertiser, credit)
}

fn answer(status: StatusCode, advertiser: Advertiser, credit: Option<Credit>) -> Tagged<AdvertiserOutput> {
    let output = AdvertiserOutput {
        credit_available: credit.map(|credit| credit.available.into()),
        credit_exceeded: credit.and_then(|credit| credit.exceeded).map(MoneyBody::from),
        ..AdvertiserOutput::from(advertiser)
    };
    tagged(status, output.revision, output)
}

fn id_of(text: &str) -> Result<TextId, Problem> {
    text_id("advertiser_id", text).map_err(invalid("advertiser_id"))
}

#[cfg(test)]
mod tests {
    use clicktally_proto::money::Currency;

    use super::*;
    use crate::access::source::Sources;
    use crate::router::tests::state_of;
    use crate::state::Roles;

    #[tokio::test]
    async fn a_committed_change_is_answered_although_the_credit_cannot_be_read() {
        let without_postgres = Arc::new(state_of(Roles { capture: false, serve: true }, Sources::default()));
        let changed = Advertiser {
            id: 7,
            written: "7".to_owned(),
            name: "Acme".to_owned(),
            address: None,
            tax: None,
            buyer_reference: None,
            credit_limit: Some(Money { amount_micros: 1_000_000, currency: Currency::USD }),
            email: None,
            revision: 2,
        };
        assert!(credit_of(&without_postgres, &changed).await.is_err());
        let (status, _, Json(output)) = answer_change(&without_postgres, StatusCode::OK, changed).await;
        assert_eq!((status, output.revision), (StatusCode::OK, 2));
        assert!(output.credit_limit.is_some() && output.credit_available.is_none());
    }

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
            revision: 1,
        };
        let accepted = json!({
            "advertiser_id": "acme", "name": "Acme", "address": null, "tax": null, "buyer_reference": null, "revision": 1,
        });
        assert_eq!(json!(output), accepted);
    }
}
