//! What a reconciliation gives to budgets, cause by cause.

use crate::environment::Environment;
use crate::reader_claims::run;

/// The stream has counted ten clicks of each campaign, at 100 micros.
const RECONCILED: &str = "
    INSERT INTO billing.reconciled_amount
        SELECT '2024-03-01', id, 'USD', 1000, batch, billed, batch - 1000, 0, 0 FROM (VALUES
            (1, 1250, 1250), (2, 900, 900), (3, 1300, 1100), (4, 1000, 1000), (5, 1200, 1200)) amounts (id, batch, billed);
    INSERT INTO billing.reconciliation
        SELECT '2024-03-01', scope, id, 0, timestamptz '2024-03-01T00:00Z' + hour * interval '1 hour', cause, 10, 0, clicks
        FROM (VALUES
            ('campaign', 1, 0, 'late', 3), ('ad_minute', 1, 6, 'late', 1), ('ad_minute', 1, 18, 'late', 2),
            ('campaign', 2, 0, 'imported', 2), ('campaign', 2, 0, 'invalid', -3),
            ('campaign', 3, 0, 'imported', 3), ('campaign', 3, 0, 'budget_cap', -2),
            ('campaign', 4, 0, 'imported', 1), ('campaign', 4, 0, 'duplicate', -1),
            ('campaign', 5, 0, 'stream_pending', 2)) causes (scope, id, hour, cause, clicks)";

pub(crate) async fn a_budget_gets_only_the_billed_clicks_that_it_has_not_paid_for(environment: &Environment) {
    let world = environment.world().await;
    let amounts = async || -> Vec<(i64, i64)> {
        let query = "SELECT campaign_id, amount_micros FROM billing.billed_late_of('2024-03-01') ORDER BY 1";
        sqlx::query_as(query).fetch_all(&world.pool).await.unwrap()
    };
    run(&world.pool, RECONCILED).await.unwrap();
    assert_eq!(amounts().await, [(1, 250), (2, 200), (3, 100)]);

    // A region is cut off from noon on, so budgets have paid for the late clicks of the evening.
    let cut =
        "INSERT INTO billing.region VALUES ('us', '2024-03-01T12:00Z'); UPDATE billing.region SET complete_to = now()";
    run(&world.pool, cut).await.unwrap();
    assert_eq!(amounts().await, [(1, 1_250 / 13), (2, 200), (3, 100)]);

    // So far the day's rows are as release 0.2.0 left them. Sums by campaign replace its windows, and count once beside
    // them.
    for change in [
        "UPDATE billing.reconciled_amount SET undelayed_late_clicks = (campaign_id = 1)::integer",
        "DELETE FROM billing.reconciliation WHERE scope = 'ad_minute'",
    ] {
        run(&world.pool, change).await.unwrap();
        assert_eq!(amounts().await, [(1, 1_250 / 13), (2, 200), (3, 100)]);
    }

    // A region that is listed after the day is final has not delayed it.
    let listed = "
        INSERT INTO billing.batch_run (day, revision, state, manifest_sha256, files, rows_read, unique_valid_clicks,
            invalid_clicks, duplicates, conflicts, quarantined, misrouted, malformed, computed_at)
        VALUES ('2024-03-01', 1, 'final', '', '{}', 0, 0, 0, 0, 0, 0, 0, 0, now());
        INSERT INTO billing.region VALUES ('ap', 'epoch'); UPDATE billing.region SET complete_to = now()";
    run(&world.pool, listed).await.unwrap();
    assert_eq!(amounts().await, [(1, 1_250 / 13), (2, 200), (3, 100)]);
}
