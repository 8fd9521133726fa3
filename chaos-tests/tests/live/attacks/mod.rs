//! Attacks on `clicktally up --secure`, by curl and OpenSSL. They share one system, which takes long to start.

mod defences;
mod owasp;
mod target;

use std::panic::AssertUnwindSafe;

use futures::FutureExt;

use self::target::Target;

/// Plays each attack, and returns the names of those that were not withstood.
macro_rules! open_among {
    ($target:expr, $($attack:path,)+) => {{
        let mut open: Vec<&str> = Vec::new();
        $(if AssertUnwindSafe($attack($target).boxed_local()).catch_unwind().await.is_err() {
            open.push(stringify!($attack));
        })+
        open
    }};
}

#[tokio::test]
async fn a_secure_system_withstands_every_attack() {
    let _turn = clicktally_chaos_tests::trial::turn().await.unwrap();
    let target = Target::start().await;
    let open = open_among!(
        &target,
        owasp::api1_an_advertiser_names_the_objects_of_another,
        owasp::api2_a_token_is_forged_or_meant_for_something_else,
        owasp::api3_a_body_sets_a_field_that_is_ours,
        owasp::api4_a_request_asks_for_much_memory,
        owasp::api5_a_role_calls_the_functions_of_another,
        owasp::api6_a_click_is_replayed_or_its_id_is_taken_first_by_another_sender,
        owasp::api7_a_token_names_a_url_for_its_key,
        owasp::api8_a_client_asks_for_old_tls_or_none,
        owasp::api9_a_stranger_looks_for_a_forgotten_route,
        owasp::api10_the_login_service_answers_with_garbage,
        defences::a_stolen_token_of_an_operator_comes_without_the_certificate,
        defences::an_operator_acts_as_a_node,
        defences::a_token_is_used_after_the_issuer_has_replaced_its_key,
        defences::a_reader_hopes_to_leave_no_trace_and_to_find_tokens_on_the_disk,
    );
    target.stop().await;
    assert!(open.is_empty(), "{open:#?}");
}
