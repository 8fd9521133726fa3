//! Numbered invoices: every final document is on one of them, and their numbers have no gap whatever dies.

use std::collections::BTreeSet;
use std::time::Duration;

use clicktally_billing::issue::{Closing, InvoiceRules, IssuedRun, close, issue};
use clicktally_billing::proofs::prove;
use clicktally_billing::{BillingError, Day, Period};
use clicktally_database::billing::{DueDay, due_before_issue, issued_invoice};
use clicktally_database::catalog::{Address, NewAdvertiser, Order, Precondition, set_advertiser, set_order};
use clicktally_forms::{Invoice, Party, Totals};
use clicktally_proof::{Checkpoint, SigningKey};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::next_move::NextMove;
use futures::future::join_all;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::billing_claims::{count, finalize_by_override, run_day, set_terms, valid_clicks};
use crate::clicks::{HOUR_MS, NOON_MS, produce};
use crate::environment::{Environment, World};

/// `CLICKTALLY_INVOICES` says another number.
const INVOICES: i64 = 2_000;

/// What advertisers owe.
pub(crate) const RECEIVABLE: &str =
    "SELECT sum(amount_micros)::bigint FROM billing.ledger_entry WHERE account = 'advertiser_receivable'";

pub(crate) fn rules() -> InvoiceRules {
    let seller = Party {
        name: "Clicks & Co".to_owned(),
        city: "Berlin".to_owned(),
        country: "DE".to_owned(),
        vat_id: Some("DE123456789".to_owned()),
        ..Party::default()
    };
    InvoiceRules { series: "T".to_owned(), seller, vat_basis_points: Some(1_900), payment_days: 14, payment: None }
}

pub(crate) async fn issue_month(world: &World, day: Day) -> Result<IssuedRun, BillingError> {
    let month: Period = day.to_string()[..7].parse().unwrap();
    issue(&world.database, &world.store, month, &rules(), &SystemClock).await
}

pub(crate) async fn content(world: &World, number: &str) -> Invoice {
    let (_, content) = issued_invoice(&world.database, number).await.unwrap().unwrap();
    serde_json::from_value(content).unwrap()
}

pub(crate) fn berlin() -> Address {
    Address {
        street: "Main Street 1".to_owned(),
        city: "Berlin".to_owned(),
        postal_code: "10115".to_owned(),
        country: "DE".to_owned(),
        vat_id: None,
    }
}

