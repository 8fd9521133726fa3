//! An advertiser's account: adjustments and deposits reach one invoice each, and the statement ends where the ledger does.

use std::collections::BTreeMap;
use std::pin::pin;
use std::task::Poll;

use chrono::{Days, NaiveDate};
use clicktally_billing::issue::{Closing, Transfer, change_account, close, pay_once, undo_payment};
use clicktally_billing::{BillingError, Day};
use clicktally_database::billing::account_statement::{StatementFilter, account_balances, statement_items};
use clicktally_database::billing::{
    AdjustmentFilter, AdjustmentState, IssuedInvoice, adjustments_of, issued_invoices, no_longer_prepaid,
    payments_in_force, payments_of,
};
use clicktally_database::catalog::credit_limit::reservations;
use clicktally_database::catalog::{NewAdvertiser, Precondition, set_advertiser};
use clicktally_forms::Totals;
use clicktally_ports::books::{AccountAction, AccountChange, CreditClaim};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::money::{Currency, Money};
use clicktally_proto::next_move::NextMove;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::billing_claims::{count, finalize_by_override, run_day, set_terms, valid_clicks};
use crate::clicks::{NOON_MS, produce};
use crate::environment::{Environment, World};
use crate::issue_claims::{berlin, content, issue_month};
use crate::verdict_claims::Judges;

const CENT_MICROS: i64 = 10_000;
/// Two advertisers. Only the first has clicks, in USD.
const ADVERTISERS: [i64; 2] = [10, 11];

fn today() -> NaiveDate {
    Day::of(SystemClock.now_ms()).unwrap().date()
}

fn usd(cents: i64) -> Money {
    Money { amount_micros: cents * CENT_MICROS, currency: Currency::USD }
}

fn change(advertiser_id: i64, action: AccountAction, text: &str) -> AccountChange {
    AccountChange { advertiser_id, action, text: text.to_owned(), recorded_by: "ann".to_owned(), key: None }
}

async fn open_accounts(environment: &Environment, price_micros: i64) -> World {
    let world = environment.world().await;
    set_terms(&world, 1, 1, price_micros, 1_000_000_000, 0).await;
    for id in ADVERTISERS {
        let buyer = NewAdvertiser { name: "Acme", address: Some(&berlin()), ..Default::default() };
        let id = TextId::of(id.to_string()).unwrap();
        set_advertiser(&world.database, None, &id, buyer, Precondition::Any).await.unwrap();
    }
    world
}

async fn finalise(world: &World) {
    let day = Day::of(NOON_MS).unwrap();
    world.archive_all().await;
    run_day(world, day).await;
    finalize_by_override(world, day).await;
}

async fn invoices(world: &World) -> Vec<IssuedInvoice> {
    issued_invoices(&world.database, None, None, "", 1_000).await.unwrap()
}

async fn current_claim(world: &World, advertiser_id: i64) -> CreditClaim {
    let version = reservations(&world.database, advertiser_id.cast_unsigned()).await.unwrap().version;
    CreditClaim { advertiser_id, version }
}

pub(crate) async fn a_refund_follows_its_deposit_and_a_statement_brings_earlier_days_forward(
    environment: &Environment,
) {
    let world = open_accounts(environment, 1_000_000).await;
    let ago = |days| today() - Days::new(days);
    let record = async |action| change_account(&world.database, &change(10, action, "TR"), &SystemClock).await;
    let refund = async |cents, days| {
        let claim = current_claim(&world, 10).await;
        record(AccountAction::Refund { amount: usd(cents), paid_on: ago(days), free_micros: i64::MAX, claim }).await
    };
    for (cents, days) in [(100, 30), (500, 10)] {
        record(AccountAction::Deposit { amount: usd(cents), paid_on: ago(days) }).await.unwrap();
    }
    refund(60, 20).await.unwrap();
    // The last one would have been covered on its day, but not after the refund above.
    for (cents, days, since) in [(40, 31, 30), (41, 15, 10), (41, 25, 10)] {
        let refusal = refund(cents, days).await.unwrap_err().to_string();
        assert!(refusal.contains(&format!("only since {}", ago(since))), "{refusal}");
    }
    refund(540, 10).await.unwrap();

    let statement = async |from, to| {
        let filter = StatementFilter { currency: None, from: Some(ago(from)), to: Some(ago(to)) };
        let items = statement_items(&world.database, (10, today()), filter, "", 99).await.unwrap();
        Vec::from_iter(items.iter().map(|item| format!("{} {}", item.kind, item.balance_micros / CENT_MICROS)))
    };
    assert_eq!(statement(30, 20).await, ["deposit -100"]);
    assert_eq!(statement(20, 10).await, ["brought_forward -100", "refund -40"]);
    assert_eq!(statement(15, 14).await, ["brought_forward -40"]);
}

