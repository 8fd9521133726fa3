//! What people find in the archive and in the tables of the batch.

use std::collections::{BTreeMap, HashSet};

use clicktally_billing::Day;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::search::count_chosen;
use clicktally_database::catalog::written;
use clicktally_proto::click::click_rule::{ClickRule, RawQuestion};
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::invalid_traffic::is_invalid;
use clicktally_proto::click::record::Click;
use clicktally_proto::click::view::decode_record_owned;
use clicktally_proto::counts::dimensions::Dimension;
use clicktally_proto::identity::id_text::TWINS;
use clicktally_proto::identity::id_text::TextId;

use crate::batch_rows::restated_rows;
use crate::billing_claims::run_day;
use crate::clicks::{HOUR_MS, NOON_MS, generate, produce, record};
use crate::environment::{Environment, World, partitioner};

pub(crate) async fn chosen_clicks_are_those_of_a_naive_recount(environment: &Environment) {
    let world = environment.world().await;
    let records = generate(23, 3_000);
    produce(&world, &records);
    world.archive_all().await;
    let (from_ms, to_ms, max_ahead_ms) = (NOON_MS + HOUR_MS, NOON_MS + 9 * HOUR_MS, u64::MAX / 4);

    // In the order of the log, the first copy of a click is the click.
    let mut seen = HashSet::new();
    let mut expected: BTreeMap<u64, u64> = BTreeMap::new();
    for record in &records {
        for click in &record.clicks {
            let is_home = partitioner().shard(click.campaign_id, click.id()) == record.shard;
            let is_first = is_home && seen.insert(click.click_id);
            let is_valid = !is_invalid(click.evidence, click.user_agent.as_bytes());
            let is_asked = click.country == "US" && (from_ms..to_ms).contains(&click.event_time_ms);
            if is_first && is_valid && is_asked {
                *expected.entry(click.ad_id).or_default() += 1;
            }
        }
    }
    assert!(expected.len() > 5, "{expected:?}");

    let rule =
        ClickRule::new(|click| click.user_agent.contains("Linux") && click.dimensions.text(Dimension::Country) == "US");
    let question = RawQuestion { ad_id: None, from_ms, to_ms, max_ahead_ms, rule };
    let found = count_chosen(&world.database, &world.store, &question).await.unwrap();
    assert_eq!(found, expected);
    let of_one = RawQuestion { ad_id: Some(3), ..question };
    let found = count_chosen(&world.database, &world.store, &of_one).await.unwrap();
    assert_eq!(found.keys().collect::<Vec<_>>(), [&3]);
}

async fn archive_ads(world: &World, ads: &[&str], event_time_ms: u64) {
    for (click_id, ad) in (event_time_ms..).zip(ads) {
        let click = Click {
            click_id,
            ad_text: (*ad).to_owned(),
            campaign_text: "spring".to_owned(),
            event_time_ms,
            ..Click::default()
        };
        // Readers derive the ids.
        let click = decode_record_owned(&encode_record(&[click])).unwrap().remove(0);
        produce(world, &[record(partitioner().shard(click.campaign_id, click.id()), vec![click])]);
    }
    world.archive_all().await;
}

/// Archives a click of each ad, in this order, and bills the day. Returns each billed ad as users write it.
async fn billed_ads(environment: &Environment, ads: &[&str]) -> Vec<String> {
    let world = environment.world().await;
    archive_ads(&world, ads, NOON_MS).await;
    for _ in 0..2 {
        let summary = run_day(&world, Day::of(NOON_MS).unwrap()).await;
        assert_eq!(summary.unique_valid_clicks + summary.quarantined, ads.len() as u64, "{summary:?}");
    }
    let mut billed = Vec::new();
    for row in restated_rows(&world, BatchOptions::default()).await {
        for text in [&row.ad_id, &row.campaign_id] {
            let id = TextId::of(text).unwrap().id.cast_signed();
            assert_eq!(written(&world.database, id).await.unwrap(), *text, "the catalogue has the string id");
        }
        billed.push(format!("{} of {}: {}", row.ad_id, row.campaign_id, row.clicks));
    }
    billed
}

pub(crate) async fn the_rows_of_the_batch_can_be_read_in_the_words_of_users(environment: &Environment) {
    assert_eq!(
        billed_ads(environment, &["ad_456", "O'Hara", "ad_456"]).await,
        ["O'Hara of spring: 1", "ad_456 of spring: 2"]
    );
}

pub(crate) async fn two_texts_with_one_id_are_not_billed_together(environment: &Environment) {
    // Both strings hash to one id. The first to arrive owns it; with equal times, the first by name.
    let [second, first] = TWINS;
    let billed = billed_ads(environment, &[first, second, second, first, second]).await;
    assert_eq!(billed, [format!("{first} of spring: 2")]);
}

pub(crate) async fn only_new_string_ids_reach_postgresql_also_after_a_restore(environment: &Environment) {
    let world = environment.world().await;
    let execute = async |sql: &'static str| sqlx::raw_sql(sql).execute(&world.pool).await.unwrap();
    execute(
        "CREATE TABLE public.sent (text text);
         CREATE FUNCTION public.note() RETURNS trigger LANGUAGE plpgsql AS
            'BEGIN INSERT INTO public.sent VALUES (NEW.text); RETURN NEW; END';
         CREATE TRIGGER sent BEFORE INSERT ON catalog.id_text FOR EACH ROW EXECUTE FUNCTION public.note()",
    )
    .await;
    // Returns the strings that PostgreSQL was sent, and how many clicks were left out.
    let bill = async |later_days: u64, ads: Vec<&'static str>| {
        let time_ms = NOON_MS - (9 - later_days) * 24 * HOUR_MS;
        archive_ads(&world, &ads, time_ms).await;
        let quarantined = run_day(&world, Day::of(time_ms).unwrap()).await.quarantined;
        let sent = "WITH sent AS (DELETE FROM public.sent RETURNING text) SELECT DISTINCT text FROM sent ORDER BY 1";
        (sqlx::query_scalar::<_, String>(sent).fetch_all(&world.pool).await.unwrap().join(" "), quarantined)
    };
    let [second, first] = TWINS;
    assert_eq!(bill(0, vec!["old"]).await, ("old spring".to_owned(), 0));
    execute("CREATE TABLE public.backup AS TABLE catalog.id_text_copy").await;
    assert_eq!(bill(1, vec![first]).await, (first.to_owned(), 0));
    assert_eq!(bill(2, vec!["old", first, second]).await, (second.to_owned(), 1));

    // The restored catalogue has neither twin, so the other twin can get the id.
    execute("DELETE FROM catalog.id_text WHERE text LIKE 'ad%'; INSERT INTO catalog.id_text_copy TABLE public.backup")
        .await;
    assert_eq!(bill(3, vec!["old", second]).await, (second.to_owned(), 0));
    assert_eq!(bill(4, vec![first, second]).await, (first.to_owned(), 1));

    for name in world.store.files("work").await.unwrap().iter().filter(|name| name.contains(".fold.names-")) {
        std::fs::write(world.folder.path().join(name), "damaged").unwrap();
    }
    assert_eq!(bill(5, vec!["old"]).await, ("old spring".to_owned(), 0));
}
