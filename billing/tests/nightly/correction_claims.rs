//! A correction follows the invoice that it corrects, whatever has changed since.

use std::collections::BTreeMap;

use clicktally_billing::Day;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::issue::{Closing, InvoiceRules, close, issue};
use clicktally_billing::proofs::audit;
use clicktally_forms::{Clicks, Invoice, InvoiceKind, Line, Totals};
use clicktally_proto::click::invalid_traffic::EVIDENCE_AUTOMATED;
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::next_move::NextMove;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::billing_claims::{finalize_by_override, run_day, set_terms, valid_clicks, valid_clicks_of};
use crate::clicks::{HOUR_MS, NOON_MS, produce, record};
use crate::environment::{Environment, World, partitioner};
use crate::issue_claims::{content, rules};
use crate::verdict_claims::Judges;

const ADVERTISERS: [i64; 2] = [10, 20];
/// The click prices of an advertiser's campaigns. None is whole cents, and one is below half a cent.
const PRICES_MICROS: [i64; 2] = [333_333, 4_999];
const DAYS: [&str; 3] = ["2024-03-03", "2024-03-20", "2024-04-02"];
const PERIODS: [&str; 3] = ["2024-03-01..2024-03-15", "2024-03", "2024-04"];
/// Buyers' countries and VAT ids that cover tax, reverse charge, and a country outside the European Union.
const BUYERS: [(&str, Option<&str>); 4] = [("DE", None), ("AT", None), ("AT", Some("ATU13585627")), ("CH", None)];
/// `CLICKTALLY_CORRECTION_STEPS` says another number.
const STEPS: u32 = 150;
const CENT_MICROS: i64 = 10_000;

pub(crate) async fn set_buyer(world: &World, advertiser_id: i64, (country, vat_id): (&str, Option<&str>)) {
    sqlx::query(
        "INSERT INTO catalog.advertiser_revision (advertiser_id, revision, name, address)
         SELECT $1, count(*) + 1, 'Name ' || count(*), jsonb_build_object(
            'street', 'Main Street 1', 'city', 'Town', 'postal_code', '1000', 'country', $2::text, 'vat_id', $3::text)
         FROM catalog.advertiser_revision WHERE advertiser_id = $1",
    )
    .bind(advertiser_id)
    .bind(country)
    .bind(vat_id)
    .execute(&world.pool)
    .await
    .unwrap();
}

pub(crate) async fn issue_period(world: &World, period: &str, rules: &InvoiceRules) -> Vec<Invoice> {
    let run = issue(&world.database, &world.store, period.parse().unwrap(), rules, &SystemClock).await.unwrap();
    assert_eq!(run.left_out, []);
    let mut issued = Vec::new();
    for row in &run.issued {
        issued.push(content(world, &row.number).await);
    }
    issued
}

/// Writes the documents of days in place of the batch.
#[derive(Default)]
struct Days {
    revisions: BTreeMap<Day, i32>,
    /// The billed clicks, by day and campaign.
    billed: BTreeMap<(Day, i64), i64>,
}

impl Days {
    /// Makes a new revision final, in which each campaign has the clicks that `change` makes of its previous ones.
    async fn revise(&mut self, world: &World, day: &str, mut change: impl FnMut(i64) -> i64) {
        let day: Day = day.parse().unwrap();
        let revision = *self.revisions.entry(day).and_modify(|revision| *revision += 1).or_insert(1);
        let mut sql = format!(
            "INSERT INTO billing.batch_run (day, revision, state, manifest_sha256, files, rows_read, unique_valid_clicks,
                invalid_clicks, duplicates, conflicts, quarantined, misrouted, malformed, computed_at)
             VALUES ('{day}', {revision}, 'draft', '', '{{}}', 0, 0, 0, 0, 0, 0, 0, 0, now());"
        );
        for advertiser in ADVERTISERS {
            let (id, mut amount, mut lines) = (format!("{day}-{advertiser}-{revision}"), 0, Vec::new());
            for (campaign, price) in (advertiser..).zip(PRICES_MICROS) {
                let billed = self.billed.entry((day, campaign)).or_default();
                let clicks = change(*billed) - *billed;
                *billed += clicks;
                amount += clicks * price;
                if clicks != 0 {
                    let amount = clicks * price;
                    lines.push(format!("('{id}', {campaign}, {campaign}, 'a', 1, {clicks}, {price}, {amount}, 0, '')"));
                }
            }
            let kind = match (revision, amount) {
                _ if lines.is_empty() => continue,
                (1, _) => "invoice",
                (_, ..0) => "credit_memo",
                _ => "debit_memo",
            };
            let lines = lines.join(", ");
            sql.push_str(&format!(
                "INSERT INTO billing.invoice
                 VALUES ('{id}', '{day}', {revision}, {advertiser}, 'EUR', '{kind}', 'draft', {amount});
                 INSERT INTO billing.invoice_line VALUES {lines};"
            ));
        }
        sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).execute(&world.pool).await.unwrap();
        finalize_by_override(world, day).await;
    }
}

