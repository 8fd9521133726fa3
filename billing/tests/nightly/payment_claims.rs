//! An invoice is previewed, paid in parts and set off, and a mistake is undone without changing the ledger's past.

use clicktally_billing::issue::{
    Closing, PaidRow, Transfer, close, issue, pay, pay_once, preview, preview_page, set_off, undo_payment,
};
use clicktally_billing::{BillingError, Day};
use clicktally_database::billing::{ClosedState, InvoiceState, issued_invoices, payments_of};
use clicktally_database::catalog::credit_limit::booked_credit;
use clicktally_database::catalog::{NewAdvertiser, Precondition, set_advertiser};
use clicktally_ports::books::CreditClaim;
use clicktally_ports::books::PreviewQuery;
use clicktally_proto::clock::{Clock, ManualClock, SystemClock};
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::money::Currency;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};

use crate::billing_claims::{count, finalize_by_override, run_day, set_terms, valid_clicks};
use crate::clicks::{NOON_MS, produce};
use crate::environment::{Environment, World};
use crate::issue_claims::{RECEIVABLE, berlin, finalise_documents, issue_month, rules};
use crate::verdict_claims::Judges;

const INVOICE: &str = "T-000001";
const CREDIT_NOTE: &str = "T-000002";
const CENT_MICROS: i64 = 10_000;

pub(crate) async fn a_preview_is_what_will_be_issued_and_spends_no_number(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    // More than one transaction takes.
    finalise_documents(&world, day, 201).await;
    let preview = async |day: Day| {
        let month = day.to_string()[..7].parse().unwrap();
        preview(&world.database, &world.store, month, &rules(), &SystemClock).await.unwrap()
    };
    let running = preview(Day::of(SystemClock.now_ms()).unwrap()).await;
    assert_eq!((running.issued.len(), running.not_ready.as_deref()), (201, Some("these days are not over")));
    let previewed = preview(day).await;
    assert_eq!(previewed.issued[200].number, "T-000201");
    let page = async |after| {
        let query = PreviewQuery { month: day.date(), after, items_max: 1_000 };
        preview_page(&world.database, query, &rules(), &SystemClock).await.unwrap()
    };
    let first = page(None).await;
    let second = page(first.next).await;
    assert_eq!((first.items.len(), second.next, second.open_days.len()), (200, None, 0));
    let paged = first.items.iter().chain(&second.items).map(|item| (&item.advertiser_id, item.net, item.tax));
    assert!(paged.eq(previewed.issued.iter().map(|row| (&row.advertiser_id, row.net, row.tax))));
    assert_eq!(count(&world, "SELECT count(*) FROM billing.issued_invoice").await, 0);
    assert_eq!(issue_month(&world, day).await.unwrap(), previewed);
}

/// An invoice over 11.90 USD, and its credit note over 2.38 USD.
async fn invoice_and_credit_note(world: &World) {
    let day = Day::of(NOON_MS).unwrap();
    set_terms(world, 1, 1, 1_000_000, 100_000_000, 0).await;
    let acme = NewAdvertiser { name: "Acme", address: Some(&berlin()), ..Default::default() };
    set_advertiser(&world.database, None, &TextId::of("10").unwrap(), acme, Precondition::Any).await.unwrap();
    let records = valid_clicks(10, NOON_MS);
    produce(world, &records);
    world.archive_all().await;
    let issue = async || {
        run_day(world, day).await;
        finalize_by_override(world, day).await;
        let issued = issue_month(world, day).await.unwrap().issued.remove(0);
        (issued.net.amount_micros, issued.tax.amount_micros)
    };
    assert_eq!(issue().await, (10_000_000, 1_900_000));
    let verdicts = [0, 1]
        .map(|place| (records[place].clicks[0].click_id, TrafficClass::SophisticatedInvalid, VerdictTier::Review));
    Judges::of(world).await.judge(world, &verdicts).await;
    assert_eq!(issue().await, (2_000_000, 380_000));
}