pub(crate) async fn a_month_is_invoiced_once_and_late_clicks_follow(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    set_terms(&world, 1, 1, 333_333, 100_000_000, 0).await;
    produce(&world, &valid_clicks(5, NOON_MS));
    world.archive_all().await;
    let next = Day::of(day.end_ms()).unwrap();
    let due = async |only: Day| due_before_issue(&world.database, only, only).await.unwrap();
    assert_eq!(due(day).await, [DueDay { day, holds_up_issue: true }]);
    assert_eq!(due(next).await, [], "a later period finalises no earlier day for the first time");
    run_day(&world, day).await;
    let open = issue_month(&world, day).await;
    assert!(
        matches!(&open, Err(BillingError::PeriodOpen { reason, .. }) if reason.contains(&day.to_string())),
        "{open:?}"
    );
    finalize_by_override(&world, day).await;

    let run = issue_month(&world, day).await.unwrap();
    assert_eq!((run.issued.len(), run.left_out.len()), (0, 1), "the advertiser has no address");
    let advertiser = TextId::of("10").unwrap();
    let acme = NewAdvertiser { name: "Acme", address: Some(&berlin()), ..Default::default() };
    set_advertiser(&world.database, None, &advertiser, acme, Precondition::Any).await.unwrap();
    let order = async |number: &str, precondition| {
        let order = Order { insertion_order: Some(number.to_owned()), line_item: None };
        set_order(&world.database, None, 1, order, precondition).await.unwrap().map(|made| made.revision)
    };
    assert_eq!(order("IO-1", Precondition::Revision(0)).await, Ok(1));
    assert_eq!(order("IO-9", Precondition::Revision(0)).await, Err(1));
    let key = SigningKey::of_seed("clicktally.example", &[7; 32]).unwrap();
    prove(&world.database, &world.store, &Default::default(), &key).await.unwrap();
    let run = issue_month(&world, day).await.unwrap();
    let [issued] = &run.issued[..] else { panic!("{run:?}") };
    // 1.666665, rounded, with 19 %.
    assert_eq!((issued.number.as_str(), issued.payable.as_str()), ("T-000001", "1.990000 USD"));
    assert_eq!(issue_month(&world, day).await.unwrap(), IssuedRun::default());

    // PostgreSQL fails over to a copy from before the invoice, and the archive stays.
    let mut older = environment.world().await;
    older.store = world.store.clone();
    let refused = issue_month(&older, day).await;
    assert!(matches!(refused, Err(BillingError::InvoicesLost { committed: 0, issued: 1, .. })), "{refused:?}");

    let evidence = content(&world, "T-000001").await.evidence.unwrap();
    let signed = Checkpoint::open(&evidence.checkpoint.unwrap(), &key.public()).unwrap();
    assert_eq!((signed.size, evidence.merkle_root), (1, Some(hex::encode(signed.root))));
    let records: u64 = evidence.log.iter().map(|range| range.last_offset + 1 - range.first_offset).sum();
    assert_eq!(records, 5);
    assert_eq!(order("IO-2", Precondition::Any).await, Ok(2));

    // The ledger has what is to be paid.
    assert_eq!(count(&world, RECEIVABLE).await, 1_990_000);

    produce(&world, &valid_clicks(3, NOON_MS + HOUR_MS));
    world.archive_all().await;
    assert_eq!(due(next).await, [DueDay { day, holds_up_issue: false }], "its documents are invoiced");
    run_day(&world, day).await;
    finalize_by_override(&world, day).await;
    let late = issue_month(&world, day).await.unwrap();
    let late = content(&world, &late.issued[0].number).await;
    let line = &late.lines[0];
    assert_eq!((late.lines.len(), line.clicks.billable), (1, 3));
    assert_eq!(line.cause.as_deref(), Some("Found after invoice T-000001"));
    let former = content(&world, "T-000001").await.lines.remove(0).insertion_order;
    assert_eq!((former.as_deref(), line.insertion_order.as_deref()), (Some("IO-1"), Some("IO-2")));
    assert_eq!(late.evidence.unwrap().merkle_root, None, "the late clicks are not proven yet");

    an_invoice_is_paid_or_void(&world, day).await;

    for change in [
        "DELETE FROM billing.closed_invoice",
        "UPDATE billing.closed_invoice SET state = 'void'",
        "DELETE FROM billing.ledger_entry WHERE transaction_id = 'T-000001/paid'",
        "INSERT INTO billing.issued_document SELECT invoice_id, 'T-000003' FROM billing.issued_document
         WHERE number = 'T-000001'",
        "DELETE FROM billing.issued_invoice",
        "UPDATE billing.issued_invoice SET payable_micros = 0",
        "DELETE FROM billing.issued_document",
        "DELETE FROM billing.ledger_entry WHERE transaction_id = 'T-000001'",
        "INSERT INTO billing.issued_invoice
         SELECT 'T-000009', series, 9, kind, advertiser_id, currency, first_day, last_day, issued_on, due_on, 0, corrects, content
         FROM billing.issued_invoice WHERE sequence = 1",
    ] {
        assert!(sqlx::query(change).execute(&world.pool).await.is_err(), "{change}");
    }
}

/// T-000001 is over a day, and T-000002 over late clicks of that day.
async fn an_invoice_is_paid_or_void(world: &World, day: Day) {
    let close = async |number: &str, closing| {
        let closed = close(&world.database, number, closing, ("ann", "a wrong address"), &SystemClock).await;
        closed.map(|rows| rows.into_iter().map(|row| (row.number, row.state)).collect::<Vec<_>>())
    };
    let refused = async |number: &str, closing, because: &str| {
        let error = close(number, closing).await.unwrap_err();
        assert_eq!(error.next_move(), NextMove::Reject);
        assert!(error.to_string().contains(because), "{error}");
    };
    let today = Day::of(SystemClock.now_ms()).unwrap().date();
    refused("T-000009", Closing::Void, "no such invoice").await;
    refused("T-000001", Closing::Void, "T-000002 bills late clicks").await;
    refused("T-000001", Closing::Paid(day.date()), "it was issued on").await;
    assert_eq!(close("T-000002", Closing::Void).await.unwrap(), [("T-000002".to_owned(), "void")]);
    refused("T-000002", Closing::Paid(today), "T-000002 is void since").await;

    // The void invoice's clicks go onto another invoice, and its number is not reused.
    let again = issue_month(world, day).await.unwrap();
    let [again] = &again.issued[..] else { panic!("{again:?}") };
    assert_eq!((again.number.as_str(), again.payable.as_str()), ("T-000003", "1.190000 USD"));
    let (void, new) = (content(world, "T-000002").await, content(world, "T-000003").await);
    assert_eq!(void.lines, new.lines);

    assert_eq!(close("T-000001", Closing::Paid(today)).await.unwrap(), [("T-000001".to_owned(), "paid")]);
    refused("T-000001", Closing::Void, "is paid since").await;
    assert_eq!(count(world, RECEIVABLE).await, 1_190_000, "T-000003 is still owed");
}

