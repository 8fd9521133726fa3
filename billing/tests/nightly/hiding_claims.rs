//! An erasure hides its subjects before any file is rewritten, and PostgreSQL cannot forget it.

use clicktally_billing::batch::BatchOptions;
use clicktally_billing::search::count_chosen;
use clicktally_billing_privacy::PrivacyRequests;
use clicktally_database::privacy::{
    find_request, hashes_of, list_erasures, load_hidden, open_erasures, requests_after,
};
use clicktally_privacy::request::RequestKind;
use clicktally_privacy::{Subject, SubjectKey};
use clicktally_proof::PublicKey;
use clicktally_proto::click::click_rule::{ClickRule, RawQuestion};
use clicktally_proto::click::record::Click;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use serde_json::json;

use crate::billing_claims::valid_clicks;
use crate::clicks::{HOUR_MS, NOON_MS, produce, record};
use crate::environment::Environment;
use crate::query_claims::objects;
use crate::verdict_claims::Judges;

const BROWSER: &str = "Mozilla/5.0 (X11; Linux x86_64)";

pub(crate) async fn an_erasure_hides_at_once_and_returns_from_the_archive_with_its_receipt(environment: &Environment) {
    let world = environment.world().await;
    let (database, store) = (&world.database, &world.store);
    let people = [("ann", BROWSER), ("ann", "Googlebot/2.1"), ("bob", BROWSER)];
    for (logged, (user_id, agent)) in valid_clicks(3, NOON_MS).into_iter().zip(people) {
        let (user_id, ip_address, user_agent) = (user_id.into(), "203.0.113.7".into(), agent.into());
        let click = Click { user_id, ip_address, user_agent, ..logged.clicks[0].clone() };
        produce(&world, &[record(logged.shard, vec![click])]);
    }
    world.archive_all().await;
    let requests = PrivacyRequests { database, store };
    let add = async |kind, user_id| {
        requests.add(kind, &[Subject::user(user_id).unwrap()], NOON_MS, None, None).await.unwrap()
    };
    let (id, _) = (add(RequestKind::Erasure, "ann").await.id, add(RequestKind::OptOut, "bob").await);

    let shown = objects(&world, "SELECT user_id, ip_address, user_agent FROM clicks ORDER BY user_agent").await;
    let shown: Vec<_> = shown.iter().map(|row| json!([row["user_id"], row["ip_address"], row["user_agent"]])).collect();
    assert_eq!(json!(shown), json!([[null, null, ""], ["bob", "203.0.113.7", BROWSER], [null, null, "bot"]]));
    for address in ["203.0.113.7", ""] {
        let rule = ClickRule::new(move |click| click.ip_address == address);
        let (from_ms, to_ms) = (NOON_MS - HOUR_MS, NOON_MS + HOUR_MS);
        let question = RawQuestion { ad_id: None, from_ms, to_ms, max_ahead_ms: u64::MAX / 4, rule };
        assert_eq!(count_chosen(database, store, &question).await.unwrap().values().sum::<u64>(), 1);
    }

    let reasons = async || {
        let shown = objects(&world, "SELECT reason FROM verdicts WHERE reason IS NOT NULL ORDER BY reason").await;
        Vec::from_iter(shown.iter().map(|row| row["reason"].clone()))
    };
    let verdict = |name| Verdict {
        click_id: 1 << 20,
        event_time_ms: NOON_MS,
        traffic: TrafficClass::GeneralInvalid.into(),
        tier: VerdictTier::Review.into(),
        decided_at_ms: 1,
        reason: format!("Farm of {name}."),
        ..Verdict::default()
    };
    Judges::of(&world).await.send(&world, &["ann", "carl", "dora"].map(verdict)).await;
    assert_eq!(reasons().await, ["Farm of carl.", "Farm of dora.", "erased"], "archived after the request");

    let close = async |now_ms| {
        let mut open = open_erasures(database).await.unwrap();
        requests.count(&BatchOptions::default().reading(), &mut open).await.unwrap();
        requests.close(open.remove(0), &requests.own_signer().await.unwrap(), now_ms, Some(now_ms)).await.unwrap();
        find_request(database, &id).await.unwrap().unwrap()
    };
    let closed = close(NOON_MS).await;
    let key = PublicKey::read(closed.receipt_key.as_deref().unwrap()).unwrap();
    assert!(key.open(closed.receipt.as_deref().unwrap()).unwrap().contains(&id));
    assert!(closed.receipt.as_deref().unwrap().contains("matched_records 2\nunmatched_subjects 0\n"));

    sqlx::query("TRUNCATE audit.privacy_request, audit.privacy_key").execute(&world.pool).await.unwrap();
    requests.reload().await.unwrap();
    let hidden = load_hidden(database).await.unwrap();
    assert!(hidden.erased().has_user("ann") && !hidden.erased().has_user("bob") && hidden.refused().has_user("bob"));
    assert_eq!(list_erasures(database, None, 9).await.unwrap()[0].state(), "hidden");
    assert_eq!(close(NOON_MS + HOUR_MS).await, closed);

    let region = environment.world().await;
    let secondary = PrivacyRequests { database: &region.database, store: &region.store };
    let mut number = 0;
    for copied in requests_after(database, number).await.unwrap() {
        assert!(secondary.adopt_key(copied.key).await.unwrap());
        let hashes = hashes_of(&copied.hashes);
        secondary.add_hashed(copied.request.id, copied.request.kind, &hashes, NOON_MS, None, None).await.unwrap();
        number = copied.number;
    }
    assert!(requests_after(database, number).await.unwrap().is_empty());
    assert!(!secondary.adopt_key(SubjectKey::default()).await.unwrap());
    assert!(load_hidden(&region.database).await.unwrap().erased().has_user("ann"));
    assert_eq!(open_erasures(&region.database).await.unwrap()[0].0.id, id, "the secondary erases its own archive");

    add(RequestKind::Erasure, "carl").await;
    assert_eq!(reasons().await, ["Farm of dora.", "erased"], "hidden before the rewrite");
}
