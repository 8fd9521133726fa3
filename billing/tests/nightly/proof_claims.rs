//! An invoice line can be proven click by click, and not once a click was changed.

use std::collections::BTreeSet;

use clicktally_archive::{ArchiveOptions, log_end_offsets};
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::proofs::{
    AuditedLine, InvoiceLine, ProofRun, audit, checkpoint_in, consistency, keep_proof, kept_proof, prove, sample,
};
use clicktally_billing::{BillingError, Day};
use clicktally_database::billing::kept_proofs::expire_proofs;
use clicktally_database::catalog::{NewAdvertiser, Precondition, set_advertiser};
use clicktally_kafka::KafkaConnection;
use clicktally_proof::{Checkpoint, ProofBundle, SigningKey};
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner};

use crate::billing_claims::{count, finalize_by_override, run_day, set_terms, valid_clicks, valid_clicks_of};
use crate::clicks::{HOUR_MS, Logged, NOON_MS, produce};
use crate::environment::{Environment, World, partitioner};
use crate::issue_claims::{berlin, issue_month};

const PRICE_MICROS: i64 = 250_000;

pub(crate) fn key() -> SigningKey {
    SigningKey::of_seed("clicktally.example/invoices", &[7; 32]).unwrap()
}

pub(crate) async fn prove_all(world: &World) -> ProofRun {
    prove(&world.database, &world.store, &BatchOptions::default(), &key()).await.unwrap()
}

pub(crate) async fn audit_line(world: &World, line: &str) -> Result<AuditedLine, BillingError> {
    let line: InvoiceLine = line.parse().unwrap();
    audit(&world.database, &world.store, &line, &BatchOptions::default(), partitioner()).await
}

/// The line's clicks, once its proof has been checked as an advertiser does.
async fn proven_clicks(world: &World, line: &str) -> BTreeSet<u64> {
    let audited = audit_line(world, line).await.unwrap();
    let written = audited.proof(&world.database).await.unwrap().written();
    let proven = ProofBundle::read(&written).unwrap().verify(&key().public()).unwrap();
    assert_eq!((proven.clicks.unsigned_abs(), proven.price_micros), (audited.billed_clicks, PRICE_MICROS), "{line}");
    audited.clicks.iter().map(|click| click.click_id.parse::<u64>().unwrap()).collect()
}

/// Produces clicks, and finalises the day with them. Returns the ids of the clicks.
async fn bill(world: &World, day: Day, clicks: &[Logged]) -> BTreeSet<u64> {
    produce(world, clicks);
    world.archive_all().await;
    run_day(world, day).await;
    finalize_by_override(world, day).await;
    clicks.iter().flat_map(|record| record.clicks.iter().map(|click: &Click| click.click_id)).collect()
}

