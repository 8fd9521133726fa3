//! The results of attribution, as the API and an advertiser's role read them.

use clicktally_database::catalog::grant_reports;
use clicktally_database::reports::read::attribution::{
    AttributionQuestion, CreditSums, attribution_page, common_paths,
};

use crate::environment::Environment;
use crate::reader_claims::{assert_denied, new_login, run};
use crate::view_claims::{ACME, ROWS, lines};

/// The first two of the three days are attributed. Campaign 2 has gone from Acme to advertiser 8. Ad 1 has
/// the id of campaign 1, and so its text.
const RESULTS: &str = "
    INSERT INTO billing.attribution_day (day, revision, inputs_sha256, result_sha256, computed_at)
        VALUES ('2026-01-01', 1, '', '', now()), ('2026-01-02', 2, '', '', now());
    INSERT INTO billing.attribution_total (advertiser_id, day, currency, window_days, conversions, value_micros,
            unattributed_conversions, unattributed_value_micros)
        VALUES (:acme, '2026-01-01', 'EUR', 30, 0, 30000000, 0, 10000000), (:acme, '2026-01-01', 'USD', 30, 0, 5000000, 0, 0),
            (:acme, '2026-01-01', '', 30, 3, 0, 1, 0), (:acme, '2026-01-02', '', 30, 1, 0, 0, 0), (8, '2026-01-01', '', 7, 1, 0, 0, 0);
    INSERT INTO billing.attribution_credit (advertiser_id, day, model, campaign_id, ad_id, currency,
            conversions_micros, value_micros)
        VALUES (:acme, '2026-01-01', 'last', 1, 1, 'EUR', 0, 20000000),
            (:acme, '2026-01-01', 'last', 1, 1, 'USD', 0, 5000000), (:acme, '2026-01-01', 'last', 1, 1, '', 2000000, 0),
            (:acme, '2026-01-02', 'last', 2, 5, '', 1000000, 0), (8, '2026-01-01', 'last', 2, 1, '', 1000000, 0);
    INSERT INTO billing.attribution_path (advertiser_id, day, rank, campaign_ids, conversions)
        VALUES (:acme, '2026-01-01', 1, '{1}', 1), (:acme, '2026-01-01', 2, '{1,2}', 1), (:acme, '2026-01-02', 1, '{1,2}', 1),
            (8, '2026-01-01', 1, '{2}', 5)";

pub(crate) async fn an_advertiser_reads_its_own_credits_beside_the_cost_of_attributed_days(environment: &Environment) {
    let world = environment.world().await;
    run(&world.pool, ROWS).await.unwrap();
    run(&world.pool, &RESULTS.replace(":acme", &ACME.to_string())).await.unwrap();
    let days = "2026-01-01".parse().unwrap().."2026-02-01".parse().unwrap();
    let models = vec!["first", "last"];
    let question = AttributionQuestion {
        advertiser_id: ACME,
        days,
        goal: String::new(),
        models,
        by_ad: false,
        after: vec![],
        rows_max: 9,
    };
    let told = |row: &CreditSums| {
        let CreditSums { model, campaign, campaign_name, ad, conversions_micros, values_micros, cost_micros, .. } = row;
        format!("{model} {campaign} {campaign_name:?} {ad:?} {conversions_micros} {values_micros:?} {cost_micros}")
    };
    let page = attribution_page(&world.reports(), &question).await.unwrap();
    // The first day is billed 4.00, and the second has a price of 7.20.
    let expected = [
        r#"first spring Some("Spring") None 0 [] 11200000"#,
        r#"last spring Some("Spring") None 2000000 [20000000, 5000000] 11200000"#,
        "last 2 None None 1000000 [] 0",
    ];
    assert_eq!(page.rows.iter().map(told).collect::<Vec<_>>(), expected);
    assert_eq!(page.totals.iter().map(|sums| sums.conversions).collect::<Vec<_>>(), [4, 0, 0]);
    assert_eq!((page.progress.attributed_before, page.progress.revision), ("2026-01-03".parse().ok(), 3));
    let by_ad = AttributionQuestion { by_ad: true, after: vec![1, 1, 1], rows_max: 1, ..question.clone() };
    let rows = attribution_page(&world.reports(), &by_ad).await.unwrap().rows;
    assert_eq!(rows.iter().map(told).collect::<Vec<_>>(), [expected[1].replace("None", r#"Some("spring")"#)]);
    let paths = common_paths(&world.reports(), ACME, question.days, "", 1).await.unwrap();
    assert_eq!((paths.len(), paths[0].campaigns.join(" "), paths[0].conversions), (1, "spring 2".to_owned(), 2));
    assert_eq!(paths[0].campaign_names, [Some("Spring".to_owned()), None]);

    let acme = new_login(&world, "marketing", "").await;
    grant_reports(&world.database, "marketing", ACME).await.unwrap();
    let columns = "day, campaign_id, campaign_name, ad_id, currency, conversions, value, cost, return_on_spend";
    let expected = [
        "2026-01-01 spring Spring spring EUR 2.000000 20.000000 4.000000 5.000000",
        "2026-01-01 spring Spring spring USD 0.000000 5.000000 0.000000",
        "2026-01-02 2 5 1.000000 0.000000 0.000000",
        "2026-01-02 spring Spring spring EUR 0.000000 0.000000 7.200000 0.000000",
    ];
    assert_eq!(lines(&acme, columns, "bi_attribution WHERE model = 'last'").await, expected);
    let totals = lines(&acme, "advertiser_id, currency, conversions, unattributed_value", "bi_conversion_days").await;
    assert_eq!(totals, ["acme 1 0.000000", "acme 3 0.000000", "acme EUR 0 10.000000", "acme USD 0 0.000000"]);
    assert_denied(&acme, "TABLE billing.attribution_credit").await;

    let cool = "DELETE FROM reports.ad_day WHERE begins = '2026-01-01Z'; INSERT INTO reports.copied_day VALUES ('2026-01-01', true, true)";
    run(&world.pool, cool).await.unwrap();
    let of_day = "bi_attribution WHERE model = 'last' AND day = '2026-01-01' AND currency = 'EUR'";
    let cost = async || lines(&acme, "coalesce(ad_id, 'no ad'), coalesce(cost::text, 'null')", of_day).await;
    assert_eq!(cost().await, ["no ad 4.000000", "spring null"]);
}