pub(crate) async fn an_invoice_uses_deposits_and_goodwill_and_gives_them_back(environment: &Environment) {
    let world = open_accounts(environment, 1_000_000).await;
    let clicks = valid_clicks(10, NOON_MS);
    produce(&world, &clicks);
    finalise(&world).await;
    let record =
        async |action, text: &str| change_account(&world.database, &change(10, action, text), &SystemClock).await;
    let refusal = async |action| record(action, "why").await.unwrap_err().to_string();
    let deposit = |cents| AccountAction::Deposit { amount: usd(cents), paid_on: today() };
    let claim = CreditClaim { advertiser_id: 10, version: 0 };
    let refund = |cents| AccountAction::Refund { amount: usd(cents), paid_on: today(), free_micros: 1_009_999, claim };
    let issue = async || issue_month(&world, Day::of(NOON_MS).unwrap()).await.unwrap();
    let void =
        async |number| close(&world.database, number, Closing::Void, ("ann", "why"), &SystemClock).await.unwrap();
    // What each invoice has open, and then the unused deposits.
    let cents = async || {
        let unused = account_balances(&world.database, (10, today())).await.unwrap()[0].deposit_micros;
        let open = invoices(&world).await.into_iter().map(|invoice| invoice.open_micros);
        Vec::from_iter(open.chain([unused]).map(|micros| micros / CENT_MICROS))
    };

    let first = record(deposit(1_000), "TR-1").await.unwrap();
    assert!(record(deposit(1_000), "TR-1").await.unwrap_err().to_string().contains(&format!("is recorded as {first}")));
    let second = record(deposit(1_500), "TR-2").await.unwrap();
    let fee = record(AccountAction::Adjust(usd(500)), "Set-up fee").await.unwrap();
    issue().await;
    let totals = Totals::of(&content(&world, "T-000001").await).unwrap();
    assert_eq!([totals.net, totals.tax, totals.prepaid, totals.due()], [1_500, 285, 1_785, 0]);
    assert_eq!(cents().await, [0, 715]);
    assert!(refusal(AccountAction::Withdraw { adjustment_id: fee.clone() }).await.contains("is on T-000001"));
    assert!(refusal(refund(716)).await.contains("only 7.15 USD of the deposits is unused"));
    assert!(refusal(refund(101)).await.contains("only 1.00 USD"));
    let refunded = record(refund(100), "TR-3").await.unwrap();
    assert!(refusal(refund(100)).await.contains("meanwhile"), "the first refund has used this claim");

    assert_eq!(no_longer_prepaid(&world.database, 10).await.unwrap(), [""; 0]);
    record(AccountAction::Undo { deposit_id: first }, "returned").await.unwrap();
    assert_eq!(no_longer_prepaid(&world.database, 10).await.unwrap(), ["T-000001"]);
    assert_eq!(cents().await, [385, 0], "the invoice keeps what the other deposit covers");
    assert!(refusal(AccountAction::Undo { deposit_id: second }).await.contains("undo that refund"));
    record(AccountAction::Undo { deposit_id: refunded }, "not sent").await.unwrap();
    record(AccountAction::Use { number: "T-000001".to_owned() }, "").await.unwrap();
    assert_eq!(cents().await, [285, 0]);
    void("T-000001").await;
    assert_eq!(cents().await, [0, 1_500]);
    let items = statement_items(&world.database, (10, today()), StatementFilter::default(), "", 99).await.unwrap();
    let kinds = ["deposit", "deposit", "invoice", "refund", "reversal", "reversal", "void", "not_invoiced"];
    assert_eq!(
        Vec::from_iter(items.iter().map(|item| item.kind.as_str())),
        kinds,
        "a day is in the order of its events"
    );

    // Goodwill beyond the clicks is a credit note, which pays their invoice and the next one before any deposit does.
    record(AccountAction::Withdraw { adjustment_id: fee }, "waived").await.unwrap();
    record(AccountAction::Adjust(usd(-1_200)), "Goodwill").await.unwrap();
    assert_eq!(Vec::from_iter(issue().await.issued.iter().map(|row| row.kind)), ["invoice", "credit_note"]);
    assert_eq!(cents().await, [0, 0, 238, 1_500]);
    record(AccountAction::Adjust(usd(300)), "Report").await.unwrap();
    issue().await;
    assert_eq!(cents().await, [0, 0, 0, 0, 1_381]);
    assert_eq!(void("T-000004").await.len(), 1, "an invoice without clicks belongs to no other");
    assert_eq!(cents().await, [0, 0, 238, 0, 1_500]);

    // A credit note for a prepaid invoice returns to the account too, and pays the next invoice before the deposits do.
    let judged = [(clicks[0].clicks[0].click_id, TrafficClass::SophisticatedInvalid, VerdictTier::Review)];
    Judges::of(&world).await.judge(&world, &judged).await;
    finalise(&world).await;
    issue().await;
    assert_eq!(cents().await, [0, 0, 0, 0, 0, 0, 1_500]);
    assert_eq!(void("T-000005").await.len(), 2, "what was issued together is void together");
    let by_view = "SELECT (sum(amount) * 100)::bigint FROM reports.bi_invoice_lines WHERE state <> 'void'";
    assert_eq!(count(&world, by_view).await, -200);
    assert_eq!(void("T-000002").await.len(), 2);
    assert_eq!(cents().await, [0, 0, 0, 0, 0, 0, 1_500]);
}