/// Clicks times prices, net and tax, all in micros. Below zero for a credit note.
pub(crate) fn amounts<'a>(sent: impl Iterator<Item = &'a Invoice>) -> [i64; 3] {
    sent.fold([0; 3], |[exact, net, tax], one| {
        let sign = if one.kind == InvoiceKind::CreditNote { -1 } else { 1 };
        let own = i64::try_from(one.lines.iter().map(Line::exact_micros).sum::<i128>()).unwrap();
        let totals = Totals::of(one).unwrap();
        [exact + sign * own, net + sign * totals.net * CENT_MICROS, tax + sign * totals.tax * CENT_MICROS]
    })
}

/// `standing`: everything that was issued and is not void.
async fn check_books(world: &World, standing: &[Invoice], step: u32) {
    for advertiser in ADVERTISERS {
        let (charged, tax_payable, not_issued): (i64, i64, i64) = sqlx::query_as(
            "SELECT coalesce(sum(amount_micros) FILTER (WHERE account IN ('advertiser_receivable', 'bank')), 0)::bigint,
                coalesce(-sum(amount_micros) FILTER (WHERE account = 'tax_payable'), 0)::bigint,
                (SELECT coalesce(sum(amount_micros), 0)::bigint FROM billing.invoice
                 WHERE advertiser_id = $1 AND invoice_id NOT IN (SELECT invoice_id FROM billing.billed_document))
             FROM billing.ledger_entry WHERE advertiser_id = $1",
        )
        .bind(advertiser)
        .fetch_one(&world.pool)
        .await
        .unwrap();
        let [_, net, tax] = amounts(standing.iter().filter(|sent| sent.account == advertiser.to_string()));
        assert_eq!((net + tax, tax), (charged - not_issued, tax_payable), "step {step}, advertiser {advertiser}");
    }
    for note in standing.iter().filter(|sent| sent.kind == InvoiceKind::CreditNote) {
        let invoice = standing.iter().find(|sent| note.corrects.as_ref() == Some(&sent.number));
        let invoice = invoice.unwrap_or_else(|| panic!("step {step}: {} corrects a void invoice", note.number));
        assert_eq!((&note.seller, &note.buyer, note.tax), (&invoice.seller, &invoice.buyer, invoice.tax));
        let notes = standing.iter().filter(|sent| sent.corrects == note.corrects);
        let left = amounts(notes.chain([invoice]));
        let is_within = if left[0] == 0 { left == [0; 3] } else { left.iter().all(|amount| *amount >= 0) };
        assert!(is_within, "step {step}: {left:?} is left of {}", invoice.number);
    }
}

pub(crate) async fn invoices_less_credits_equal_the_ledger_after_any_sequence(environment: &Environment) {
    let world = environment.world().await;
    let steps = std::env::var("CLICKTALLY_CORRECTION_STEPS").map_or(STEPS, |steps| steps.parse().unwrap());
    let today = Day::of(SystemClock.now_ms()).unwrap().date();
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let (mut days, mut rules, mut standing) = (Days::default(), rules(), Vec::<Invoice>::new());
    let (mut paid, mut voided) = (0, 0);
    for advertiser in ADVERTISERS {
        set_buyer(&world, advertiser, BUYERS[0]).await;
    }
    for step in 0..steps {
        match rng.random_range(0..12) {
            0..=3 => {
                let day = DAYS.choose(&mut rng).unwrap();
                days.revise(&world, day, |clicks| (clicks + rng.random_range(-4..=5)).max(0)).await;
            }
            4..=6 => standing.extend(issue_period(&world, PERIODS.choose(&mut rng).unwrap(), &rules).await),
            7 => set_buyer(&world, *ADVERTISERS.choose(&mut rng).unwrap(), *BUYERS.choose(&mut rng).unwrap()).await,
            8 => {
                (rules.vat_basis_points, rules.seller.name) =
                    (Some(rng.random_range(500..2_700)), format!("Seller {step}"))
            }
            kind => {
                // Older ones can hardly ever be voided.
                let newest = &standing[standing.len().saturating_sub(5)..];
                let Some(number) = newest.choose(&mut rng).map(|sent| sent.number.clone()) else { continue };
                let closing = if kind == 9 { Closing::Paid(today) } else { Closing::Void };
                match close(&world.database, &number, closing, ("ann", "a reason"), &SystemClock).await {
                    Ok(_) if kind == 9 => paid += 1,
                    Ok(void) => {
                        standing.retain(|sent| void.iter().all(|row| row.number != sent.number));
                        voided += 1;
                    }
                    Err(refused) => assert_eq!(refused.next_move(), NextMove::Reject, "step {step}: {refused}"),
                }
            }
        }
        check_books(&world, &standing, step).await;
    }
    assert!(paid > 0 && voided > 0, "{paid} were paid and {voided} voided");

    for day in DAYS {
        days.revise(&world, day, |_| 0).await;
    }
    standing.extend(issue_period(&world, "2024-04", &rules).await);
    check_books(&world, &standing, steps).await;
    assert_eq!(amounts(standing.iter()), [0; 3], "all clicks are taken back, so nothing is left");
}

