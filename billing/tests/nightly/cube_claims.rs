//! Reports over all campaigns read the cube, and find there what the minutes say.

use clicktally_database::reports::{Breakdown, ReportPage, ReportQuestion, ReportSubject, report_page};
use clicktally_proto::event_time::Minute;

use crate::billing_claims::{count, set_terms};
use crate::environment::{Environment, World};
use crate::report_claims::{All, DAY, END, FIRST, clicks, fill, roll_up_all, take_all_clicks};

const BY_DEVICE: Breakdown = Breakdown { by_campaign: false, by_ad: false, by_dimension: [true, false, false, false] };

/// The month by day and device.
async fn ask(world: &World, rows_max: usize) -> ReportPage {
    let question = ReportQuestion {
        subject: ReportSubject::AllCampaigns,
        filter: Default::default(),
        breakdown: BY_DEVICE,
        bounds: (FIRST..=END).step_by(DAY as usize).map(Minute).collect(),
        after: None,
        rows_max,
    };
    report_page(&world.reports(), &question, &All).await.unwrap()
}

pub(crate) async fn the_cube_has_one_row_for_all_campaigns_and_is_never_out_of_date(environment: &Environment) {
    let world = environment.world().await;
    fill(&world).await;
    for campaign_id in [1, 2] {
        set_terms(&world, campaign_id, 1, 5, 1_000_000, 0).await;
    }
    let shown = |page: &ReportPage| -> Vec<_> {
        page.rows.iter().map(|(key, counts)| (key.clone(), counts.clicks, counts.spend_micros)).collect()
    };
    let by_minute = ask(&world, 1_000).await;
    roll_up_all(&world.reports()).await;
    let by_cube = ask(&world, 1_000).await;
    assert_eq!((shown(&by_cube), by_cube.rows_read), (shown(&by_minute), 60));
    assert!(by_cube.rows.iter().all(|(_, counts)| counts.paying.len() == 1), "a campaign tells the currency");
    // A page may end with the periods of a query, or within them.
    for rows_max in [7, 8, 9, 59, 60] {
        let page = ask(&world, rows_max).await;
        assert_eq!((&page.rows[..], page.has_more), (&by_cube.rows[..rows_max], rows_max < 60));
    }

    take_all_clicks(&world, FIRST).await;
    let without_a_day = clicks(&by_minute) - u64::from(4 * DAY);
    assert_eq!(clicks(&ask(&world, 1_000).await), without_a_day);

    // A former build makes the sums of the last day again, and knows no cube.
    let last = format!("begins = to_timestamp({})", u64::from(END - DAY) * 60);
    let renew = format!(
        "DELETE FROM reports.campaign_day WHERE {last}; UPDATE reports.ad_day SET clicks = clicks + 1 WHERE {last}"
    );
    sqlx::raw_sql(sqlx::AssertSqlSafe(renew)).execute(&world.pool).await.unwrap();
    assert_eq!(count(&world, "SELECT count(DISTINCT begins) FROM reports.cube_day").await, 29);
    assert_eq!(clicks(&ask(&world, 1_000).await), without_a_day + 4);
}
