//! The public interface as one table: a row says method, path, node role, caller, audit and handler.
//!
//! The router, the OpenAPI document and the tests iterate over the table, so a route is added here and nowhere else.
//! The handler's own annotation describes its parameters and answers; a test shows that it names the row's method and
//! path.

use std::sync::Arc;

use axum::http::Method;
use axum::routing::{MethodFilter, MethodRouter, on};
use utoipa::OpenApi;

use crate::access::role::Caller;
use crate::anomalies::list_anomalies;
use crate::attribution::{get_attribution, paths, window};
use crate::budget::{campaign_budgets, leases, post_check, status, top_risk};
use crate::capture::post_clicks;
use crate::catalogue::{
    ads, advertisers, campaign_history, campaign_patch, campaign_states, campaigns, orders, planned_terms,
};
use crate::cluster::{actors, cluster_view, drain, group_copy, hot_keys, log_repair, members, state_hash, upgrade};
use crate::conversions::{post_conversions, postback};
use crate::dashboard::{self, session, sign_in_links};
use crate::dsp::post_signals;
use crate::finance::{
    adjustments, deposits, invoices, issue, payments, preview, proofs, reconciliation, runs, statement,
    unknown_campaigns,
};
use crate::fraud::{invalid_clicks, post_verdicts, rates};
use crate::impressions::{pixel, post_impressions, put_import};
use crate::links::{check_link, follow_link, make_tracker};
use crate::live::stream;
use crate::operations::{health, metrics_page, source_quality};
use crate::privacy::{erasures, exports};
use crate::queries::{aggregated_count, short_forms, top_k};
use crate::regions::{region_status, region_sync};
use crate::reports::{get_report, publishers, restatements};
use crate::state::{ApiState, Roles};
use crate::webhooks::endpoint;

/// The role that a node needs for a route. A node without it answers 421 and names the role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeRole {
    /// Every node with replicas answers.
    Any,
    Capture,
    Serve,
}

impl NodeRole {
    pub const ALL: [NodeRole; 3] = [NodeRole::Any, NodeRole::Capture, NodeRole::Serve];

    /// As the configuration spells it.
    pub fn name(self) -> &'static str {
        match self {
            NodeRole::Any => "any",
            NodeRole::Capture => "capture",
            NodeRole::Serve => "serve",
        }
    }

    pub fn is_among(self, roles: Roles) -> bool {
        match self {
            NodeRole::Any => true,
            NodeRole::Capture => roles.capture,
            NodeRole::Serve => roles.serve,
        }
    }
}

/// Whether a request leaves a record of who asked for what (`audit.request`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audit {
    /// It changes nothing that an auditor asks about.
    Unaudited,
    /// Recorded if the node has an access file. Without one, a record could not say who has read.
    Read,
    EachRequest,
}

/// One row of the table.
pub struct Route {
    pub method: Method,
    pub path: &'static str,
    pub role: NodeRole,
    pub caller: Caller,
    pub audit: Audit,
    /// The OpenAPI operation id, which is the handler's name.
    pub operation: &'static str,
    handler: fn() -> MethodRouter<Arc<ApiState>>,
}

impl Route {
    pub(crate) fn handler(&self) -> MethodRouter<Arc<ApiState>> {
        (self.handler)()
    }
}

macro_rules! routes {
    ($($method:ident $path:literal, $role:ident, $caller:ident, $audit:ident => $module:ident::$handler:ident;)+) => {
        pub static ROUTES: &[Route] = &[$(Route {
            method: Method::$method,
            path: $path,
            role: NodeRole::$role,
            caller: Caller::$caller,
            audit: Audit::$audit,
            operation: stringify!($handler),
            handler: || on(MethodFilter::$method, $module::$handler),
        },)+];

        #[derive(OpenApi)]
        #[openapi(
            info(
                title = "clicktally",
                description = "Counts ad clicks exactly once, in real time and again for the invoice.\n\nErrors are \
                    RFC 9457 problems with a stable `type`. Times are RFC 3339 UTC or epoch seconds. Ads, campaigns \
                    and advertisers have string ids; a number is read as its decimal string. Money is integer \
                    millionths with a currency. Amounts above 2^53 - 1 are strings of digits, so that no client \
                    rounds them; requests may send either form. Bodies may be compressed with gzip or zstd.",
                license(name = "Apache-2.0", identifier = "Apache-2.0")
            ),
            paths($($module::$handler,)+)
        )]
        pub struct Document;
    };
}

