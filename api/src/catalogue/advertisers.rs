//! `/v1/advertisers`: who pays for campaigns. Kept in PostgreSQL, guarded by revision (ETag / If-Match).

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use clicktally_capture::json_scalar::text_id;
use clicktally_database::catalog::{
    Advertiser, AdvertiserChange, Precondition, advertiser, set_advertiser, some_advertisers,
};
use clicktally_proto::command::Rejection;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::money::Money;
use serde_json::json;

use super::advertiser_body::{
    AddressBody, AdvertiserInput, AdvertiserOutput, AdvertiserPage, AdvertiserPatch, CheckedAdvertiser, limit_warnings,
};
use super::credit_account::{Credit, credit_after_change, credit_of};
use super::etag::{IfMatch, Tagged, tagged};
use super::fields::{PATCHES_TRIED_MAX, PageRequest, invalid};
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
            Ok(answer_change(&state, StatusCode::CREATED, (there, None)).await)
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
    // Only an operator can follow the remedies of this warning.
    let warning = credit.filter(|_| tenant.0.is_none()).and_then(|credit| credit.warning(&found));
    Ok(answer(StatusCode::OK, found, credit, Vec::from_iter(warning)))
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

/// An advertiser after a change, and its credit limit before it.
type Changed = (Advertiser, Option<Money>);

/// The inner error is the advertiser for which the precondition does not hold.
async fn change(
    state: &ApiState,
    input: &CheckedAdvertiser,
    precondition: Precondition,
) -> Result<Result<Changed, Option<Advertiser>>, Problem> {
    let change = set_advertiser(database(state)?, state.cluster_id(), &input.id, input.wanted(), precondition);
    match within(state.query_deadline, change).await.map_err(unavailable)? {
        AdvertiserChange::Made(advertiser, previous_limit) => Ok(Ok((advertiser, previous_limit))),
        AdvertiserChange::Refused(there) => Ok(Err(there)),
        AdvertiserChange::TextTaken(text) => {
            let taken = Rejection::TextTaken(TextId { id: input.id.id, text });
            Err(Problem::new(ProblemKind::AlreadyExists, taken.to_string()).at("advertiser_id"))
        }
    }
}

async fn answer_change(state: &Arc<ApiState>, status: StatusCode, changed: Changed) -> Tagged<AdvertiserOutput> {
    let (advertiser, previous_limit) = changed;
    let credit = credit_after_change(state, &advertiser).await;
    let mut warnings = limit_warnings(previous_limit, advertiser.credit_limit);
    warnings.extend(credit.and_then(|credit| credit.warning(&advertiser)));
    answer(status, advertiser, credit, warnings)
}

fn answer(
    status: StatusCode,
    advertiser: Advertiser,
    credit: Option<Credit>,
    warnings: Vec<String>,
) -> Tagged<AdvertiserOutput> {
    let output = AdvertiserOutput {
        warnings,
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
        let (status, _, Json(output)) = answer_change(&without_postgres, StatusCode::OK, (changed, None)).await;
        assert_eq!((status, output.revision), (StatusCode::OK, 2));
        assert!(output.credit_limit.is_some() && output.credit_available.is_none());
    }
}
