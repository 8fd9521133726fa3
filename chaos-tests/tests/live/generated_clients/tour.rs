//! Usage: tour URL KEY FROM TO
//!
//! Reads what `tour.py` has left, with the generated client alone. It is built as a program of that client's crate.

use clicktally_http::apis::configuration::Configuration;
use clicktally_http::apis::{Error, budget_api, campaigns_api, operations_api, reports_api};
use clicktally_http::models::{BudgetCheck, ExactNumber, Scalar};

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let [url, key, from, to] = Vec::from_iter(std::env::args().skip(1)).try_into().unwrap();
    let stranger = Configuration { base_path: url, ..Configuration::default() };
    let client = Configuration { bearer_access_token: Some(key), ..stranger.clone() };
    let spring = || campaigns_api::GetCampaignParams { campaign_id: "spring".to_owned() };
    let refused = campaigns_api::get_campaign(&stranger, spring()).await;
    assert!(matches!(&refused, Err(Error::ResponseError(answer)) if answer.status == 401), "{refused:?}");
    let campaign = campaigns_api::get_campaign(&client, spring()).await.unwrap();

    let budget_check = BudgetCheck { campaign_ids: Some(Some(vec![Scalar::String(campaign.campaign_id)])), ..BudgetCheck::new() };
    let checked = budget_api::check_budget(&client, budget_api::CheckBudgetParams { budget_check }).await.unwrap();
    assert_eq!(checked.results.len(), 1);
    operations_api::show_cluster(&client).await.unwrap();

    let question = reports_api::GetReportParams {
        from,
        to,
        advertiser_id: Some("acme".to_owned()),
        campaign_id: None,
        ad_id: None,
        all_campaigns: None,
        granularity: None,
        dimensions: None,
        time_zone: None,
        filter_country: None,
        filter_region: None,
        filter_device: None,
        filter_ad_format: None,
        filter_id: None,
        complete: None,
        limit: None,
        cursor: None,
        campaign_ids: None,
        filter_ad: None,
        sort: None,
        format: None,
    };
    for row in reports_api::get_report(&client, question).await.unwrap().rows {
        let ExactNumber::Integer(micros) = *row.spend.flatten().unwrap().amount_micros else { panic!("a small amount") };
        println!("{} clicks for {micros} micros", row.clicks);
    }
}
