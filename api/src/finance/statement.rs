//! `/v1/advertisers/{advertiser_id}/statement`: what an advertiser was billed and has paid, with a running balance.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use clicktally_database::Day;
use clicktally_database::billing::account_statement::{
    AccountBalance, StatementFilter, StatementItem, account_balances, statement_items,
};
use clicktally_forms::typed_table::{Cells, to_csv};
use clicktally_proto::money::{Currency, Money};
use serde::Serialize;
use utoipa::ToSchema;

use super::invoices::today;
use crate::access::principal::Tenant;
use crate::catalogue::advertisers::known_advertiser;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{configured, unavailable, within};
use crate::reports::table_forms::TableForm;
use crate::request::page::{Limit, cut_page, read_cursor};
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::money_body::MoneyBody;
use crate::text_forms::query_parameters::{Parameters, refuse_unknown};

const CSV_ROWS_MAX: u32 = 100_000;

const COLUMNS: [(&str, Cells<StatementItem>); 8] = [
    ("date", Cells::Text(|item| Some(item.date.to_string()))),
    ("kind", Cells::Text(|item| Some(item.kind.clone()))),
    ("number", Cells::Text(|item| item.number.clone())),
    ("id", Cells::Text(|item| item.id.clone())),
    ("reference", Cells::Text(|item| item.reference.clone())),
    ("amount", Cells::Amount(|item| item.amount_micros)),
    ("balance", Cells::Amount(|item| item.balance_micros)),
    ("currency", Cells::Text(|item| Some(item.currency.to_string()))),
];