/// Final documents of many advertisers, each over one click more than the one before it.
pub(crate) async fn finalise_documents(world: &World, day: Day, documents: i64) {
    for statement in [
        "INSERT INTO billing.batch_run (day, revision, state, manifest_sha256, files, rows_read, unique_valid_clicks,
            invalid_clicks, duplicates, conflicts, quarantined, misrouted, malformed, computed_at)
         SELECT $1, 1, 'draft', '', '{}', $2, $2, 0, 0, 0, 0, 0, 0, now()",
        "INSERT INTO billing.invoice (invoice_id, day, revision, advertiser_id, currency, kind, state, amount_micros)
         SELECT 'd' || n, $1, 1, n, 'EUR', 'invoice', 'draft', n * 250000 FROM generate_series(1, $2::bigint) n",
        "INSERT INTO billing.invoice_line (invoice_id, line, campaign_id, campaign_name, terms_revision, clicks,
            price_micros, amount_micros, unbilled_clicks, manifest_sha256)
         SELECT 'd' || n, 1, n, 'campaign ' || n, 1, n, 250000, n * 250000, 0, ''
         FROM generate_series(1, $2::bigint) n WHERE $1::date IS NOT NULL",
        "INSERT INTO catalog.advertiser_revision (advertiser_id, revision, name, address)
         SELECT n, 1, 'advertiser ' || n,
            '{\"street\": \"\", \"city\": \"Bern\", \"postal_code\": \"\", \"country\": \"CH\", \"vat_id\": null}'::jsonb
         FROM generate_series(1, $2::bigint) n WHERE $1::date IS NOT NULL",
        "UPDATE billing.invoice SET state = 'final', finalized_at = now() WHERE day = $1 AND $2::bigint > 0",
        "UPDATE billing.batch_run SET state = 'final' WHERE day = $1 AND $2::bigint > 0",
    ] {
        sqlx::query(statement).bind(day.date()).bind(documents).execute(&world.pool).await.unwrap();
    }
}

pub(crate) async fn numbers_have_no_gap_whatever_dies(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    let documents = std::env::var("CLICKTALLY_INVOICES").map_or(INVOICES, |count| count.parse().unwrap());
    finalise_documents(&world, day, documents).await;

    let begun = SystemClock.monotonic();
    let issuers = (0..8).map(async |seed| {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut died = 0;
        // It dies at any step, and another one takes its place.
        while tokio::time::timeout(Duration::from_millis(rng.random_range(1..2_000)), issue_month(&world, day))
            .await
            .map_or(true, |run| !run.unwrap().issued.is_empty())
        {
            died += 1;
        }
        died
    });
    let restarts: u32 = join_all(issuers).await.into_iter().sum();
    let seconds = SystemClock.monotonic().saturating_sub(begun).as_secs_f64();
    println!("{documents} invoices in {seconds:.1} s, with {restarts} restarts of 8 issuers");

    let issued: Vec<(i64, String, i64)> =
        sqlx::query_as("SELECT sequence, number, advertiser_id FROM billing.issued_invoice ORDER BY sequence")
            .fetch_all(&world.pool)
            .await
            .unwrap();
    assert!(issued.iter().map(|(sequence, ..)| *sequence).eq(1..=documents), "no gap and no number twice");
    let advertisers: BTreeSet<i64> = issued.iter().map(|(.., advertiser)| *advertiser).collect();
    assert_eq!(advertisers.len(), issued.len(), "each advertiser has one invoice");
    let gone_back = "SELECT count(*) FROM billing.issued_invoice one JOIN billing.issued_invoice next
         ON next.sequence = one.sequence + 1 AND next.issued_on < one.issued_on";
    assert_eq!(count(&world, gone_back).await, 0);
    assert_eq!(count(&world, "SELECT count(*) FROM billing.issued_document").await, documents);
    let last = content(&world, &issued.last().unwrap().1).await;
    assert!(Totals::of(&last).unwrap().payable > 0);
}
