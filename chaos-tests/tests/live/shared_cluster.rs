//! The checks that do no harm to a cluster share one of four: an open one, one that asks for keys, a new one, and one
//! with the older form of report rows. Each check uses ids of its own.

use clicktally_chaos_tests::cluster::{ClusterOptions, EVERY_REVISION};
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use regex::Regex;
use tokio::process::Command;

use crate::programs::{PROJECT, printed};
use crate::{
    access, anomalies, backup, consent, credit_limit, dsp_feed, event_time, feed, invalid_clicks, log_topics, night,
    owners, privacy, quality, scoring, signed_links, text_ids, trace,
};

/// No leader is lost meanwhile, however busy the machine is.
fn options() -> ClusterOptions {
    ClusterOptions { node_lease_ms: Some(10_000), ..ClusterOptions::default() }
}

#[tokio::test]
async fn checks_hold_on_an_open_cluster() {
    Box::pin(check_an_open_cluster()).await;
}

#[tokio::test]
#[ignore = "long"]
async fn the_backup_of_an_open_cluster_is_restored_after_its_checks() {
    let mut trial = Box::pin(check_an_open_cluster()).await;
    backup::a_backup_and_the_archive_bring_back_terms_spend_and_an_invoice(&mut trial).await;
}

async fn check_an_open_cluster() -> Trial {
    let mut trial = Trial::prepare(options()).await.unwrap();
    let link_keys = trial.folder().join("link-keys.toml").display().to_string();
    signed_links::link(&link_keys, &["add-key"]).await;
    backup::make_key(&trial).await;
    let anomalies = anomalies::prepare(&trial).await;
    let mut settings = vec![("CLICKTALLY_CAPTURE__LINK_KEYS", link_keys.as_str()), trace::OLD_CLICKS];
    settings.extend(consent::SETTINGS);
    settings.extend(anomalies.settings.iter().map(|(name, value)| (*name, value.as_str())));
    trial.cluster.start_nodes(&settings).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();

    // First, before any click.
    every_metric_of_an_alert_has_a_series(&trial).await;
    // The check of anomalies mostly waits for jobs, so it runs beside all others.
    tokio::join!(
        anomalies::planted_anomalies_are_found_explained_and_posted_with_a_signature(&trial, anomalies),
        async {
            text_ids::a_click_whose_ad_nobody_knew_is_counted_from_quarantine(&trial).await;
            Box::pin(check_the_stream(&trial, &link_keys)).await;
            Box::pin(check_the_archive(&trial, &link_keys)).await;
        }
    );
    // Now the most metrics have a series.
    metrics_and_columns_of_the_previous_release_are_still_offered(&trial).await;
    trial
}

async fn check_the_stream(trial: &Trial, link_keys: &str) {
    tokio::join!(
        text_ids::clicks_and_questions_are_understood_in_the_spellings_of_their_senders(trial),
        text_ids::a_node_shows_each_change_of_the_catalogue_that_it_has_acknowledged(trial),
        text_ids::two_texts_with_one_id_are_never_added_together(trial),
        signed_links::a_link_counts_once_leads_only_where_it_was_signed_to_and_outlives_its_successor(trial, link_keys),
        log_topics::a_wrong_setting_is_reported_in_every_run_until_it_is_fixed(trial),
        jobs_run_and_are_counted(trial),
        responses_are_counted_by_route(trial),
    );
}

/// One at a time, because imports, billing runs and erasures change the same files and take the same locks.
async fn check_the_archive(trial: &Trial, link_keys: &str) {
    invalid_clicks::invalid_clicks_are_listed_once_from_log_and_archive_until_a_person_calls_them_valid(trial).await;
    trace::a_click_is_traced_from_its_arrival_to_its_invoice_line(trial).await;
    consent::a_click_without_consent_is_counted_and_its_person_is_stored_nowhere(trial, link_keys).await;
    privacy::a_person_who_is_erased_over_http_stays_only_in_kafka_and_a_neighbour_is_untouched(trial).await;
    owners::a_click_from_before_a_move_counts_for_the_previous_campaign_however_it_arrives(trial).await;
    owners::a_flood_is_marked_before_its_user_is_erased(trial).await;
}