#[derive(Debug, Serialize, ToSchema)]
pub struct AccountStatement {
    /// By currency, and the oldest first.
    pub items: Vec<AccountItem>,
    /// Today's balance in each currency, whichever page and days this is.
    pub balances: Vec<CurrencyBalance>,
    /// Send it as `cursor` to get the next page; null on the last page.
    pub next_cursor: Option<String>,
    /// The same as `next_cursor`.
    pub next: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct AccountItem {
    pub date: String,
    /// `invoice`, `credit_note`, `void`, `payment`, `deposit`, `refund`, or `reversal` for one of the last three that is
    /// undone. The last item is `not_invoiced` while final days are on no invoice; it has no tax yet. With `from`, the
    /// first item is `brought_forward`, the sum of all earlier ones.
    pub kind: String,
    /// The invoice or credit note that it is, or belongs to.
    pub number: Option<String>,
    /// It names a payment, deposit or refund in a request that undoes it.
    pub id: Option<String>,
    /// The bank's reference, or the reason of a reversal.
    pub reference: Option<String>,
    /// A later `reversal` takes it back.
    pub undone: bool,
    /// Above zero: the advertiser owes more.
    pub amount: MoneyBody,
    /// After this item. Above zero it is what the advertiser owes.
    pub balance: MoneyBody,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct CurrencyBalance {
    /// The advertiser's balance in the ledger. Above zero it is what the advertiser owes.
    pub balance: MoneyBody,
    /// The part of the balance that is on no invoice yet, without tax.
    pub not_invoiced: MoneyBody,
    /// Deposits and excess payments that no invoice has used. They lower the balance.
    pub unused_deposits: MoneyBody,
    /// Fees less goodwill that wait for the next invoice, without tax. They are not in the balance yet.
    pub pending_adjustments: MoneyBody,
}

impl From<StatementItem> for AccountItem {
    fn from(item: StatementItem) -> AccountItem {
        let money = |amount_micros| Money { amount_micros, currency: item.currency }.into();
        let (amount, balance) = (money(item.amount_micros), money(item.balance_micros));
        let StatementItem { date, kind, number, id, reference, is_undone: undone, .. } = item;
        AccountItem { date: date.to_string(), kind, number, id, reference, undone, amount, balance }
    }
}

impl From<AccountBalance> for CurrencyBalance {
    fn from(account: AccountBalance) -> CurrencyBalance {
        let money = |amount_micros| Money { amount_micros, currency: account.currency }.into();
        CurrencyBalance {
            balance: money(account.balance_micros),
            not_invoiced: money(account.not_invoiced_micros),
            unused_deposits: money(account.deposit_micros),
            pending_adjustments: money(account.pending_micros),
        }
    }
}

/// Get a statement of account
///
/// Lists an advertiser's invoices, credit notes, payments and deposits, with a running balance for each currency. An
/// advertiser reads its own. The CSV has all pages, with amounts in units of their currency.
#[utoipa::path(
    get, path = "/v1/advertisers/{advertiser_id}/statement", tag = "accounts",
    params(
        ("advertiser_id" = String, Path),
        ("currency" = Option<String>, Query, description = "such as USD; without it, all"),
        ("from" = Option<String>, Query, description = "the first day, such as 2026-12-01"),
        ("to" = Option<String>, Query, description = "the day after the last one"),
        ("format" = Option<String>, Query, description = "json or csv; overrides Accept"),
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page"),
        ("limit" = Option<u32>, Query, description = "1 to 1,000, default 100; only for JSON"),
    ),
    responses(
        (status = 200, content((AccountStatement = "application/json"), (String = "text/csv"))),
        (status = 400, body = Problem),
        (status = 404, body = Problem),
        (status = 409, description = "The CSV would have more than 100,000 rows", body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn get_statement(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    PathText(advertiser_id): PathText,
    headers: HeaderMap,
    QueryParameters(parameters): QueryParameters,
) -> Result<Response, Problem> {
    refuse_unknown(&parameters, &["currency", "from", "to", "format", "cursor", "limit"])?;
    let is_csv = match TableForm::asked(&parameters, &headers) {
        Ok(form @ (None | Some(TableForm::Csv))) => form.is_some(),
        _ => return Err(Problem::invalid("format must be json or csv")),
    };
    if is_csv && ["limit", "cursor"].iter().any(|name| parameters.contains_key(*name)) {
        return Err(Problem::invalid("a CSV has the whole statement: leave limit and cursor out"));
    }
    let filter = filter_of(&parameters)?;
    let is_position = |text: &&str| text.split('.').count() > 3 && !text.contains(char::is_control);
    let after = read_cursor(&parameters, |text| Some(text).filter(is_position).map(str::to_owned))?.unwrap_or_default();
    let limit = if is_csv { CSV_ROWS_MAX } else { Limit::STANDARD.of(&parameters)? };
    let account = (known_advertiser(&state, tenant, &advertiser_id).await?.id.cast_signed(), today(&state));
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    let items = statement_items(database, account, filter, &after, limit + 1);
    let mut items = within(state.query_deadline, items).await.map_err(unavailable)?;
    let next = cut_page(&mut items, limit as usize, |last| last.position.clone());
    if is_csv {
        return csv_of(&items, next.is_some());
    }
    let balances = within(state.query_deadline, account_balances(database, account)).await.map_err(unavailable)?;
    let balances =
        balances.into_iter().filter(|balance| filter.currency.is_none_or(|wanted| wanted == balance.currency));
    let statement = AccountStatement {
        items: items.into_iter().map(AccountItem::from).collect(),
        balances: balances.map(CurrencyBalance::from).collect(),
        next_cursor: next.clone(),
        next,
    };
    Ok(Json(statement).into_response())
}

fn filter_of(parameters: &Parameters) -> Result<StatementFilter, Problem> {
    let currency = parameters.get("currency").cloned().map(Currency::try_from).transpose();
    let currency = currency.map_err(|_| Problem::invalid("currency must be three capital letters, such as USD"))?;
    let day = |name: &str| {
        let day = parameters.get(name).map(|text| text.parse().map(Day::date)).transpose();
        day.map_err(|_| Problem::invalid(format!("{name} must be a day, such as 2026-12-01")))
    };
    let (from, to) = (day("from")?, day("to")?);
    if from.zip(to).is_some_and(|(from, to)| from >= to) {
        return Err(Problem::invalid("to is exclusive, so it must be after from"));
    }
    Ok(StatementFilter { currency, from, to })
}

fn csv_of(items: &[StatementItem], is_cut: bool) -> Result<Response, Problem> {
    if is_cut {
        let detail =
            format!("a CSV holds {CSV_ROWS_MAX} rows: choose a currency or fewer days, or read the pages of JSON");
        return Err(Problem::new(ProblemKind::LimitReached, detail));
    }
    let table = to_csv(&COLUMNS, items).map_err(|error| Problem::new(ProblemKind::Overloaded, error.to_string()))?;
    let file = "attachment; filename=\"statement.csv\"";
    Ok(([(header::CONTENT_TYPE, TableForm::Csv.content_type()), (header::CONTENT_DISPOSITION, file)], table)
        .into_response())
}
