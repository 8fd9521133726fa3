//! One page of the invalid clicks of a campaign: the ids of its earliest clicks, their copies, and the verdicts. Pure.
//!
//! Memory is bounded by the clicks, whatever the number of verdicts: a page looks at the earliest [`CLICKS_KEPT_MAX`]
//! clicks of its range, and keeps only the verdicts on those. The next page continues after them.

use std::collections::BTreeSet;

use clicktally_archive_file::rows::{ArchivedClick, ArchivedVerdict, ClickIds, Logged};
use clicktally_archive_file::{CopyRole, CopyRules, FirstCopies, RankedVerdict, Verdicts};
use clicktally_fraud::evidence::{InlineMark, of_click};
use clicktally_ports::invalid_clicks::{ListPage, ListPlace, ListQuery, ListedClick, Mark};
use clicktally_proto::click::publisher::publisher_of;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::verdict::{TrafficClass, Verdict};

/// Maximum number of clicks, valid or not, that one page examines.
pub const CLICKS_KEPT_MAX: usize = 100_000;

/// The earliest positions (event time and click id) of the campaign's clicks in the range.
pub struct Candidates {
    query: ListQuery,
    places: BTreeSet<ListPlace>,
    /// The first position that exceeded [`CLICKS_KEPT_MAX`].
    cut: Option<ListPlace>,
}

impl Candidates {
    pub fn new(query: ListQuery) -> Candidates {
        Candidates { query, places: BTreeSet::new(), cut: None }
    }

    pub fn see(&mut self, place: ListPlace) {
        if (self.query.from..self.cut.unwrap_or((self.query.to_ms, 0))).contains(&place) {
            self.places.insert(place);
        }
        if self.places.len() > CLICKS_KEPT_MAX {
            self.cut = self.places.pop_last();
        }
    }

    /// Returns the candidates' click ids and an empty listing. The caller must pass the listing every copy and every
    /// verdict with one of these ids.
    pub fn into_listing(self) -> (ClickIds, Listing) {
        let ids = self.places.iter().map(|(_, click_id)| *click_id).collect();
        let (first_copies, verdicts) = (FirstCopies::default(), Verdicts::default());
        (ids, Listing { candidates: self, first_copies, clicks: Vec::new(), verdicts })
    }
}

/// Takes the copies of the candidates and the verdicts on them, and makes the page.
pub struct Listing {
    candidates: Candidates,
    first_copies: FirstCopies,
    clicks: Vec<CountedClick>,
    /// The verdicts on the candidates, each with its reason.
    verdicts: Verdicts<String>,
}

struct CountedClick {
    place: ListPlace,
    shard: ShardId,
    event_id: String,
    ad_id: String,
    publisher: String,
    country: String,
    at_capture: Option<InlineMark>,
}

impl Listing {
    pub fn see(&mut self, rules: &CopyRules, copy: &Logged<ArchivedClick<'_>>) {
        let click = &copy.value;
        let place = (click.event_time_ms, click.click_id);
        if rules.role(copy, &mut self.first_copies) == CopyRole::First
            && click.campaign_id == self.candidates.query.campaign_id
            && self.candidates.places.contains(&place)
        {
            let at_capture = of_click(click.evidence, click.user_agent, click.attributes);
            self.clicks.push(CountedClick {
                place,
                shard: copy.place.partition,
                event_id: click.event_id.to_owned(),
                ad_id: if click.ad_text.is_empty() { click.ad_id.to_string() } else { click.ad_text.to_owned() },
                publisher: publisher_of(click.attributes).into_owned(),
                country: click.country.to_owned(),
                at_capture,
            });
        }
    }

    pub fn note(&mut self, verdict: ArchivedVerdict<'_>) {
        self.verdicts.note_with(verdict.ranked, verdict.reason.to_owned());
    }

    pub fn page(mut self) -> ListPage {
        self.clicks.sort_by_key(|click| click.place);
        let mut items: Vec<ListedClick> = Vec::new();
        for click in &self.clicks {
            let (Some(mark), (event_time_ms, click_id)) = (self.mark(click), click.place) else { continue };
            // Two clicks with the same id and time share a position, so a page must not end between them.
            let is_new_place = items.last().is_none_or(|last| (last.event_time_ms, last.click_id) != click.place);
            if items.len() >= self.candidates.query.items_max && is_new_place {
                return ListPage { items, next: Some(click.place) };
            }
            items.push(ListedClick {
                click_id,
                event_id: click.event_id.clone(),
                event_time_ms,
                ad_id: click.ad_id.clone(),
                publisher: click.publisher.clone(),
                country: click.country.clone(),
                mark,
            });
        }
        ListPage { items, next: self.candidates.cut }
    }

    /// The mark to show for a click. A mark that takes the click off the bill has priority. An observed mark is shown
    /// unless a higher-ranked verdict says that the click is valid.
    fn mark(&self, click: &CountedClick) -> Option<Mark> {
        let ((_, click_id), campaign_id) = (click.place, self.candidates.query.campaign_id);
        let mark_of = |(verdict, reason): &(RankedVerdict, String)| Mark {
            class: verdict.traffic.enforced(),
            tier: Some(verdict.tier),
            reason: reason.clone(),
            is_enforced: verdict.decides(),
        };
        match (self.verdicts.in_force(click_id, campaign_id, click.shard), click.at_capture) {
            (Some(in_force), _) if in_force.0.traffic != TrafficClass::Valid => Some(mark_of(in_force)),
            (None, Some(InlineMark { reason, is_enforced })) => Some(Mark {
                class: TrafficClass::GeneralInvalid,
                tier: None,
                reason: reason.as_str().to_owned(),
                is_enforced,
            }),
            (valid, _) => {
                let rank = |(verdict, _): &(RankedVerdict, String)| Verdict::rank(verdict.tier, verdict.decided_at_ms);
                let observed = self.verdicts.observed(click_id, campaign_id, click.shard);
                observed.filter(|mark| valid.is_none_or(|valid| rank(valid) < rank(mark))).map(mark_of)
            }
        }
    }
}