pub(crate) async fn what_is_billed_is_proven_click_by_click(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    // The budget pays for twelve clicks.
    set_terms(&world, 1, 1, PRICE_MICROS, 12 * PRICE_MICROS, 0).await;
    let acme = NewAdvertiser { name: "Acme", address: Some(&berlin()), ..Default::default() };
    set_advertiser(&world.database, None, &TextId::of("10").unwrap(), acme, Precondition::Any).await.unwrap();

    let on_time = bill(&world, day, &valid_clicks(9, NOON_MS)).await;
    assert_eq!(issue_month(&world, day).await.unwrap().issued.len(), 1);
    assert_eq!(audit_line(&world, "T-000001/1").await.unwrap().clicks.len(), 9);
    let unproven = audit_line(&world, "T-000001/1").await.unwrap().proof(&world.database).await;
    assert!(matches!(unproven, Err(BillingError::NotProven(_))), "{unproven:?}");
    let run = prove_all(&world).await;
    assert_eq!((run.proven.len(), run.proven[0].clicks, run.left_out.len()), (1, 9, 0));
    assert_eq!(prove_all(&world).await, ProofRun::default(), "each run is proven once");
    assert_eq!(proven_clicks(&world, "T-000001/1").await, on_time);
    let first_proof = audit_line(&world, "T-000001/1").await.unwrap().proof(&world.database).await.unwrap().written();
    let line: InvoiceLine = "T-000001/1".parse().unwrap();
    let kept = async || kept_proof(&world.database, &line).await.unwrap();
    let keep = async |proof: &str| keep_proof(&world.database, &line, ProofBundle::read(proof).unwrap()).await;
    keep(&first_proof.replace("\u{2014} clicktally.example", "\u{2014} former.example")).await;
    assert_eq!(kept().await, None, "another key has signed it");
    keep(&first_proof).await;

    // Five late clicks, and money for three of them.
    let late = bill(&world, day, &valid_clicks(5, NOON_MS + HOUR_MS)).await;
    prove_all(&world).await;
    issue_month(&world, day).await.unwrap();
    let found = proven_clicks(&world, "T-000002/1").await;
    assert!(found.len() == 3 && found.is_subset(&late), "{found:?} of {late:?}");
    assert_eq!(proven_clicks(&world, "T-000001/1").await, on_time, "a larger tree proves the same");
    assert_eq!(kept().await.as_ref(), Some(&first_proof));
    sqlx::query("UPDATE billing.kept_proof SET made_at = now() - interval '8 days'")
        .execute(&world.pool)
        .await
        .unwrap();
    expire_proofs(&world.database).await.unwrap();
    assert_eq!(kept().await, None);

    let earlier = checkpoint_in(&first_proof);
    let opened = Checkpoint::open(&earlier, &key().public()).unwrap();
    let since = async || consistency(&world.database, earlier.clone(), &opened).await.unwrap().verify(&key().public());
    assert_eq!(since().await.unwrap().map(|checkpoint| checkpoint.size), [1, 2]);

    let draw = async |seed: &str, size: u64| {
        let period = format!("{day}..{day}").parse().unwrap();
        sample(&world.database, &world.store, period, (seed, size), &BatchOptions::default()).await
    };
    let [some, all] = [draw("dice", 5).await.unwrap(), draw("dice", 600).await.unwrap()];
    let billed: BTreeSet<u64> = on_time.union(&found).copied().collect();
    assert_eq!(
        (all.billed_clicks, all.clicks.iter().map(|of| of.click.click_id.parse::<u64>().unwrap()).collect()),
        (12, billed)
    );
    assert!(all.clicks.iter().all(|click| click.leaf == Some(1)), "the newer line covers the clicks of the first");
    assert!(some.clicks.len() == 5 && some.clicks.iter().all(|click| all.clicks.contains(click)));

    for line in ["T-000001/9", "T-000001/0", "T-000009/1"] {
        assert!(matches!(audit_line(&world, line).await, Err(BillingError::NoInvoiceLine(_))), "{line}");
    }
    assert_eq!(count(&world, "SELECT count(*) FROM billing.proven_line").await, 2);
    for change in ["UPDATE billing.proven_line SET record = ''", "DELETE FROM billing.proven_run"] {
        assert!(sqlx::query(change).execute(&world.pool).await.is_err(), "{change}");
    }
    // A change that gets past these triggers is not signed.
    sqlx::query("ALTER TABLE billing.proven_line DISABLE TRIGGER append_only").execute(&world.pool).await.unwrap();
    sqlx::query("UPDATE billing.proven_line SET record = replace(record, '250000', '250001') WHERE leaf = 0")
        .execute(&world.pool)
        .await
        .unwrap();
    assert!(matches!(audit_line(&world, "T-000001/1").await, Err(BillingError::ProofDiffers(_))));
    assert!(draw("dice", 5).await.is_ok(), "the newer line is as it was");
    assert_eq!(checkpoint_in(&earlier), earlier);
    set_terms(&world, 2, 1, PRICE_MICROS, i64::MAX / 2, 0).await;
    bill(&world, day, &valid_clicks_of(2, 1, NOON_MS + 2 * HOUR_MS)).await;
    let signed = prove(&world.database, &world.store, &BatchOptions::default(), &key()).await;
    assert!(matches!(&signed, Err(BillingError::Database(_))), "{signed:?}");
}

