//! One installation with the default rules, from the first click to the paid invoice: three nodes, two executors, Kafka,
//! PostgreSQL and an S3 server, over the last two days of a month.
//!
//! The steps use only what a user has: routes, subcommands and documented tables. They tell the [`model`] what they
//! send, and the model gives every expected number. All processes share a [`calendar`] that the steps move forward.

mod calendar;
mod installation;
mod launch;
mod model;
mod reports;
#[path = "../../../../billing/tests/nightly/s3_server.rs"]
mod s3_server;
mod senders;

// The steps.
mod blocks;
mod budgets;
mod cold_day;
mod erasure;
mod impressions;
mod invoice;
mod misspelling;
mod nightly;
mod prepayment;
mod restore;
mod traffic;

use installation::Journey;

/// Runs the steps in order, and announces each by its name.
macro_rules! steps {
    ($journey:ident: $($file:ident::$step:ident,)+) => {$(
        launch::announce(stringify!($step));
        Box::pin($file::$step(&mut $journey)).await;
    )+};
}

async fn run_steps() {
    let mut journey = Journey::install(&[blocks::FAIL_POINT]).await;
    steps! { journey:
        // 29 November
        budgets::an_advertiser_gets_campaigns,
        traffic::people_and_bots_click,
        budgets::a_budget_is_spent_and_raised,
        budgets::budgets_count_only_valid_clicks,
        impressions::a_pixel_an_import_and_the_client_count_impressions,
        impressions::a_batch_is_accepted,
        // 30 November
        blocks::a_leader_dies_while_it_writes_a_block,
        blocks::reports_count_the_block_once,
        nightly::executors_bill_the_finished_days,
        nightly::reports_show_what_was_billed,
        impressions::the_batch_is_repeated_on_every_node,
        impressions::publishers_have_what_was_billed,
        traffic::people_and_bots_click,
        misspelling::a_campaign_is_misspelt,
        // 1 December
        cold_day::the_first_day_turns_cold,
        misspelling::its_clicks_are_announced_before_their_day_is_billed,
        cold_day::a_late_click_arrives,
        nightly::sick_executors_cost_only_their_tasks,
        nightly::deferred_clicks_are_billed_on_demand,
        cold_day::the_cold_day_has_its_late_click,
        misspelling::its_clicks_are_assigned_after_their_day_is_final,
        budgets::budgets_count_only_valid_clicks,
        impressions::those_of_the_cold_day_are_the_same,
        prepayment::an_advertiser_pays_in_advance,
        restore::a_backup_is_taken,
        prepayment::a_second_deposit_arrives,
        impressions::a_batch_is_accepted,
        erasure::a_person_is_erased,
        restore::every_disk_is_lost_and_the_backup_restored,
        budgets::budgets_count_only_valid_clicks,
        erasure::no_store_has_the_erased_person,
        impressions::reports_have_all_impressions,
        impressions::the_batch_is_repeated_on_every_node,
        impressions::publishers_have_what_was_billed,
        prepayment::the_lost_deposit_is_recorded_again,
        invoice::the_month_is_invoiced,
        prepayment::its_deposits_have_paid_its_invoice,
        invoice::its_lines_are_proven,
        invoice::the_invoice_is_paid,
        prepayment::goodwill_is_paid_out_only_as_far_as_no_budget_needs_it,
        prepayment::an_account_without_a_limit_is_kept_from_a_shell,
    }
}

#[tokio::test]
async fn clicks_become_a_paid_invoice() {
    if calendar::is_in_force() {
        run_steps().await;
    } else if let Err(failure) = launch::journey_with(&[]).await {
        panic!("the journey failed at {}", failure.step);
    }
}

#[tokio::test]
#[ignore = "long"]
async fn it_also_passes_with_the_settings_for_large_days() {
    let variables = installation::variables_for_large_days();
    let settings = Vec::from_iter(variables.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    if let Err(failure) = launch::journey_with(&settings).await {
        panic!("the journey failed at {}", failure.step);
    }
}

async fn assert_reports_differ(mutant: &str, step: &str) {
    let failure = launch::journey_with(&[("CLICKTALLY_BREAK", mutant)]).await.expect_err("the mistake went unnoticed");
    assert_eq!(failure.step, step);
    assert!(failure.output.contains(reports::DIFFERS), "the step failed for another reason");
}

#[tokio::test]
#[ignore = "long"]
async fn it_fails_if_a_block_is_written_twice() {
    assert_reports_differ("sink", "reports_count_the_block_once").await;
}

#[tokio::test]
#[ignore = "long"]
async fn it_fails_if_a_cold_day_loses_its_late_click() {
    assert_reports_differ("outdated-copy-reused", "the_cold_day_has_its_late_click").await;
}
