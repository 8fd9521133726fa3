//! Archive, batch and reconciliation on a real Kafka and a real PostgreSQL, which many claims share in turn.
//!
//! Run one claim by naming a part of it: `make test NAME=finalised`. `make test-long` has those marked `#[long]`.
#![allow(clippy::print_stdout, clippy::unwrap_used)]

mod account_claims;
mod advertiser_claims;
mod advertiser_sum_claims;
mod amounts_claims;
mod archive_claims;
mod archive_identity_claims;
mod attribution_claims;
mod attribution_file_claims;
mod attribution_report_claims;
mod audit_claims;
mod batch_rows;
mod billed_claims;
mod billing_claims;
mod bounds_claims;
mod class_claims;
mod clicks;
mod compaction_claims;
mod correction_claims;
mod crash_claims;
mod cube_claims;
mod currency_claims;
mod deferral_claims;
mod environment;
mod erasure_claims;
mod executor_claims;
mod faulty_store;
mod figures_claims;
mod finality_claims;
mod fraud_claims;
mod gap_claims;
mod generation_claims;
mod hand_over_claims;
mod hiding_claims;
mod history;
mod history_claims;
mod history_jobs;
mod identity_claims;
mod import_claims;
mod impression_claims;
mod issue_claims;
mod killable;
mod lifetime_claims;
mod listing_claims;
mod lock_claims;
mod mark_claims;
mod month_claims;
mod night_claims;
mod nightly_verdict_claims;
mod order_claims;
mod payment_claims;
mod price_claims;
mod proof_claims;
mod publisher_claims;
mod query_claims;
mod reader_claims;
mod reading_claims;
mod recalculation_claims;
mod recount;
mod region_claims;
mod report_claims;
mod report_crash_claims;
mod report_file_claims;
mod restatement_claims;
mod retention_claims;
mod rollback_claims;
mod runner;
mod s3_claims;
mod s3_server;
mod search_claims;
mod serial_work_claims;
mod stage_claims;
mod store_fault_claims;
mod stream;
mod terms_claims;
mod tls_claims;
mod top_ads_claims;
mod tripwire;
mod unknown_campaign_claims;
mod verdict_claims;
mod verdict_volume_claims;
mod view_claims;
mod work_bytes_claims;

use std::process::ExitCode;

use compaction_claims::compact_as_child;
use crash_claims::bill_as_child;
use environment::archive_as_child;
use erasure_claims::erase_as_child;
use history_claims::check_histories_as_child;
use history_jobs::work_as_child;
use report_claims::roll_up_as_child;
use runner::{Claim, runtime};
use s3_claims::use_bucket_as_child;