pub(crate) async fn lost_leaves_are_signed_again_and_no_others_in_their_place(environment: &Environment) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    let sizes = |run: ProofRun| run.proven.iter().map(|run| run.tree_size).collect::<Vec<u64>>();
    // What a failover to a copy from before the first proof does. The setting turns triggers off.
    let lose_the_proofs = async || {
        let lose = "SET LOCAL session_replication_role = replica; DELETE FROM billing.proven_line; \
            DELETE FROM billing.proven_run";
        sqlx::raw_sql(lose).execute(&world.pool).await.unwrap();
    };
    set_terms(&world, 1, 1, PRICE_MICROS, i64::MAX / 2, 0).await;
    bill(&world, Day::of(NOON_MS + 24 * HOUR_MS).unwrap(), &valid_clicks(2, NOON_MS + 24 * HOUR_MS)).await;
    assert_eq!(sizes(prove_all(&world).await), [1]);
    lose_the_proofs().await;
    assert_eq!(sizes(prove_all(&world).await), [1], "the same leaf contradicts nothing");

    // The oldest day is proven first, so it would be the first leaf now.
    lose_the_proofs().await;
    bill(&world, day, &valid_clicks(3, NOON_MS)).await;
    let with = async |key: SigningKey| prove(&world.database, &world.store, &BatchOptions::default(), &key).await;
    let refused = with(key()).await;
    assert!(matches!(refused, Err(BillingError::ProofsLost { stored: 0, signed: 1 })), "{refused:?}");
    assert_eq!(count(&world, "SELECT count(*) FROM billing.proven_run").await, 0);
    assert_eq!(sizes(with(SigningKey::of_seed("clicktally.example/2", &[8; 32]).unwrap()).await.unwrap()), [1, 2]);
}

/// Archives these clicks as a later cluster does, which spreads its campaigns over more groups.
async fn archive_regrouped(world: &World, partitioner: Partitioner, mut records: Vec<Logged>) {
    let kafka = KafkaConnection::plaintext(&world.brokers);
    world.add_partitions(partitioner).await;
    for record in &mut records {
        record.shard = partitioner.shard(record.clicks[0].campaign_id, record.clicks[0].id());
    }
    produce(world, &records);
    let options = ArchiveOptions { topic: world.topic.clone(), ..ArchiveOptions::new(kafka.clone(), partitioner) };
    let mut archiver = world.archiver_with(options).await.unwrap();
    archiver.archive_until(&log_end_offsets(&kafka, &world.topic, partitioner).await.unwrap()).await.unwrap();
}

pub(crate) async fn more_groups_leave_old_proofs_and_sign_no_wrong_one(environment: &Environment) {
    let world = environment.world().await;
    let regrouped = Partitioner::new(2);
    let moved = (1..=3).find(|campaign| regrouped.group(*campaign) == GroupId(1)).unwrap();
    set_terms(&world, moved.cast_signed(), 1, PRICE_MICROS, i64::MAX / 2, 0).await;
    let acme = NewAdvertiser { name: "Acme", address: Some(&berlin()), ..Default::default() };
    set_advertiser(&world.database, None, &TextId::of("10").unwrap(), acme, Precondition::Any).await.unwrap();
    let before = Day::of(NOON_MS).unwrap();
    bill(&world, before, &valid_clicks_of(moved, 4, NOON_MS)).await;
    issue_month(&world, before).await.unwrap();
    prove_all(&world).await;

    // The campaign moves to the new group in the middle of the next day.
    let noon_ms = NOON_MS + 24 * HOUR_MS;
    produce(&world, &valid_clicks_of(moved, 3, noon_ms));
    world.archive_all().await;
    archive_regrouped(&world, regrouped, valid_clicks_of(moved, 2, noon_ms + HOUR_MS)).await;
    let day = Day::of(noon_ms).unwrap();
    run_day(&world, day).await;
    finalize_by_override(&world, day).await;

    let line = "T-000001/1".parse().unwrap();
    let audited = audit(&world.database, &world.store, &line, &BatchOptions::default(), regrouped).await;
    let run = prove_all(&world).await;
    assert!(run.proven.is_empty() && run.left_out[0].reason.contains("in two Raft groups"), "{run:?}");
    assert_eq!(audited.unwrap().clicks.len(), 4);

    let lost = clicktally_database::billing::files_of_run(&world.database, day, 1).await.unwrap().remove(0);
    world.store.remove(&lost.file).await.unwrap();
    assert!(prove_all(&world).await.left_out[0].reason.contains("not found"), "a lost file fails only its own run");
}
