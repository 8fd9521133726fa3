//! What the batch bills for all clicks so far, day after day.

use std::collections::BTreeMap;

use clicktally_billing::Day;
use clicktally_billing::bill::{BilledByCampaign, Terms, TermsTimeline, UnbilledCause, Usage, bill};
use clicktally_proto::delivery::LocalDay;
use clicktally_proto::event_time::{DAY_MS, Minute, UnixMillis};
use clicktally_proto::money::{Currency, Micros};
use clicktally_proto::signed_price::SignedPrice;

#[derive(Debug, Clone, Copy)]
pub(super) struct Click {
    pub(super) at_ms: UnixMillis,
    /// Its shard's salt and its offset. `None`: it is imported.
    pub(super) place: Option<(u16, u64)>,
    pub(super) signed_price: Option<SignedPrice>,
    pub(super) is_valid: bool,
    /// By the story's own record of stops, it came after the delay.
    pub(super) is_after_stop: bool,
}

#[derive(Debug, Default)]
pub(super) struct Billed {
    /// By UTC day.
    pub(super) days: BTreeMap<u64, Micros>,
    pub(super) local_days: BTreeMap<LocalDay, Micros>,
    pub(super) stopped_clicks: u64,
}

impl Billed {
    pub(super) fn of(terms: &[Terms], clicks: &[Click]) -> Billed {
        let (campaign_id, timeline) = (terms[0].campaign_id, TermsTimeline::new(terms.to_vec()));
        let intervals = timeline.intervals();
        let mut by_day: BTreeMap<u64, Vec<&Click>> = BTreeMap::new();
        clicks
            .iter()
            .filter(|click| click.is_valid)
            .for_each(|click| by_day.entry(click.at_ms / DAY_MS).or_default().push(click));
        let (mut billed, mut elsewhere) = (Billed::default(), BilledByCampaign::new());
        for (day, clicks) in by_day {
            let spans = timeline.local_days(Day::of(day * DAY_MS).expect("a day of this century"));
            let mut usages = BTreeMap::new();
            for &Click { at_ms, signed_price, .. } in clicks {
                let terms_revision =
                    intervals.iter().find(|terms| terms.holds(at_ms, at_ms)).map_or(0, |terms| terms.revision);
                let span = spans
                    .iter()
                    .find(|span| span.terms_revision == terms_revision && span.minutes.contains(&Minute::of(at_ms)));
                let local_day = span.map(|span| span.local_day);
                let usage =
                    Usage { campaign_id, terms_revision, signed_price, local_day, clicks: 0, invalid_clicks: 0 };
                usages.entry((usage.line(), local_day)).or_insert(usage).clicks += 1;
            }
            let of_day = bill(&Vec::from_iter(usages.into_values()), &timeline, &elsewhere).expect("small amounts");
            let stopped = of_day.billed.iter().filter(|line| line.unbilled_cause == Some(UnbilledCause::Stopped));
            billed.stopped_clicks += stopped.map(|line| line.usage.clicks).sum::<u64>();
            billed.days.insert(day, of_day.billed.iter().map(|line| line.amount_micros).sum());
            for part in of_day.local_days {
                *billed.local_days.entry(part.local_day).or_default() += part.amount_micros;
            }
            let earlier = elsewhere.entry((campaign_id, Currency::USD)).or_default();
            (earlier.earlier_micros, earlier.local_days) = (billed.before(u64::MAX), billed.local_days.clone());
        }
        billed
    }

    pub(super) fn before(&self, day: u64) -> Micros {
        self.days.range(..day).map(|(_, micros)| micros).sum()
    }
}
