//! What the routes of an advertiser's account share: whose account it is, and the way to the books.

use axum::Extension;
use axum::http::HeaderMap;
use clicktally_database::catalog::Advertiser;
use clicktally_ports::books::{AccountAction, AccountChange, BooksError};
use clicktally_proto::money::Money;
use serde::Deserialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::payments::{books_outcome, name_of, require_own_books};
use super::preview::require_primary;
use crate::access::principal::{Principal, Tenant};
use crate::catalogue::advertisers::known_advertiser;
use crate::problem::Problem;
use crate::request::idempotency::idempotency_key;
use crate::state::ApiState;
use crate::text_forms::money_body::read_money;

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReasonInput {
    /// Why it is taken back, in up to 200 characters. It is recorded.
    pub(super) reason: String,
}

/// A request that may change one advertiser's account.
pub(super) struct AccountRequest<'a> {
    state: &'a ApiState,
    pub(super) advertiser: Advertiser,
    recorded_by: String,
    key: Option<String>,
}

impl<'a> AccountRequest<'a> {
    pub(super) async fn of(
        state: &'a ApiState,
        advertiser_id: &str,
        caller: Option<Extension<Principal>>,
        headers: &HeaderMap,
    ) -> Result<AccountRequest<'a>, Problem> {
        let key = idempotency_key(headers)?.map(str::to_owned);
        require_primary(state)?;
        let advertiser = known_advertiser(state, Tenant(None), advertiser_id).await?;
        require_own_books(state).await?;
        Ok(AccountRequest { state, advertiser, recorded_by: name_of(caller), key })
    }

    pub(super) fn advertiser_id(&self) -> i64 {
        self.advertiser.id.cast_signed()
    }

    /// The inner result has the id of what was recorded.
    pub(super) async fn record(
        &self,
        action: AccountAction,
        text: &str,
    ) -> Result<Result<String, BooksError>, Problem> {
        let change = AccountChange {
            advertiser_id: self.advertiser_id(),
            action,
            text: text.to_owned(),
            recorded_by: self.recorded_by.clone(),
            key: self.key.clone(),
        };
        books_outcome(self.state, self.state.books.change_account(change)).await
    }

    /// Says so if `amount` cannot count towards the credit, which is in one currency.
    pub(super) fn other_currency(&self, amount: Money) -> Option<String> {
        let limit = self.advertiser.credit_limit.filter(|limit| limit.currency != amount.currency)?;
        let (limit, own) = (limit.currency, amount.currency);
        Some(format!(
            "the credit limit is in {limit}, so this amount in {own} changes no credit, and only invoices in {own}"
        ))
    }
}

pub(super) fn amount_of(amount: Option<Value>) -> Result<Money, Problem> {
    let detail = r#"amount must be money, such as {"amount_micros": 5000000, "currency": "USD"}"#;
    read_money(amount).ok_or_else(|| Problem::invalid(detail).at("amount"))
}