/// What the invoice and the credit note have open, in cents. Their states and the ledger must agree.
async fn open_cents(world: &World) -> [i64; 2] {
    let issued = issued_invoices(&world.database, None, None, "", 9).await.unwrap();
    assert!(issued.iter().all(|one| one.closed.is_some() == (one.open_micros == 0)), "{issued:?}");
    assert_eq!(count(world, RECEIVABLE).await, issued[0].open_micros - issued[1].open_micros);
    [0, 1].map(|place| issued[place].open_micros / CENT_MICROS)
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(outcome: Result<T, BillingError>, because: &str) {
    let error = outcome.unwrap_err().to_string();
    assert!(error.contains(because), "{error}");
}

pub(crate) async fn open_amounts_equal_the_ledger_whatever_is_paid_set_off_or_undone(environment: &Environment) {
    let world = environment.world().await;
    invoice_and_credit_note(&world).await;
    let (database, on) = (&world.database, Day::of(SystemClock.now_ms()).unwrap().date());
    let pay = async |number: &str, cents: Option<i64>| {
        let amount_micros = cents.map(|cents| cents * CENT_MICROS);
        pay(database, number, Transfer { on, amount_micros, reference: "TR-1", by: "ann", claim: None }, &SystemClock)
            .await
    };
    let undo = async |named: &str| undo_payment(database, named, ("ann", "a mistake"), &SystemClock).await;
    let set_off = async || set_off(database, CREDIT_NOTE, None, "ann", &SystemClock).await;

    let PaidRow { state, payment_id: first, .. } = pay(INVOICE, Some(1_000)).await.unwrap();
    assert_eq!((state, open_cents(&world).await), ("open", [190, 238]));
    assert_refused(pay(INVOICE, Some(1_000)).await, "is recorded as T-000001/paid");
    assert_refused(pay(CREDIT_NOTE, Some(239)).await, "at most the open 2.38 USD");
    let listed = async |state| {
        let found = issued_invoices(database, None, Some(state), "", 9).await.unwrap();
        Vec::from_iter(found.into_iter().map(|invoice| invoice.number))
    };
    let invoice = issued_invoices(database, None, None, "", 1).await.unwrap().remove(0);
    for (today, overdue) in
        [(invoice.due_on, &[][..]), (chrono::NaiveDate::from_ymd_opt(9000, 1, 1).unwrap(), &[INVOICE][..])]
    {
        assert_eq!(listed(InvoiceState::Overdue { today }).await, overdue);
        assert_eq!(invoice.is_overdue(today), !overdue.is_empty());
    }

    set_off().await.unwrap();
    assert_eq!(listed(InvoiceState::Closed(ClosedState::Paid)).await, [INVOICE]);
    assert_eq!(listed(InvoiceState::Open).await, [CREDIT_NOTE]);
    assert_refused(pay(INVOICE, Some(1_000)).await, "is recorded as T-000001/paid");
    assert_eq!(open_cents(&world).await, [0, 48]);
    assert_refused(set_off().await, "T-000001 is paid since");
    let void = async || close(database, CREDIT_NOTE, Closing::Void, ("ann", "a mistake"), &SystemClock).await;
    assert_refused(void().await, "is partly paid");
    let refund = pay(CREDIT_NOTE, None).await.unwrap();
    assert_eq!((refund.state, open_cents(&world).await), ("paid", [0, 0]));
    // 10.00 USD came and 0.48 USD went back, both with 19 % of tax.
    assert_eq!(booked_credit(database, 10, Currency::USD).await.unwrap().paid_micros, 8_000_000);

    assert_refused(undo(INVOICE).await, "T-000001/paid, T-000001/set-off/2");
    undo(&first).await.unwrap();
    assert_eq!(open_cents(&world).await, [1_000, 0]);
    assert_refused(undo(&first).await, "not undone: T-000001/set-off/2");
    undo(INVOICE).await.unwrap();
    assert_eq!(open_cents(&world).await, [1_190, 190]);
    undo(&refund.payment_id).await.unwrap();
    assert_eq!(open_cents(&world).await, [1_190, 238]);
    void().await.unwrap();
    pay(INVOICE, None).await.unwrap();

    let history = payments_of(database, INVOICE).await.unwrap();
    let cents: Vec<i64> = history.iter().map(|payment| payment.amount_micros / CENT_MICROS).collect();
    assert_eq!(cents, [1_000, 190, -1_000, -190, 1_190]);
    let bank = "SELECT sum(amount_micros)::bigint FROM billing.ledger_entry WHERE account = 'bank'";
    assert_eq!(count(&world, bank).await, 11_900_000);
    for change in [
        "DELETE FROM billing.payment WHERE undoes IS NOT NULL",
        "DELETE FROM billing.ledger_entry WHERE transaction_id = 'T-000001/paid'",
        "DELETE FROM billing.ledger_entry WHERE transaction_id = 'T-000001/paid/undone'",
        "INSERT INTO billing.payment (payment_id, number, amount_micros, paid_on, recorded_by, reference, recorded_at)
         VALUES ('more', 'T-000001', 1, current_date, 'ann', 'TR-2', now())",
    ] {
        assert!(sqlx::query(change).execute(&world.pool).await.is_err(), "{change}");
    }
}

pub(crate) async fn one_key_is_one_payment_and_a_reissued_invoice_takes_its_true_date(environment: &Environment) {
    let world = environment.world().await;
    let (database, day) = (&world.database, Day::of(NOON_MS).unwrap());
    finalise_documents(&world, day, 1).await;
    let (month, earlier) = (day.to_string()[..7].parse().unwrap(), ManualClock::default());
    earlier.advance(std::time::Duration::from_millis(NOON_MS + 40 * DAY_MS - earlier.now_ms()));
    issue(database, &world.store, month, &rules(), &earlier).await.unwrap();
    let on = Day::of(earlier.now_ms() + DAY_MS).unwrap().date();
    let pay = async |number, key, reference| {
        let transfer = Transfer { on, amount_micros: Some(CENT_MICROS), reference, by: "ann", claim: None };
        pay_once(database, number, transfer, key, &SystemClock).await
    };
    // The second key finds the payment recorded, and belongs to it from then on.
    for key in ["a", "a", "b"] {
        pay(INVOICE, key, "TR-1").await.unwrap();
    }
    assert_refused(pay(INVOICE, "a", "TR-2").await, "Idempotency-Key");
    undo_payment(database, INVOICE, ("ann", "a wrong address"), &SystemClock).await.unwrap();
    for key in ["a", "b"] {
        pay(INVOICE, key, "TR-1").await.unwrap();
    }
    assert_eq!(payments_of(database, INVOICE).await.unwrap().len(), 2, "the payment and its reversal");

    close(database, INVOICE, Closing::Void, ("ann", "a wrong address"), &SystemClock).await.unwrap();
    let number = issue_month(&world, day).await.unwrap().issued.remove(0).number;
    assert_refused(pay(&number, "a", "TR-1").await, "Idempotency-Key");
    pay(&number, "c", "TR-1").await.unwrap();
    assert_eq!(payments_of(database, &number).await.unwrap()[0].paid_on, on);

    // Of two transfers that were checked against the same credit, only the first is recorded.
    let claim = Some(CreditClaim { advertiser_id: 10, version: 0 });
    let claiming = |reference| Transfer { on, amount_micros: Some(CENT_MICROS), reference, by: "ann", claim };
    pay_once(database, &number, claiming("TR-2"), "d", &SystemClock).await.unwrap();
    assert_refused(pay_once(database, &number, claiming("TR-3"), "e", &SystemClock).await, "meanwhile");
}