// The raw log itself records each click, with its source: POST /v1/clicks needs no audit record beside it.
routes! {
    POST "/v1/clicks", Capture, Source, Unaudited => post_clicks::post_clicks;
    GET "/v1/click", Capture, Anyone, Unaudited => follow_link::follow_link;
    POST "/v1/click", Capture, Anyone, Unaudited => follow_link::post_beacon;
    GET "/v1/postback", Capture, Anyone, Unaudited => postback::get_postback;
    POST "/v1/postback", Capture, Anyone, Unaudited => postback::post_postback;
    POST "/v1/conversions", Capture, Source, Unaudited => post_conversions::post_conversions;
    POST "/v1/impressions", Capture, Source, Unaudited => post_impressions::post_impressions;
    GET "/v1/impression", Capture, Anyone, Unaudited => pixel::get_impression;
    PUT "/v1/impressions/imports/{source}", Any, Operator, EachRequest => put_import::put_impression_import;
    GET "/v1/quality", Serve, Finance, Read => source_quality::show_quality;

    POST "/v1/verdicts", Any, Finance, EachRequest => post_verdicts::post_verdicts;

    GET "/v1/ads/{ad_id}/aggregated_count", Serve, Reader, Read => aggregated_count::aggregated_count;
    GET "/v1/ads/top_k", Serve, Reader, Read => top_k::top_k;
    GET "/v1/ads/popular_ads", Serve, Reader, Read => top_k::popular_ads;
    GET "/ads/{ad_id}/aggregated_count", Serve, Reader, Read => short_forms::short_aggregated_count;
    GET "/ads/popular_ads", Serve, Reader, Read => short_forms::short_popular_ads;

    GET "/v1/reports", Serve, Reader, Read => get_report::get_report;
    GET "/v1/reports/publishers", Serve, Reader, Read => publishers::list_publishers;
    GET "/v1/anomalies", Serve, Reader, Read => list_anomalies::list_anomalies;
    GET "/v1/restatements", Serve, Reader, Read => restatements::list_restatements;
    GET "/v1/ads/{ad_id}/revisions", Serve, Reader, Read => restatements::list_revisions;

    GET "/v1/attribution", Serve, Reader, Read => get_attribution::get_attribution;
    GET "/v1/attribution/paths", Serve, Reader, Read => paths::list_conversion_paths;
    GET "/v1/advertisers/{advertiser_id}/attribution", Any, Reader, Read => window::get_attribution_window;
    PUT "/v1/advertisers/{advertiser_id}/attribution", Any, Owner, EachRequest => window::put_attribution_window;

    GET "/v1/invalid_clicks", Serve, Reader, Read => invalid_clicks::list_invalid_clicks;
    GET "/v1/fraud/rates", Serve, Finance, Read => rates::show_fraud_rates;
    POST "/v1/budget/check", Serve, AdServer, Unaudited => post_check::check_budget;
    POST "/v1/budget/leases", Serve, AdServer, Unaudited => leases::draw_lease;
    POST "/v1/budget/leases/{lease_id}/settle", Serve, AdServer, Unaudited => leases::settle_lease;
    POST "/v1/dsp/signals", Serve, Dsp, Unaudited => post_signals::read_dsp_signals;

    GET "/v1/stream", Serve, Finance, Read => stream::follow;

    GET "/v1/budget/top_risk", Serve, Operator, Read => top_risk::top_risk;
    GET "/v1/budget/campaigns", Serve, Catalogue, Read => campaign_budgets::list_budgets;
    GET "/v1/campaigns/{campaign_id}/budget", Serve, Reader, Read => status::budget_status;

    POST "/v1/campaigns", Any, Operator, EachRequest => campaigns::create_campaign;
    GET "/v1/campaigns", Any, Catalogue, Read => campaigns::list_campaigns;
    GET "/v1/campaigns/{campaign_id}", Any, Catalogue, Read => campaigns::get_campaign;
    PUT "/v1/campaigns/{campaign_id}", Any, Operator, EachRequest => campaigns::put_campaign;
    PATCH "/v1/campaigns/{campaign_id}", Any, Owner, EachRequest => campaign_patch::patch_campaign;
    GET "/v1/campaigns/{campaign_id}/history", Any, Reader, Read => campaign_history::list_campaign_history;
    POST "/v1/campaigns/{campaign_id}/pause", Any, Owner, EachRequest => campaign_states::pause_campaign;
    POST "/v1/campaigns/{campaign_id}/resume", Any, Owner, EachRequest => campaign_states::resume_campaign;
    POST "/v1/campaigns/{campaign_id}/archive", Any, Owner, EachRequest => campaign_states::archive_campaign;
    GET "/v1/campaigns/{campaign_id}/order", Any, Reader, Read => orders::get_order;
    PUT "/v1/campaigns/{campaign_id}/order", Any, Operator, EachRequest => orders::put_order;

    DELETE "/v1/campaigns/{campaign_id}/planned/{effective_from}", Any, Operator, EachRequest => planned_terms::cancel_planned_terms;

    POST "/v1/ads", Any, Operator, EachRequest => ads::import_ads;
    GET "/v1/ads", Any, Catalogue, Read => ads::list_ads;
    GET "/v1/ads/{ad_id}", Any, Catalogue, Read => ads::get_ad;
    PUT "/v1/ads/{ad_id}", Any, Operator, EachRequest => ads::put_ad;
    POST "/v1/ads/{ad_id}/tracker", Any, Operator, EachRequest => make_tracker::make_tracker;
    POST "/v1/ads/{ad_id}/pixel", Any, Operator, EachRequest => make_tracker::make_pixel;
    POST "/v1/advertisers/{advertiser_id}/postback", Any, Operator, EachRequest => make_tracker::make_postback;
    POST "/v1/links/check", Any, Operator, Unaudited => check_link::check_link;

    POST "/v1/advertisers", Any, Operator, EachRequest => advertisers::create_advertiser;
    GET "/v1/advertisers", Any, Reader, Read => advertisers::list_advertisers;
    GET "/v1/advertisers/{advertiser_id}", Any, Reader, Read => advertisers::get_advertiser;
    PUT "/v1/advertisers/{advertiser_id}", Any, Operator, EachRequest => advertisers::put_advertiser;
    PATCH "/v1/advertisers/{advertiser_id}", Any, Operator, EachRequest => advertisers::patch_advertiser;
    POST "/v1/advertisers/{advertiser_id}/sign_in_links", Any, Operator, EachRequest => sign_in_links::create_sign_in_link;
    DELETE "/v1/advertisers/{advertiser_id}/access", Any, Operator, EachRequest => sign_in_links::end_advertiser_access;
    GET "/v1/advertisers/{advertiser_id}/webhook", Any, Owner, Read => endpoint::get_webhook;
    PUT "/v1/advertisers/{advertiser_id}/webhook", Any, Owner, EachRequest => endpoint::put_webhook;
    DELETE "/v1/advertisers/{advertiser_id}/webhook", Any, Owner, EachRequest => endpoint::delete_webhook;
    POST "/v1/advertisers/{advertiser_id}/webhook/test", Any, Owner, EachRequest => endpoint::test_webhook;

    GET "/v1/advertisers/{advertiser_id}/statement", Any, Reader, Read => statement::get_statement;
    GET "/v1/advertisers/{advertiser_id}/adjustments", Any, Reader, Read => adjustments::list_adjustments;
    POST "/v1/advertisers/{advertiser_id}/adjustments", Any, Finance, EachRequest => adjustments::add_adjustment;
    POST "/v1/advertisers/{advertiser_id}/adjustments/{adjustment_id}/withdraw", Any, Finance, EachRequest => adjustments::withdraw_adjustment;
    POST "/v1/advertisers/{advertiser_id}/deposits", Any, Finance, EachRequest => deposits::record_deposit;
    POST "/v1/advertisers/{advertiser_id}/refunds", Any, Finance, EachRequest => deposits::record_refund;
    POST "/v1/advertisers/{advertiser_id}/deposits/{deposit_id}/undo", Any, Finance, EachRequest => deposits::undo_deposit;

    GET "/v1/invoices", Any, Reader, Read => invoices::list_invoices;
    GET "/v1/invoices/{invoice}", Any, Reader, Read => invoices::get_invoice;
    GET "/v1/invoices/{number}/lines", Any, Reader, Read => invoices::get_invoice_lines;
    POST "/v1/invoices/{number}/payments", Any, Finance, EachRequest => payments::record_payment;
    POST "/v1/invoices/{number}/payments/undo", Any, Finance, EachRequest => payments::undo_payment;
    POST "/v1/invoices/{number}/payments/from_deposits", Any, Finance, EachRequest => deposits::pay_from_deposits;
    GET "/v1/invoices/{number}/lines/{line}/proof", Any, Reader, Read => proofs::get_line_proof;
    GET "/v1/verify_invoice.py", Any, Anyone, Unaudited => proofs::get_verifier;
    GET "/v1/billing/preview", Any, Finance, Read => preview::preview_invoices;
    POST "/v1/billing/issue", Any, Finance, EachRequest => issue::issue_invoices;
    GET "/v1/billing/runs", Any, Finance, Read => runs::list_billing_runs;
    GET "/v1/billing/unknown_campaigns", Any, Finance, Read => unknown_campaigns::list_unknown_campaigns;
    POST "/v1/billing/unknown_campaigns/decisions", Any, Finance, EachRequest => unknown_campaigns::decide_unknown_campaign;
    POST "/v1/billing/unknown_campaigns/decisions/{decision_id}/withdraw", Any, Finance, EachRequest => unknown_campaigns::withdraw_decision;
    GET "/v1/reconciliation", Any, Finance, Read => reconciliation::show_reconciliation;

    POST "/v1/privacy/erasures", Any, Privacy, EachRequest => erasures::post_erasure;
    GET "/v1/privacy/erasures", Any, Privacy, Read => erasures::list_erasures;
    GET "/v1/privacy/erasures/{id}", Any, Privacy, Read => erasures::get_erasure;
    POST "/v1/privacy/exports", Any, Privacy, EachRequest => exports::export_personal_data;
    POST "/v1/privacy/opt_outs", Any, Privacy, EachRequest => erasures::post_opt_out;

    GET "/v1/regions", Any, Operator, Read => region_status::show_regions;
    GET "/v1/cluster", Any, Operator, Read => cluster_view::show_cluster;
    GET "/v1/cluster/actors", Any, Operator, Read => actors::show_actors;
    GET "/v1/cluster/hot_keys", Any, Operator, Read => hot_keys::show_hot_keys;
    POST "/v1/cluster/members", Any, Operator, EachRequest => members::add_member;
    DELETE "/v1/cluster/members/{node}", Any, Operator, EachRequest => members::remove_member;
    POST "/v1/cluster/nodes/{node}/drain", Any, Operator, EachRequest => drain::drain_node;
    DELETE "/v1/cluster/nodes/{node}/drain", Any, Operator, EachRequest => drain::undo_drain;
    POST "/v1/cluster/rebalance", Any, Operator, EachRequest => drain::rebalance;
    POST "/v1/cluster/shards/{shard}/skip", Any, Operator, EachRequest => log_repair::skip_offsets;
    POST "/v1/cluster/log", Any, Operator, EachRequest => log_repair::adopt_log;
    GET "/v1/cluster/upgrade", Any, Operator, Read => upgrade::show_upgrade;
    POST "/v1/cluster/upgrade/finalize", Any, Operator, EachRequest => upgrade::finalize_upgrade;
    GET "/v1/cluster/groups/{group}/state_hash", Any, Operator, Read => state_hash::show_state_hash;
    GET "/v1/cluster/groups/{group}/state", Any, Operator, Read => group_copy::download_group_state;

    POST "/v1/regions/sync", Any, Region, Unaudited => region_sync::sync_region;
    POST "/v1/regions/impressions", Any, Region, Unaudited => post_impressions::post_region_impressions;
    GET "/v1/session", Any, Anyone, Unaudited => session::get_session;
    POST "/v1/session", Any, Reader, EachRequest => session::sign_in;
    POST "/v1/session/link", Any, Anyone, EachRequest => sign_in_links::sign_in_by_link;
    DELETE "/v1/session", Any, Anyone, Unaudited => session::sign_out;

    GET "/healthz", Any, Anyone, Unaudited => health::show_health;
    GET "/readyz", Any, Anyone, Unaudited => health::show_readiness;
    GET "/metrics", Any, Operator, Unaudited => metrics_page::show_metrics;
    GET "/", Any, Anyone, Unaudited => dashboard::show_dashboard;
    GET "/page/{version}/{file}", Any, Anyone, Unaudited => dashboard::show_page_file;
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Map, Value, json};

    use super::*;

    fn documented() -> BTreeSet<(String, String, String)> {
        let document = serde_json::to_value(Document::openapi()).unwrap();
        let mut documented = BTreeSet::new();
        for (path, methods) in document["paths"].as_object().unwrap() {
            for (method, operation) in methods.as_object().unwrap() {
                let name = operation["operationId"].as_str().unwrap().to_owned();
                documented.insert((method.to_uppercase(), path.clone(), name));
            }
        }
        documented
    }

    #[test]
    fn each_row_has_one_operation_that_names_its_method_and_path() {
        let routed: BTreeSet<(String, String, String)> = ROUTES
            .iter()
            .map(|route| (route.method.to_string(), route.path.to_owned(), route.operation.to_owned()))
            .collect();
        assert_eq!(routed.len(), ROUTES.len(), "no method and path occur twice");
        assert_eq!(routed, documented());
    }

    /// A method other than GET changes something that an auditor asks about, unless it is for one of these.
    const CHANGES_NO_SETTING: [&str; 12] = [
        "/v1/impressions",
        "/v1/regions/impressions",
        "/v1/click",
        "/v1/links/check",
        "/v1/postback",
        "/v1/regions/sync",
        "/v1/conversions",
        "/v1/clicks",
        "/v1/dsp/signals",
        "/v1/budget/check",
        "/v1/budget/leases",
        "/v1/budget/leases/{lease_id}/settle",
    ];

    #[test]
    fn each_request_that_changes_a_setting_or_shows_data_is_marked_for_the_audit() {
        for route in ROUTES {
            let is_mutating = route.method != Method::GET
                && !CHANGES_NO_SETTING.contains(&route.path)
                && route.operation != "sign_out";
            let shows_data = route.method == Method::GET && route.caller.needs_a_role() && route.path != "/metrics";
            let unchanging = if shows_data { Audit::Read } else { Audit::Unaudited };
            let expected = if is_mutating { Audit::EachRequest } else { unchanging };
            assert_eq!(route.audit, expected, "{} {}", route.method, route.path);
        }
    }

    #[test]
    fn what_changes_a_setting_is_for_operators_and_verdicts_are_for_finance() {
        for route in
            ROUTES.iter().filter(|route| route.audit == Audit::EachRequest && !route.path.starts_with("/v1/session"))
        {
            let is_finance = [
                "/v1/verdicts",
                "/payments",
                "/undo",
                "/v1/billing/issue",
                "/decisions",
                "/withdraw",
                "/adjustments",
                "deposits",
                "/refunds",
            ];
            let expected =
                if is_finance.iter().any(|end| route.path.ends_with(end)) { Caller::Finance } else { Caller::Operator };
            let sets_state = ["/pause", "/resume", "/archive", "/attribution", "/webhook", "/webhook/test"]
                .iter()
                .any(|verb| route.path.ends_with(verb));
            let expected = if sets_state || route.operation == "patch_campaign" { Caller::Owner } else { expected };
            let expected = if route.path.starts_with("/v1/privacy/") { Caller::Privacy } else { expected };
            assert_eq!(route.caller, expected, "{} {}", route.method, route.path);
        }
    }

    /// The properties of a schema, with those of the schemas that it is made of.
    fn properties_of(document: &Value, schema: &Value) -> Map<String, Value> {
        if let Some(reference) = schema["$ref"].as_str() {
            return properties_of(document, document.pointer(&reference[1..]).unwrap());
        }
        let parts = schema["allOf"].as_array().into_iter().flatten().flat_map(|part| properties_of(document, part));
        parts.chain(schema["properties"].as_object().cloned().unwrap_or_default()).collect()
    }

    /// The paths without `/v1` have the shapes of other documents. The live stream has a state for each of its minutes.
    #[test]
    fn every_answer_about_counts_says_how_final_it_is() {
        let document = serde_json::to_value(Document::openapi()).unwrap();
        let mut checked = 0;
        for route in ROUTES.iter().filter(|route| route.path.starts_with("/v1/") && route.path != "/v1/stream") {
            let operation = &document["paths"][route.path]["get"];
            if !["queries", "reports"].iter().any(|tag| operation["tags"][0] == *tag) {
                continue;
            }
            let answer = &operation["responses"]["200"]["content"]["application/json"]["schema"];
            for field in [
                "state",
                "revision",
                "group_revisions",
                "watermark",
                "staleness_ms",
                "final_at",
                "source",
                "statistics",
            ] {
                assert!(properties_of(&document, answer).contains_key(field), "{}: no {field}", route.path);
            }
            checked += 1;
        }
        assert!(checked >= 4, "only {checked} routes were checked");
    }

    #[test]
    fn no_id_and_no_amount_of_an_answer_is_a_number_that_a_float_would_round() {
        let document = serde_json::to_value(Document::openapi()).unwrap();
        let exact = ["#/components/schemas/ExactNumber", "#/components/schemas/Scalar"];
        let mut checked = 0;
        for (schema, definition) in document["components"]["schemas"].as_object().unwrap() {
            for (name, property) in &properties_of(&document, definition) {
                if !name.ends_with("_id") && !name.ends_with("_micros") {
                    continue;
                }
                let text = property.to_string();
                let is_exact = exact.iter().any(|reference| text.contains(reference));
                let is_text = property["type"] == "string" || property["type"] == json!(["string", "null"]);
                assert!(is_exact || is_text, "{schema}.{name}: {property}");
                checked += 1;
            }
        }
        assert!(checked >= 8, "only {checked} properties were checked");
    }

    #[test]
    fn every_reference_of_the_document_leads_somewhere() {
        let document = serde_json::to_value(Document::openapi()).unwrap();
        let text = document.to_string();
        let mut references = text.split("#/components/schemas/").skip(1).map(|rest| rest.split('"').next().unwrap());
        assert!(references.all(|name| document["components"]["schemas"].get(name).is_some()));
    }
}