async fn bill(world: &World, day_ms: u64) {
    let day = Day::of(day_ms).unwrap();
    world.archive_all().await;
    run_day(world, day).await;
    finalize_by_override(world, day).await;
}

/// Billed, invalid and given-away clicks.
fn shown(invoices: &[Invoice]) -> (u64, u64, u64) {
    let lines = || invoices.iter().flat_map(|invoice| &invoice.lines);
    let billable = |is_free| lines().filter(move |line| (line.price_micros == 0) == is_free).map(|line| line.clicks);
    let sum = |is_free| billable(is_free).map(|clicks: Clicks| clicks.billable).sum();
    (sum(false), lines().map(|line| line.clicks.invalid()).sum(), sum(true))
}

pub(crate) async fn unbilled_clicks_are_shown_once_and_those_given_away_stay_free(environment: &Environment) {
    let world = environment.world().await;
    let (rules, later_ms) = (rules(), NOON_MS + 19 * 24 * HOUR_MS);
    set_terms(&world, 1, 1, 1_000_000, 5_000_000, 0).await;
    set_terms(&world, 4, 1, 1_000_000, 5_000_000, 0).await;
    for advertiser in ADVERTISERS {
        set_buyer(&world, advertiser, BUYERS[0]).await;
    }
    let mut first = valid_clicks(5, NOON_MS);
    let robot = Click { evidence: EVIDENCE_AUTOMATED, ..first.pop().unwrap().clicks.remove(0) };
    first.push(record(partitioner().shard(robot.campaign_id, robot.id()), vec![robot]));
    produce(&world, &first);
    produce(&world, &valid_clicks(4, later_ms));
    bill(&world, NOON_MS).await;
    bill(&world, later_ms).await;

    let mut both = issue_period(&world, "2024-03-01..2024-03-15", &rules).await;
    both.extend(issue_period(&world, "2024-03", &rules).await);
    assert_eq!((shown(&both[..1]), shown(&both[1..])), ((4, 1, 0), (1, 0, 3)));
    for invoice in &both {
        close(&world.database, &invoice.number, Closing::Void, ("ann", "a wrong address"), &SystemClock).await.unwrap();
    }
    assert_eq!(shown(&issue_period(&world, "2024-04", &rules).await), (5, 1, 3));

    // A verdict frees the price of two clicks, and the buyer has got a VAT id meanwhile.
    set_buyer(&world, 10, BUYERS[2]).await;
    let invalid = |place: usize| (first[place].clicks[0].click_id, TrafficClass::GeneralInvalid, VerdictTier::Review);
    Judges::of(&world).await.judge(&world, &[invalid(0), invalid(1)]).await;
    bill(&world, NOON_MS).await;
    let notes = issue_period(&world, "2024-04", &rules).await;
    assert_eq!(amounts(notes.iter()), [-2_000_000, -2_000_000, -380_000]);
    let line = format!("{}/1", notes[0].number).parse().unwrap();
    let audited = audit(&world.database, &world.store, &line, &BatchOptions::default(), partitioner()).await.unwrap();
    assert_eq!(audited.billed_clicks, 2);

    // A late click of another advertiser has the later day billed again.
    produce(&world, &valid_clicks_of(4, 1, later_ms + HOUR_MS));
    bill(&world, later_ms).await;
    let late = issue_period(&world, "2024-04", &rules).await;
    assert_eq!((late.len(), late[0].account.as_str(), shown(&late)), (1, "20", (1, 0, 0)));
}