#[tokio::test]
async fn checks_hold_on_a_cluster_with_keys() {
    let mut trial = Trial::prepare(ClusterOptions { groups: 2, ..options() }).await.unwrap();
    let file = trial.folder().join("access.toml");
    let (_, operator_key) = access::create(&file, &["ops", "--role=operator"]).await;
    let source = |name: &str| format!("\n[[sources]]\nname = \"{name}\"\ntoken = \"{}\"\n", quality::token_of(name));
    let sources = quality::SOURCES.map(source).concat() + source("shop").as_str();
    for node in &trial.cluster.nodes {
        std::fs::write(node.config(), std::fs::read_to_string(node.config()).unwrap() + sources.as_str()).unwrap();
    }
    let settings = [("CLICKTALLY_ACCESS__FILE", file.to_str().unwrap()), dsp_feed::QUOTA, crate::page_walk::PATIENT];
    trial.cluster.start_nodes(&settings).await.unwrap();
    trial.cluster.client = trial.cluster.client.with_key(&operator_key).unwrap();
    trial.cluster.wait_ready().await.unwrap();

    let shop = quality::token_of("shop");
    // First, because it compares totals of the cluster.
    access::an_advertiser_sees_its_own_alone_and_the_access_file_may_change_at_any_time(
        &trial,
        &file,
        &operator_key,
        &shop,
    )
    .await;
    tokio::join!(
        dsp_feed::a_dsp_reads_the_counts_of_reports_for_its_advertisers_within_its_quota(&trial, &file, &shop),
        quality::a_broken_clock_missing_fields_and_repeats_at_another_node_are_found_with_their_causes(&trial),
    );
    Box::pin(credit_limit::an_advertiser_raises_its_own_budgets_within_its_credit_limit(&trial, &file, &operator_key))
        .await;
}

/// In this order, each check finds unused what it needs: the archive, the raw log, and the topic of verdicts.
#[tokio::test]
async fn checks_hold_on_a_new_cluster() {
    let trial = Trial::start_with(options()).await.unwrap();
    night::a_night_by_hand_bills_a_past_day_and_shows_its_stages(&trial).await;
    event_time::a_window_fires_although_nearly_all_partitions_never_had_a_click(&trial).await;
    scoring::a_bot_gets_its_price_given_back_and_a_crowd_behind_one_address_does_not(&trial).await;
}

#[tokio::test]
async fn checks_hold_on_a_cluster_that_publishes_every_revision() {
    let trial = Trial::start_with(ClusterOptions { settings: EVERY_REVISION.to_owned(), ..options() }).await.unwrap();
    text_ids::a_text_comes_back_from_every_endpoint_and_table(&trial).await;
    feed::the_api_shows_the_corrections_of_a_window(&trial).await;
}

async fn every_metric_of_an_alert_has_a_series(trial: &Trial) {
    let alerts = std::fs::read_to_string(format!("{PROJECT}/deploy/monitoring/alerts.yml")).unwrap();
    let names = Regex::new(r"\b(clicktally|process)_\w+").unwrap();
    for url in &trial.cluster.client.urls {
        let has_all = async || {
            let page = reqwest::get(format!("{url}/metrics")).await?.text().await?;
            for name in names.find_iter(&alerts).map(|name| name.as_str()) {
                let has_series = page.lines().any(|line| line.split(['{', ' ']).next() == Some(name));
                anyhow::ensure!(has_series, "{name} has none: add it to api/src/operations/zero_series.rs");
            }
            Ok(())
        };
        eventually("every metric of an alert has a series", HANG_MAX, has_all).await.unwrap();
    }
}

async fn responses_are_counted_by_route(trial: &Trial) {
    let url = format!("{}/page/0/absent.js", trial.cluster.client.urls[0]);
    assert_eq!(reqwest::get(url).await.unwrap().status(), 404);
    let labels = r#"class="4xx",method="GET",route="/page/{version}/{file}""#;
    assert_eq!(trial.metric("clicktally_http_responses_total", labels).await.unwrap(), 1.0);
}

async fn jobs_run_and_are_counted(trial: &Trial) {
    for job in [
        "postgresql heartbeat",
        "roll-ups",
        "log topics",
        "archive lag",
        "reconciliation metrics",
        "backup age",
        "scorer",
        "scoring",
    ] {
        let has_run = async || {
            let runs = trial.metric("clicktally_job_runs_total", &format!("name=\"{job}\",outcome=\"ok\"")).await?;
            anyhow::ensure!(runs > 0.0, "it has not");
            Ok(())
        };
        eventually(&format!("the job {job} has run"), HANG_MAX, has_run).await.unwrap();
    }
}

async fn metrics_and_columns_of_the_previous_release_are_still_offered(trial: &Trial) {
    let mut check = Command::new(format!("{PROJECT}/chaos-tests/releases/offers.py"));
    check.args(["check", "--url", &trial.cluster.client.urls[0], "--database", &trial.services.postgres.url()]);
    printed(&mut check).await;
}