pub(crate) async fn accounts_agree_with_the_ledger_whatever_happens_or_dies(environment: &Environment) {
    draw_history(environment, 1, 90).await;
}

pub(crate) async fn many_accounts_agree_with_the_ledger(environment: &Environment) {
    for seed in 2..14 {
        draw_history(environment, seed, 200).await;
    }
}

/// Drops the work when it waits for the `waits`-th time, as a process that dies in the middle of its transaction.
async fn die_within(waits: u32, work: impl Future) {
    let (mut work, mut left) = (pin!(work), waits);
    std::future::poll_fn(|context| {
        left = left.saturating_sub(1);
        if work.as_mut().poll(context).is_ready() || left == 0 { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// Runs a step as a caller that retries does: it dies once, is answered, and is repeated. The repeat changes nothing.
async fn retried<T, Step>(world: &World, waits: u32, step: impl Fn() -> Step) -> Option<T>
where
    Step: Future<Output = Result<T, BillingError>>,
{
    let rows = "SELECT (SELECT count(*) FROM billing.ledger_entry) + (SELECT count(*) FROM billing.payment)
        + (SELECT count(*) FROM billing.adjustment) + (SELECT count(*) FROM billing.issued_invoice)";
    die_within(waits, step()).await;
    let answer = step().await;
    assert!(answer.as_ref().err().is_none_or(|error| error.next_move() == NextMove::Reject), "{:?}", answer.err());
    let before = count(world, rows).await;
    drop(step().await);
    assert_eq!(count(world, rows).await, before, "a repeat changes nothing");
    answer.ok()
}

/// What the test was told, by advertiser and currency.
#[derive(Default)]
struct Model {
    /// Deposits and refunds by their ids, and payments by their references: what each has brought to the bank.
    transfers: BTreeMap<String, (i64, Money)>,
    /// The adjustments that are not withdrawn.
    adjustments: BTreeMap<String, (i64, Money)>,
}

async fn draw_history(environment: &Environment, seed: u64, steps: usize) {
    let (world, day) = (&open_accounts(environment, 333_333).await, Day::of(NOON_MS).unwrap());
    let (database, mut random, mut model) = (&world.database, ChaCha8Rng::seed_from_u64(seed), Model::default());
    let (records, mut produced) = (valid_clicks(400, NOON_MS), 0);
    let mut judges = Judges::of(world).await;
    for step in 0..steps {
        let (advertiser, waits) = (*ADVERTISERS.choose(&mut random).unwrap(), random.random_range(1..25));
        let currency =
            if random.random_ratio(1, 5) { Currency::try_from("EUR".to_owned()).unwrap() } else { Currency::USD };
        let amount = Money { currency, ..usd(random.random_range(1..1_500)) };
        let negative = Money { amount_micros: -amount.amount_micros, currency };
        let (text, paid_on) = (format!("step {step}"), today());
        let record = async |advertiser, action| {
            let change = AccountChange { key: Some(text.clone()), ..change(advertiser, action, &text) };
            retried(world, waits, || change_account(database, &change, &SystemClock)).await
        };
        let all = invoices(world).await;
        let open = Vec::from_iter(all.iter().filter(|invoice| invoice.closed.is_none()));
        let (any, open) = (all.choose(&mut random), open.choose(&mut random));
        let mut pick = |from: &BTreeMap<String, (i64, Money)>| {
            let ids = Vec::from_iter(from.iter().filter(|(id, _)| !id.starts_with("step")));
            ids.choose(&mut random).map(|(id, (advertiser, _))| ((*id).clone(), *advertiser))
        };
        let (transfer, adjustment) = (pick(&model.transfers), pick(&model.adjustments));
        match (random.random_range(0..20), any, open) {
            (0, ..) => {
                let more = random.random_range(1..25);
                produce(world, &records[produced..produced + more]);
                let judged = records[random.random_range(0..produced + more)].clicks[0].click_id;
                judges.judge(world, &[(judged, TrafficClass::SophisticatedInvalid, VerdictTier::Review)]).await;
                produced += more;
                finalise(world).await;
            }
            (1..=4, ..) => {
                let amount = if random.random() { amount } else { negative };
                let id = record(advertiser, AccountAction::Adjust(amount)).await.unwrap();
                model.adjustments.insert(id, (advertiser, amount));
            }
            (5, ..) => {
                let Some((adjustment_id, advertiser)) = adjustment else { continue };
                if let Some(id) = record(advertiser, AccountAction::Withdraw { adjustment_id }).await {
                    model.adjustments.remove(&id);
                }
            }
            (6 | 7, ..) => {
                let id = record(advertiser, AccountAction::Deposit { amount, paid_on }).await.unwrap();
                model.transfers.insert(id, (advertiser, amount));
            }
            (8, ..) => {
                let claim = current_claim(world, advertiser).await;
                let id =
                    record(advertiser, AccountAction::Refund { amount, paid_on, free_micros: i64::MAX, claim }).await;
                model.transfers.extend(id.map(|id| (id, (advertiser, negative))));
            }
            (9, ..) => {
                let Some((deposit_id, advertiser)) = transfer else { continue };
                if let Some(id) = record(advertiser, AccountAction::Undo { deposit_id }).await {
                    model.transfers.remove(&id);
                }
            }
            (10 | 11, _, Some(invoice)) => {
                let transfer = Transfer {
                    on: paid_on,
                    amount_micros: Some(amount.amount_micros),
                    reference: &text,
                    by: "ann",
                    claim: None,
                };
                let pay = || pay_once(database, &invoice.number, transfer, &text, &SystemClock);
                let paid =
                    Money { currency: invoice.currency, ..if invoice.kind == "invoice" { amount } else { negative } };
                model
                    .transfers
                    .extend(retried(world, waits, pay).await.map(|()| (text, (invoice.advertiser_id, paid))));
            }
            (12, _, Some(invoice)) => {
                record(invoice.advertiser_id, AccountAction::Use { number: invoice.number.clone() }).await;
            }
            (13 | 14, Some(invoice), _) => {
                let payments = payments_of(database, &invoice.number).await.unwrap();
                let Some(payment) = payments_in_force(&payments).last() else { continue };
                retried(world, waits, || undo_payment(database, &payment.payment_id, ("ann", "why"), &SystemClock))
                    .await;
                let payments = payments_of(database, &invoice.number).await.unwrap();
                if payments.iter().any(|other| other.undoes.as_ref() == Some(&payment.payment_id)) {
                    model.transfers.remove(&payment.reference);
                }
            }
            (15, Some(invoice), _) => {
                retried(world, waits, || close(database, &invoice.number, Closing::Void, ("ann", "why"), &SystemClock))
                    .await;
            }
            _ => drop(retried(world, 2 * waits, || issue_month(world, day)).await.unwrap()),
        }
        check(world, &model, &format!("seed {seed}, step {step}")).await;
    }
    issue_month(world, day).await.unwrap();
    check(world, &model, &format!("seed {seed}, at the end")).await;
    let pending = "SELECT count(*) FROM billing.adjustment_state WHERE state = 'pending'";
    assert_eq!(count(world, pending).await, 0, "seed {seed}: an issue takes every adjustment");
    assert!(count(world, "SELECT count(*) FROM billing.payment WHERE is_prepaid").await > 0, "seed {seed}");
}

async fn check(world: &World, model: &Model, when: &str) {
    let (database, all) = (&world.database, invoices(world).await);
    let ledger = "SELECT advertiser_id, currency::text, account, sum(amount_micros)::bigint FROM billing.ledger_entry GROUP BY 1, 2, 3";
    let ledger: Vec<(i64, String, String, i64)> = sqlx::query_as(ledger).fetch_all(&world.pool).await.unwrap();
    for (advertiser, code) in ADVERTISERS.into_iter().flat_map(|id| [(id, "USD"), (id, "EUR")]) {
        let currency = Currency::try_from(code.to_owned()).unwrap();
        let own = || ledger.iter().filter(|row| (row.0, row.1.as_str()) == (advertiser, code));
        let posted = |account: &str| own().filter(|row| row.2 == account).map(|row| row.3).sum::<i64>();
        let modelled = |of: &BTreeMap<String, (i64, Money)>| {
            let own = of.values().filter(|(whose, amount)| (*whose, amount.currency) == (advertiser, currency));
            own.map(|(_, amount)| amount.amount_micros).sum::<i64>()
        };
        assert_eq!(own().map(|row| row.3).sum::<i64>(), 0, "{when}: the ledger balances");
        assert_eq!(posted("bank"), modelled(&model.transfers), "{when}: each transfer is posted once");
        let filter = AdjustmentFilter { state: Some(AdjustmentState::Pending), ..AdjustmentFilter::default() };
        let pending = adjustments_of(database, advertiser, filter, 1_000).await.unwrap();
        let pending: i64 =
            pending.iter().filter(|one| one.debtor.currency == currency).map(|one| one.amount_micros).sum();
        assert_eq!(
            pending - posted("adjustments"),
            modelled(&model.adjustments),
            "{when}: each adjustment counts once"
        );

        let filter = StatementFilter { currency: Some(currency), ..StatementFilter::default() };
        let items = statement_items(database, (advertiser, today()), filter, "", 1_000).await.unwrap();
        let receivable = posted("advertiser_receivable");
        assert_eq!(items.last().map_or(0, |last| last.balance_micros), receivable, "{when}: {items:?}");
        let balances = account_balances(database, (advertiser, today())).await.unwrap();
        let account = balances.iter().find(|account| account.currency == currency);
        assert_eq!(account.map_or(0, |account| account.pending_micros), pending, "{when}: {balances:?}");
        let Some(account) = account else { continue };
        let issued = all.iter().filter(|one| (one.advertiser_id, one.currency) == (advertiser, currency));
        let open: i64 = issued.map(|one| if one.kind == "invoice" { one.open_micros } else { -one.open_micros }).sum();
        assert!(account.deposit_micros >= 0 && all.iter().all(|one| one.open_micros >= 0), "{when}: {account:?}");
        let owed = open + account.not_invoiced_micros - account.deposit_micros;
        assert_eq!((owed, account.balance_micros), (receivable, receivable), "{when}: no amount is used twice");
    }
}
