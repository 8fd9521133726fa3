//! What the bill and the stream charge for a click that a review has ruled on.

use std::collections::BTreeMap;
use std::ops::Range;

use clicktally_database::billing::{IMPORTS, TermsInterval, TermsTimeline, backdatings, log_gaps};
use clicktally_database::catalog::exports;
use clicktally_database::{Database, DatabaseError};
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::money::Micros;
use clicktally_proto::signed_price::click_price;
use serde::{Deserialize, Serialize};

use crate::ruled::Ruled;

#[derive(Serialize, Deserialize)]
pub(crate) struct Prices {
    /// The intervals of terms, sorted by campaign.
    intervals: Vec<TermsInterval>,
    /// For each campaign whose first terms were backdated, the time at which they were set. The stream had no price for
    /// the campaign before that.
    backdatings: BTreeMap<i64, UnixMillis>,
    /// The generation, the shard and the offsets of each range that the stream has skipped.
    gaps: Vec<(u32, ShardId, Range<u64>)>,
    allowed_lateness_ms: u64,
}

impl Prices {
    pub(crate) async fn load(database: &Database, terms: &TermsTimeline) -> Result<Prices, DatabaseError> {
        let backdatings = backdatings(database).await?;
        let allowed_lateness_ms = exports(database).await?.iter().map(|of| of.allowed_lateness_ms).min().unwrap_or(0);
        let gaps = log_gaps(database).await?.into_iter();
        let gaps = gaps.map(|gap| (gap.log_generation, gap.shard, gap.offset_from..gap.offset_to)).collect();
        Ok(Prices { intervals: terms.intervals(), backdatings, gaps, allowed_lateness_ms })
    }

    /// The terms of the click's campaign at this time. The bill goes by the click's event time.
    pub(crate) fn terms_at(&self, click: &Ruled, time_ms: UnixMillis) -> Option<&TermsInterval> {
        let campaign_id = click.campaign_id.cast_signed();
        let first = self.intervals.partition_point(|interval| interval.campaign_id < campaign_id);
        let mut intervals = self.intervals[first..].iter().take_while(|interval| interval.campaign_id == campaign_id);
        intervals.find(|interval| interval.holds(time_ms, click.arrival_ms))
    }

    /// What the stream charged for the click, at the price in force on its arrival. It is 0 unless the stream certainly
    /// counted the click, although a shard with a lagging watermark may also have counted a late click.
    pub(crate) fn charged_micros(&self, click: &Ruled) -> Micros {
        let Ruled { place, arrival_ms, .. } = *click;
        let is_skipped = self.gaps.iter().any(|(generation, shard, offsets)| {
            (*generation, *shard) == (place.generation, place.partition) && offsets.contains(&place.offset)
        });
        let is_on_time = arrival_ms < Minute::of(click.event_time_ms).end_ms() + self.allowed_lateness_ms;
        let is_priced = self.backdatings.get(&click.campaign_id.cast_signed()).is_none_or(|at_ms| *at_ms <= arrival_ms);
        let is_charged =
            click.is_valid_at_capture && place.generation != IMPORTS && !is_skipped && is_on_time && is_priced;
        let terms = self.terms_at(click, arrival_ms).filter(|_| is_charged);
        terms.map_or(0, |terms| click_price(click.signed_price, terms.price_micros))
    }
}