macro_rules! claims {
    ($($(#[$long:ident])? $claim:path),* $(,)?) => {
        &[$(Claim {
            name: stringify!($claim),
            is_long: !stringify!($($long)?).is_empty(),
            check: |environment| Box::pin($claim(environment)),
        }),*]
    };
}

const CLAIMS: &[Claim] = claims![
    store_fault_claims::each_kind_of_object_meets_a_fault_of_the_store,
    #[long]
    store_fault_claims::each_kind_of_object_meets_every_fault_of_the_store,
    archive_claims::a_kill_between_upload_and_manifest_leaves_no_gap_and_no_copy,
    archive_claims::a_second_archiver_stands_by_and_the_manifest_takes_nothing_out_of_order,
    archive_claims::archivers_share_the_groups_and_take_over_from_one_that_is_gone,
    archive_claims::transactions_of_other_producers_leave_no_gap_and_aborted_clicks_are_not_archived,
    archive_claims::waiting_for_the_archive_does_not_wait_for_its_age,
    archive_identity_claims::of_two_new_folders_one_becomes_the_archive,
    archive_identity_claims::an_archive_without_an_id_is_known_by_its_files_and_may_be_moved,
    archive_identity_claims::a_copy_is_refused_until_it_has_the_newest_files_and_a_node_uses_it,
    gap_claims::offsets_that_an_operator_gave_up_are_passed_and_named,
    gap_claims::a_shard_with_lost_records_holds_up_no_other_shard,
    generation_claims::a_topic_that_was_made_again_is_archived_beside_the_former_one,
    archive_claims::a_file_that_is_not_as_it_was_written_is_named,
    archive_claims::what_is_read_back_is_what_the_log_delivered,
    amounts_claims::a_price_that_never_arrived_pages_until_it_does,
    figures_claims::the_last_reconciliation_of_each_day_is_shown_and_an_absent_server_makes_it_old,
    reader_claims::an_advertiser_reads_its_own_reports_and_nothing_else,
    reader_claims::no_role_comes_to_see_more_by_its_other_rights,
    view_claims::an_advertiser_reads_its_own_amounts_by_name_in_documented_views,
    view_claims::the_views_keep_the_sums_of_a_previous_cluster,
    view_claims::sums_from_a_clock_that_was_ahead_do_not_count_beside_their_parts,
    view_claims::an_upgrade_gives_the_views_to_existing_readers_and_not_to_revoked_ones,
    impression_claims::a_batch_counts_once_warm_cold_and_in_an_older_database,
    impression_claims::a_hundred_times_the_counts_store_the_same_rows,
    impression_claims::an_import_replaces_what_its_source_has_imported,
    impression_claims::an_advertiser_reads_only_its_own_impressions_and_no_partial_sum,
    publisher_claims::publishers_sum_to_the_invoices_with_a_capped_budget_and_after_a_memo,
    publisher_claims::a_day_without_clicks_has_its_impressions_by_publisher,
    publisher_claims::invented_publishers_are_bounded_for_a_campaign_and_exact_for_all,
    query_claims::a_question_in_sql_has_string_ids_names_and_amounts_and_keeps_text_harmless,
    audit_claims::old_requests_expire_by_kind_and_any_other_deletion_shows,
    audit_claims::a_sign_in_link_works_once_and_only_the_newest_of_an_advertiser_are_kept,
    audit_claims::ended_sessions_are_kept_until_they_expire_and_only_the_newest_of_a_caller,
    tls_claims::a_password_in_a_file_may_change_while_the_pool_lives,
    tls_claims::a_server_is_believed_only_with_its_certificate,
    rollback_claims::the_previous_release_accepts_migrations_until_they_are_finalised,
    rollback_claims::an_upgrade_that_was_never_finalised_runs_no_migration_again,
    rollback_claims::a_migration_behind_a_long_query_lets_later_readers_pass,
    #[long]
    rollback_claims::the_last_release_issues_and_pays_an_invoice_on_the_new_schema,
    lock_claims::standbys_that_share_a_query_each_wait_for_their_own_lock,
    lock_claims::a_standby_does_not_log_in_again_for_each_try,
    lock_claims::a_standby_keeps_no_snapshot_so_an_index_can_be_built,
    lock_claims::a_node_that_waits_for_migrations_keeps_no_snapshot,
    lock_claims::an_idle_archiver_whose_session_ends_loses_its_duty,
    billing_claims::a_day_is_billed_as_a_naive_recount_says_and_never_changes_but_by_memo,
    #[long]
    billing_claims::every_way_of_counting_gives_the_same_rows,
    identity_claims::clicks_with_one_id_are_billed_explained_and_proven_each_for_itself,
    identity_claims::a_click_with_several_causes_hides_no_lost_one,
    identity_claims::a_skipped_record_explains_only_a_click_that_the_stream_lacks,
    identity_claims::a_copy_explains_a_click_too_many_only_if_the_stream_has_counted_it,
    #[long]
    crash_claims::the_books_are_right_at_whichever_request_the_program_or_postgresql_dies,
    crash_claims::a_commit_that_arrives_when_its_work_is_begun_again_doubles_nothing,
    executor_claims::executors_give_the_rows_and_proofs_of_one_machine_although_some_are_sick,
    executor_claims::a_run_without_executors_says_why_and_writes_nothing,
    stage_claims::a_kill_in_a_task_and_in_a_commit_changes_no_result_and_leaves_nothing,
    #[long]
    stage_claims::a_kill_in_each_stage_changes_no_result_and_leaves_nothing,
    stage_claims::a_late_click_repacks_few_files_and_an_erasure_leaves_no_hash_in_tasks,
    work_bytes_claims::a_night_decodes_each_click_once_and_writes_and_keeps_few_bytes,
    work_bytes_claims::requests_do_not_follow_the_product_of_the_tasks_of_two_stages,
    work_bytes_claims::a_review_decodes_no_file_again_for_its_few_clicks_of_the_day,
    stage_claims::a_day_whose_file_is_given_up_keeps_its_reconciliation,
    billing_claims::a_file_that_changed_stops_the_batch,
    billing_claims::a_table_changed_by_hand_is_an_error_that_names_it,
    currency_claims::a_currency_that_changes_refunds_nothing_and_mixes_nothing,
    finality_claims::a_day_is_not_finalised_before_it_is_over_and_reconciled,
    region_claims::a_day_is_not_finalised_while_a_region_owes_clicks,
    bounds_claims::terms_that_postgresql_refuses_are_named_and_the_others_arrive,
    bounds_claims::a_price_beyond_all_bounds_does_not_stop_the_bills_of_others,
    bounds_claims::a_nul_in_a_name_holds_up_neither_the_audit_nor_the_gaps,
    bounds_claims::costs_without_a_sum_do_not_hide_the_history_of_their_ad,
    advertiser_claims::an_advertiser_is_created_once_and_loses_no_change,
    attribution_report_claims::an_advertiser_reads_its_own_credits_beside_the_cost_of_attributed_days,
    query_claims::a_question_in_sql_names_its_days_or_is_refused,
    query_claims::a_question_in_sql_reads_clicks_and_windows_and_changes_nothing,
    advertiser_claims::history_has_the_campaigns_of_one_advertiser_alone,
    issue_claims::a_month_is_invoiced_once_and_late_clicks_follow,
    correction_claims::invoices_less_credits_equal_the_ledger_after_any_sequence,
    correction_claims::unbilled_clicks_are_shown_once_and_those_given_away_stay_free,
    billed_claims::reports_sum_to_the_invoices_less_credits,
    billed_claims::clicks_are_given_away_until_the_budget_is_renewed,
    issue_claims::numbers_have_no_gap_whatever_dies,
    payment_claims::a_preview_is_what_will_be_issued_and_spends_no_number,
    payment_claims::one_key_is_one_payment_and_a_reissued_invoice_takes_its_true_date,
    payment_claims::open_amounts_equal_the_ledger_whatever_is_paid_set_off_or_undone,
    account_claims::a_refund_follows_its_deposit_and_a_statement_brings_earlier_days_forward,
    account_claims::an_invoice_uses_deposits_and_goodwill_and_gives_them_back,
    account_claims::accounts_agree_with_the_ledger_whatever_happens_or_dies,
    #[long]
    account_claims::many_accounts_agree_with_the_ledger,
    price_claims::clicks_are_billed_proven_and_reconciled_at_their_signed_prices,
    order_claims::every_view_of_a_bill_gives_the_same_clicks_away,
    month_claims::a_month_is_billed_as_another_engine_says,
    night_claims::a_night_closes_what_is_over_and_names_what_stays_open,
    attribution_claims::conversions_follow_the_billed_clicks_and_every_late_input,
    attribution_claims::a_refund_of_a_later_day_restates_the_day_of_its_order,
    attribution_file_claims::credits_are_the_same_in_files_in_tables_and_in_any_memory,
    attribution_file_claims::ten_times_the_conversions_of_an_advertiser_make_no_task_much_larger,
    night_claims::a_night_that_broke_off_is_begun_again,
    deferral_claims::late_clicks_of_seven_days_let_a_night_bill_two,
    deferral_claims::a_budget_that_a_verdict_frees_is_billed_on_the_day_that_it_had_stopped,
    advertiser_sum_claims::a_chart_reads_as_many_rows_for_100_campaigns_as_for_10,
    fraud_claims::a_review_writes_only_what_changes_and_never_over_a_person,
    fraud_claims::a_final_day_changes_only_by_a_rescore_and_its_memos_match_the_dry_run,
    nightly_verdict_claims::nightly_verdicts_reach_budgets_with_the_bill_and_a_rescore_of_an_open_day_through_the_topic,
    nightly_verdict_claims::nightly_verdicts_survive_a_crash_and_a_restore_and_their_copies_count_for_nothing,
    fraud_claims::a_model_learns_from_people_alone_and_observes_until_it_is_promoted,
    proof_claims::what_is_billed_is_proven_click_by_click,
    search_claims::the_rows_of_the_batch_can_be_read_in_the_words_of_users,
    search_claims::two_texts_with_one_id_are_not_billed_together,
    search_claims::only_new_string_ids_reach_postgresql_also_after_a_restore,
    listing_claims::rates_count_each_click_once_however_often_they_are_written,
    reading_claims::trace_list_and_review_agree_with_the_bill_on_every_click,
    #[long]
    reading_claims::trace_list_and_review_agree_with_the_bill_for_more_seeds,
    reading_claims::an_erasure_deletes_no_file_under_a_trace_or_a_list,
    listing_claims::a_list_that_would_read_too_much_is_told_a_range_that_fits,
    hiding_claims::an_erasure_hides_at_once_and_returns_from_the_archive_with_its_receipt,
    fraud_claims::a_rescore_does_not_bill_the_clicks_of_an_erased_fraudster,
    serial_work_claims::ten_times_the_clicks_add_no_rows_but_those_of_manifests,
    search_claims::chosen_clicks_are_those_of_a_naive_recount,
    terms_claims::terms_of_another_cluster_are_refused_and_our_own_may_come_twice,
    terms_claims::first_terms_are_dated_back_but_never_over_a_final_bill_of_their_campaign,
    terms_claims::terms_that_are_dated_back_during_a_night_are_billed,
    terms_claims::the_parts_of_a_local_day_share_its_budget,
    terms_claims::a_first_daily_budget_counts_its_whole_day_and_a_stop_ends_the_bill,
    terms_claims::the_batch_waits_until_the_slowest_group_has_exported_its_terms,
    terms_claims::a_click_that_arrives_before_the_first_terms_is_not_billed_and_shown_so,
    terms_claims::a_click_further_ahead_than_the_stream_counts_is_not_billed,
    unknown_campaign_claims::clicks_without_terms_stay_open_until_they_are_billed_or_written_off,
    unknown_campaign_claims::assigned_clicks_that_the_stream_has_counted_are_reconciled_and_use_up_the_budget,
    unknown_campaign_claims::an_invoiced_assignment_is_audited_by_its_own_clicks_and_withdrawn_without_others,
    import_claims::a_click_that_is_posted_before_or_after_its_import_is_billed_once,
    import_claims::a_corrected_import_replaces_the_wrong_one_even_on_a_final_day,
    import_claims::imported_history_is_billed_once_at_the_terms_of_its_time,
    hand_over_claims::a_day_is_handed_over_with_what_its_run_has_read_and_its_imports_count_until_then,
    hand_over_claims::a_run_of_an_open_day_frees_what_its_invalid_imported_clicks_cost,
    hand_over_claims::old_imports_are_charged_as_one_line_within_their_daily_budgets,
    hand_over_claims::the_days_that_the_previous_release_bills_are_handed_over_too,
    #[long]
    recalculation_claims::a_mistake_of_the_stream_is_counted_again,
    #[long]
    report_claims::a_month_of_a_campaign_by_hour_reads_720_rows,
    report_claims::a_stored_number_of_users_answers_only_for_a_row_without_other_parts,
    report_claims::a_recalculated_day_is_right_at_every_level_at_once,
    mark_claims::a_mark_moves_its_click_in_every_reader_and_counts_once,
    report_claims::a_kill_between_sums_and_mark_leaves_nothing_doubled,
    report_crash_claims::a_day_that_is_killed_on_its_way_to_files_keeps_its_rows_and_leaves_no_file,
    report_crash_claims::a_batch_that_is_killed_after_its_upload_counts_once_with_or_without_a_retry,
    report_crash_claims::batches_that_are_killed_while_they_are_summed_count_once,
    report_crash_claims::impressions_that_are_killed_on_their_way_to_files_count_once,
    verdict_claims::a_verdict_changes_the_bill_and_is_taken_back,
    verdict_claims::a_followed_link_is_remembered_until_it_has_expired,
    verdict_claims::a_click_that_comes_again_as_one_of_another_day_is_billed_once,
    verdict_volume_claims::a_day_whose_verdicts_exceed_the_memory_is_billed,
    compaction_claims::merged_files_give_the_same_bill_whatever_dies,
    compaction_claims::merged_files_that_are_lost_come_back_whatever_dies,
    compaction_claims::a_run_keeps_the_files_that_it_has_read,
    compaction_claims::the_manifest_takes_no_successor_that_loses_a_record,
    compaction_claims::a_run_whose_files_are_gone_commits_nothing,
    #[long]
    erasure_claims::an_issued_month_stays_the_same_when_a_tenth_of_its_users_are_erased,
    erasure_claims::an_erasure_survives_kills_and_an_older_manifest_and_waits_for_readers,
    history_claims::restore_and_erasure_keep_their_word_in_a_history,
    #[long]
    history_claims::restore_and_erasure_keep_their_word_in_many_histories,
    #[long]
    history_claims::histories_find_both_planted_mistakes,
    history_claims::a_damaged_file_is_given_up_on_record_and_counts_again_when_it_returns,
    s3_claims::a_day_is_archived_merged_and_billed_in_a_bucket,
    restatement_claims::one_scan_serves_the_bill_and_the_reports,
    restatement_claims::reports_follow_the_books_and_reconciliation_still_sees_the_stream,
    restatement_claims::each_correction_is_recorded_once_and_no_read_is_torn,
    #[long]
    retention_claims::what_has_expired_is_refused_first_and_deleted_later,
    retention_claims::a_day_of_kolkata_and_its_billed_amount_outlast_their_minutes,
    retention_claims::a_week_of_minutes_is_dropped_whole,
    retention_claims::an_expired_day_gets_its_sums_from_the_batch,
    lifetime_claims::the_reference_gives_every_table_topic_and_folder_a_bound,
    lifetime_claims::a_billed_day_is_not_looked_at_again_and_its_details_expire,
    lifetime_claims::growth_is_the_trend_of_the_last_week,
    class_claims::every_stored_field_has_one_class,
    top_ads_claims::the_lists_of_a_day_are_within_their_bound,
    proof_claims::lost_leaves_are_signed_again_and_no_others_in_their_place,
    proof_claims::more_groups_leave_old_proofs_and_sign_no_wrong_one,
    cube_claims::the_cube_has_one_row_for_all_campaigns_and_is_never_out_of_date,
    report_file_claims::tasks_sum_and_allocate_as_postgresql_does,
    report_file_claims::a_repair_lowers_no_row_that_was_not_lost,
    report_file_claims::a_recount_keeps_the_users_whose_ids_are_erased,
    report_file_claims::a_day_that_lacks_windows_is_marked_until_it_is_counted_again_also_beside_a_lost_file,
    report_file_claims::postgresql_gives_up_no_day_whose_copy_is_damaged,
    stage_claims::a_night_makes_damaged_objects_again_and_one_day_holds_up_no_other,
    report_file_claims::sessions_share_a_large_hour_and_its_files_answer_as_tables_do,
    report_file_claims::with_hours_postgresql_stays_small_and_answers_are_the_same,
    restatement_claims::fired_rows_are_written_once_whatever_comes_with_them,
    billing_claims::the_schema_comes_up_twice_and_an_absent_server_is_named,
];

fn main() -> ExitCode {
    clicktally_sql::link();
    clicktally_ballista::link();
    let runtime = runtime();
    let children = [
        work_as_child,
        check_histories_as_child,
        archive_as_child,
        roll_up_as_child,
        compact_as_child,
        use_bucket_as_child,
        bill_as_child,
        erase_as_child,
        stage_claims::run_stages_as_child,
        killable::run_as_child,
    ];
    if children.iter().any(|child| child(&runtime)) {
        return ExitCode::SUCCESS;
    }
    runner::run(CLAIMS)
}
