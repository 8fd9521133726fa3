//! `catalog.attributed_click`: the campaign that a click from quarantine got from its ad.

use std::collections::BTreeMap;

use clicktally_proto::identity::ids::{AdId, ClickId};

use crate::connection::Database;
use crate::error::DatabaseError;

/// Campaigns as their users write them, by the id that a click has without one, and its ad.
pub type Attributions = BTreeMap<(ClickId, AdId), String>;

/// Returns the campaign of each click: the first one that any caller has offered for it. It is durable by then.
///
/// # Errors
/// `Sql`. Repeating is harmless.
#[clicktally_proto::boxed]
pub async fn attribute_clicks(database: &Database, offered: &Attributions) -> Result<Attributions, DatabaseError> {
    let (clicks, ads): (Vec<i64>, Vec<i64>) =
        offered.keys().map(|(click, ad)| (click.0.cast_signed(), ad.cast_signed())).unzip();
    // The update changes nothing. Unlike DO NOTHING, it returns the row, also one that another caller has just added.
    let rows: Vec<(i64, i64, String)> = sqlx::query_as(
        "INSERT INTO catalog.attributed_click AS known SELECT * FROM unnest($1::bigint[], $2::bigint[], $3::text[])
         ON CONFLICT (click_id, ad_id) DO UPDATE SET campaign = known.campaign RETURNING click_id, ad_id, campaign",
    )
    .bind(clicks)
    .bind(ads)
    .bind(offered.values().map(String::as_str).collect::<Vec<_>>())
    .fetch_all(database.pool())
    .await?;
    assert_eq!(rows.len(), offered.len(), "every click gets the offered campaign, or keeps its earlier one");
    Ok(rows
        .into_iter()
        .map(|(click, ad, campaign)| ((ClickId(click.cast_unsigned()), ad.cast_unsigned()), campaign))
        .collect())
}
