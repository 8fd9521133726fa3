//! Finds the clicks that verdicts are about among the records of one shard. Pure.
//!
//! A verdict with a note of its charge needs no record. That is the usual case, because a scorer writes such notes.
//!
//! A verdict without a note that names the position of its click needs only that record. The position is checked, not
//! trusted: if the record does not match, the click is searched for.
//!
//! A click's record arrived when its id was minted, or soon after the click if its producer chose the id. So a search
//! begins there, and reads until the click's window is final. A late click may arrive at any later time, so the search
//! then reads on for at most [`LATE_BYTES_MAX`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use clicktally_proto::charge::Charge;
use clicktally_proto::click::borrowed::BorrowedClick;
use clicktally_proto::click::record_texts::{ClickTexts, LazyTexts};
use clicktally_proto::click::view::ClickView;
use clicktally_proto::click_log::LogRecord;
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::event_time::{EventTimeRules, Minute, UnixMillis, WINDOW_MS};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::{CampaignId, ClickId, SNOWFLAKE_EPOCH_MS};
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use clicktally_proto::judged_clicks::JudgedCell;
use clicktally_proto::signed_price::SignedPrice;
use clicktally_proto::verdict::Verdict;
use clicktally_state::id_texts::IdTexts;

/// Tolerated lead of producers' clocks over Kafka's. A click from a clock that is further ahead is not found, and its
/// budget is not credited before the bill.
const CLOCK_AHEAD_MS_MAX: u64 = 2_000;
/// The most that one search reads for clicks that can only be late. A verdict may match no click, and a search to the
/// end of the log would then delay all other verdicts. A click beyond this limit waits for the run of its day.
pub const LATE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The key of a searched click. It includes the minute, because a copy with another time may be counted in another
/// minute.
type Wanted = (ClickId, Minute);

/// A click that the stream charges.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundClick {
    pub campaign_id: CampaignId,
    pub offset: u64,
    pub cell: JudgedCell,
}

#[derive(Debug)]
pub struct ClickSearch {
    shard: ShardId,
    partitioner: Partitioner,
    rules: EventTimeRules,
    /// The group's string ids when the search began.
    texts: Arc<IdTexts>,
    /// Clicks that are still to be found, and the earliest time at which each may have arrived.
    wanted: BTreeMap<Wanted, UnixMillis>,
    /// The entries of `wanted`, ordered by earliest arrival.
    due: BTreeSet<(UnixMillis, Wanted)>,
    /// The offsets that verdicts give for their clicks.
    positions: BTreeSet<(u64, Wanted)>,
    /// The campaign of the first copy of each wanted click. The stream has dropped the later copies.
    campaigns: BTreeMap<ClickId, CampaignId>,
    found: BTreeMap<Wanted, FoundClick>,
    /// Ingest time of the last record that the search has read.
    reached_ms: UnixMillis,
    /// How much of [`LATE_BYTES_MAX`] is left. `None` if the group does not charge late clicks.
    late_bytes: Option<usize>,
    views: Vec<ClickView>,
}

fn wanted_by(verdict: &Verdict) -> Wanted {
    (ClickId(verdict.click_id), Minute::of(verdict.event_time_ms))
}

fn minted_ms(click: ClickId) -> UnixMillis {
    SNOWFLAKE_EPOCH_MS.saturating_add(click.minted_millis())
}

/// Whether the record may be a copy of a click of another campaign. A foreign id is hashed with its campaign, so only a
/// minted id that arrives late can be.
fn may_be_copy(click: ClickId, arrival_ms: UnixMillis) -> bool {
    !click.is_foreign() && arrival_ms > minted_ms(click).saturating_add(CLOCK_AHEAD_MS_MAX)
}

/// The charge of a click that is in its own shard and that capture has not marked. `None` if the stream may not count
/// the click, or only a search can tell. `ids` holds the resolved ad and campaign.
pub fn charge_of(
    click: &BorrowedClick<'_>,
    ids: [(u64, &str); 2],
    arrival_ms: UnixMillis,
    rules: &EventTimeRules,
) -> Option<Charge> {
    let [(ad_id, ad_text), (_, campaign_text)] = ids;
    let is_certain =
        rules.is_counted(click.event_time_ms, arrival_ms) && !may_be_copy(ClickId(click.click_id), arrival_ms);
    let labels = [click.device_type, click.country, click.region, click.ad_format].map(str::as_bytes);
    let signed_price = || SignedPrice::of_token(click.impression_token);
    is_certain.then(|| Charge::new(ad_id, Dimensions::of(labels), signed_price(), [ad_text, campaign_text]))
}

impl ClickSearch {
    pub fn new(shard: ShardId, partitioner: Partitioner, rules: EventTimeRules, texts: Arc<IdTexts>) -> ClickSearch {
        ClickSearch {
            shard,
            partitioner,
            rules,
            texts,
            wanted: BTreeMap::new(),
            due: BTreeSet::new(),
            positions: BTreeSet::new(),
            campaigns: BTreeMap::new(),
            found: BTreeMap::new(),
            reached_ms: 0,
            late_bytes: None,
            views: Vec::new(),
        }
    }

    /// Lets the search find late clicks, if the group charges them.
    #[must_use]
    pub(super) fn with_late_clicks(self, are_charged: bool) -> ClickSearch {
        ClickSearch { late_bytes: are_charged.then_some(LATE_BYTES_MAX), ..self }
    }

    pub fn shard(&self) -> ShardId {
        self.shard
    }

    fn earliest_arrival_ms(&self, verdict: &Verdict) -> UnixMillis {
        let (click, event_time_ms) = (ClickId(verdict.click_id), verdict.event_time_ms);
        if click.is_foreign() {
            return event_time_ms.saturating_sub(CLOCK_AHEAD_MS_MAX);
        }
        // Whatever the id says, a click that arrived earlier was dated too far ahead, or is a copy of a final window.
        let before_ms = self.rules.max_ahead_ms + self.rules.allowed_lateness_ms + WINDOW_MS;
        minted_ms(click).saturating_sub(CLOCK_AHEAD_MS_MAX).max(event_time_ms.saturating_sub(before_ms))
    }

    /// Looks for the click of this verdict as well. Call it before the first record.
    pub fn want(&mut self, verdict: &Verdict) {
        self.want_from(verdict, 0);
    }

    /// As [`ClickSearch::want`], for a click that an earlier search did not find among the records that arrived before
    /// `from_ms`.
    pub fn want_from(&mut self, verdict: &Verdict, from_ms: UnixMillis) {
        let (wanted, arrival_ms) = (wanted_by(verdict), self.earliest_arrival_ms(verdict).max(from_ms));
        if self.found.contains_key(&wanted) {
            return;
        }
        if let Some((_, offset)) = verdict.position().filter(|(shard, _)| *shard == u32::from(self.shard.0)) {
            self.positions.insert((offset, wanted));
        }
        match self.wanted.get(&wanted) {
            Some(known_ms) if *known_ms <= arrival_ms => return,
            Some(known_ms) => drop(self.due.remove(&(*known_ms, wanted))),
            None => {}
        }
        self.wanted.insert(wanted, arrival_ms);
        self.due.insert((arrival_ms, wanted));
    }

    /// Accepts a click from the verdict's note of its charge, so that its record need not be read. Call it before the
    /// first record.
    pub(super) fn take_noted(&mut self, verdict: &Verdict, click: FoundClick) {
        let wanted = wanted_by(verdict);
        if *self.campaigns.entry(wanted.0).or_insert(click.campaign_id) != click.campaign_id {
            return;
        }
        if let Some(arrival_ms) = self.wanted.remove(&wanted) {
            self.due.remove(&(arrival_ms, wanted));
        }
        self.found.entry(wanted).or_insert(click);
    }

    /// The lowest offset from `from` on that a verdict names. Read these records before [`ClickSearch::next_ms`].
    pub fn next_position(&self, from: u64) -> Option<u64> {
        self.positions.range((from, (ClickId(0), Minute(0)))..).next().map(|(offset, _)| *offset)
    }

    /// Takes a record that a verdict may name, in the order of the log. Other records are not decoded.
    pub fn take_named(&mut self, record: LogRecord<'_>) {
        if self.next_position(record.offset) != Some(record.offset) {
            return;
        }
        self.look_through(&record, |search, click| {
            let id = click.click_id;
            let wanted = (id, Minute::of(click.event_time_ms));
            !may_be_copy(id, record.arrival_ms) && search.positions.contains(&(record.offset, wanted))
        });
    }

    /// The earliest ingest time at which a click that is still wanted may have arrived. `None` if the search is over.
    pub fn next_ms(&self) -> Option<UnixMillis> {
        self.due.first().map(|(arrival_ms, _)| *arrival_ms)
    }

    /// Ingest time of the last record that the search has read.
    pub fn reached_ms(&self) -> UnixMillis {
        self.reached_ms
    }

    /// Takes the next record. Records come in the order of the log, and some may be left out before
    /// [`ClickSearch::next_ms`].
    pub fn take(&mut self, record: LogRecord<'_>) {
        self.reached_ms = record.arrival_ms;
        self.give_up_late(record.value.len());
        self.look_through(&record, |search, click| {
            let id = click.click_id;
            search.wanted.range((id, Minute(0))..).next().is_some_and(|((next, _), _)| *next == id)
        });
    }

    fn look_through(&mut self, record: &LogRecord<'_>, is_candidate: impl Fn(&ClickSearch, &ClickView) -> bool) {
        let mut views = std::mem::take(&mut self.views);
        views.clear();
        // A record that cannot be read was quarantined, and charged to no budget.
        let mut texts = LazyTexts::of_record(record.value);
        if texts.decode(&mut views).is_ok() {
            for (index, click) in views.iter().enumerate() {
                if is_candidate(self, click) {
                    self.look_at(index, click, record, &mut texts);
                }
            }
        }
        self.views = views;
    }

    /// Stops searching for overdue clicks, once the search has read its limit for late clicks. An id that was minted
    /// late tells when its click arrived, so that click is overdue only after the allowed lateness from then.
    fn give_up_late(&mut self, record_bytes: usize) {
        while let Some(&(arrival_ms, wanted)) = self.due.first() {
            let expected = if self.late_bytes.is_some() { wanted.1.max(Minute::of(arrival_ms)) } else { wanted.1 };
            if !self.rules.is_final(expected, self.reached_ms) {
                return;
            }
            if let Some(left @ 1..) = self.late_bytes {
                self.late_bytes = Some(left.saturating_sub(record_bytes));
                return;
            }
            self.due.remove(&(arrival_ms, wanted));
            self.wanted.remove(&wanted);
        }
    }

    fn look_at(&mut self, index: usize, click: &ClickView, record: &LogRecord<'_>, texts: &mut LazyTexts<'_>) {
        let wanted = (click.click_id, Minute::of(click.event_time_ms));
        let campaign_id = texts.campaign_id(index, click);
        let is_own = self.partitioner.shard(campaign_id, click.click_id) == self.shard;
        // A shard's watermark trails the ingest time, so it may still have counted such a click in its window. That click
        // is charged too, but gets no mark.
        let is_late = self.rules.is_final(wanted.1, record.arrival_ms);
        let is_ahead = click.event_time_ms > self.rules.newest_ms(record.arrival_ms);
        // Skip copies that the stream does not charge.
        if !is_own || is_ahead || is_late && self.late_bytes.is_none() {
            return;
        }
        let first_campaign = *self.campaigns.entry(click.click_id).or_insert(campaign_id);
        let Some(arrival_ms) = self.wanted.remove(&wanted) else { return };
        self.due.remove(&(arrival_ms, wanted));
        if campaign_id != first_campaign {
            return;
        }
        if texts.of(index).is_some_and(|named| self.has_taken_id(click, named)) && !is_broken("collision-credited") {
            return;
        }
        if !click.is_invalid || is_broken("uncharged-credited") {
            let signed_price = texts.of(index).and_then(|named| SignedPrice::of_token(named.token));
            let ad_id = click.ad.id_of(texts.of(index).unwrap_or_default().ad);
            let cell = JudgedCell { ad_id, dimensions: click.dimensions, signed_price, is_late };
            self.found.insert(wanted, FoundClick { campaign_id, offset: record.offset, cell });
        }
    }

    /// Whether the id of its ad or campaign belongs to another text, so that the stream has quarantined the click.
    fn has_taken_id(&self, click: &ClickView, named: ClickTexts<'_>) -> bool {
        let mut ids = [(click.ad, named.ad), (click.campaign, named.campaign)].into_iter();
        ids.any(|(key, text)| self.texts.get(key.id_of(text)).is_some_and(|holder| holder.as_bytes() != text))
    }

    /// Whether the click of a verdict was neither seen nor given up.
    pub fn is_wanted(&self, verdict: &Verdict) -> bool {
        self.wanted.contains_key(&wanted_by(verdict))
    }

    /// The click of a verdict. `None`: it was not found, no budget is charged for it, or the verdict names another
    /// campaign.
    pub fn found(&self, verdict: &Verdict) -> Option<FoundClick> {
        let found = self.found.get(&wanted_by(verdict)).copied()?;
        if verdict.campaign_id != 0 && is_broken("named-campaign-trusted") {
            return Some(FoundClick { campaign_id: verdict.campaign_id, ..found });
        }
        [0, found.campaign_id].contains(&verdict.campaign_id).then_some(found)
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::click::encode::encode_record;
    use clicktally_proto::click::record::Click;
    use clicktally_proto::identity::shard_key::salt;

    use super::*;

    const NOW_MS: UnixMillis = SNOWFLAKE_EPOCH_MS + 60_000_000;

    fn click(sequence: u16, event_time_ms: UnixMillis) -> Click {
        let click_id = ClickId::minted(NOW_MS, 1, sequence).0;
        Click { click_id, campaign_id: 7, ad_id: 9, event_time_ms, ..Click::default() }
    }

    fn verdict(click: &Click) -> Verdict {
        Verdict { click_id: click.click_id, event_time_ms: click.event_time_ms, ..Verdict::default() }
    }

    fn search(clicks: &[&Click]) -> ClickSearch {
        let shard = ShardId(salt(clicks[0].id()));
        let mut search = ClickSearch::new(shard, Partitioner::new(1), EventTimeRules::default(), Arc::default());
        clicks.iter().for_each(|click| search.want(&verdict(click)));
        search
    }

    fn take(search: &mut ClickSearch, offset: u64, arrival_ms: UnixMillis, click: &Click) {
        search.take(LogRecord { offset, arrival_ms, value: &encode_record(std::slice::from_ref(click)) });
    }

    #[test]
    fn the_first_copy_that_is_charged_is_found_and_ends_the_search() {
        let wanted = Click { country: "US".to_owned(), ..click(0, NOW_MS) };
        let mut search = search(&[&wanted]);
        assert_eq!(search.next_ms(), Some(NOW_MS - CLOCK_AHEAD_MS_MAX));
        take(&mut search, 5, NOW_MS, &click(16, NOW_MS));
        assert_eq!(search.found(&verdict(&wanted)), None);
        take(&mut search, 6, NOW_MS + 10, &wanted);
        take(&mut search, 7, NOW_MS + 20, &wanted);
        let dimensions = Dimensions::of([b"", b"US", b"", b""]);
        let cell = JudgedCell { ad_id: 9, dimensions, signed_price: None, is_late: false };
        assert_eq!(search.found(&verdict(&wanted)), Some(FoundClick { campaign_id: 7, offset: 6, cell }));
        assert_eq!(search.next_ms(), None);
    }

    #[test]
    fn a_late_click_is_found_by_its_minted_id_or_within_the_limit_of_the_search() {
        let minted = click(0, NOW_MS - 120 * WINDOW_MS);
        let foreign = Click { click_id: ClickId::foreign("shop", 7, "e").0, ..minted.clone() };
        let is_late = |late: &Click, late_bytes| {
            let mut search = ClickSearch { late_bytes: Some(late_bytes), ..search(&[late]) };
            take(&mut search, 1, NOW_MS, &click(16, NOW_MS));
            take(&mut search, 2, NOW_MS, late);
            assert_eq!(search.next_ms(), None);
            search.found(&verdict(late)).map(|found| found.cell.is_late)
        };
        assert_eq!([is_late(&foreign, LATE_BYTES_MAX), is_late(&foreign, 1)], [Some(true), None]);
        assert_eq!(is_late(&minted, 0), Some(true));
    }

    #[test]
    fn clicks_that_no_budget_has_paid_for_are_not_found() {
        let rules = EventTimeRules::default();
        let robot = Click { user_agent: "Googlebot/2.1".to_owned(), ..click(0, NOW_MS) };
        let ahead = click(0, NOW_MS + rules.max_ahead_ms + 10);
        let late = click(0, NOW_MS - rules.allowed_lateness_ms - 120_000);
        for unpaid in [robot, ahead, late] {
            let mut search = search(&[&unpaid]);
            take(&mut search, 1, NOW_MS, &unpaid);
            assert_eq!(search.found(&verdict(&unpaid)), None);
        }
        let mut elsewhere = search(&[&click(0, NOW_MS)]);
        elsewhere.shard = ShardId((elsewhere.shard.0 + 1) % 16);
        take(&mut elsewhere, 1, NOW_MS, &click(0, NOW_MS));
        assert_eq!(elsewhere.found(&verdict(&click(0, NOW_MS))), None);
    }

    /// The verdict names campaign 7 and this offset. The record at offset 6 has the click.
    fn named(click: &Click, offset: u64, arrival_ms: UnixMillis) -> (ClickSearch, Verdict) {
        let shard = Some(u32::from(salt(click.id())));
        let verdict = Verdict { campaign_id: 7, shard, offset: Some(offset), ..verdict(click) };
        let mut search = search(&[click]);
        search.want(&verdict);
        assert_eq!(search.next_position(0), Some(offset));
        search.take_named(LogRecord { offset: 6, arrival_ms, value: &encode_record(std::slice::from_ref(click)) });
        (search, verdict)
    }

    #[test]
    fn a_named_record_spares_the_search_and_a_wrong_position_does_not() {
        let wanted = click(0, NOW_MS);
        let (search, verdict) = named(&wanted, 6, NOW_MS);
        assert_eq!((search.next_ms(), search.found(&verdict).map(|found| found.offset)), (None, Some(6)));
        let (mut search, verdict) = named(&wanted, 5, NOW_MS);
        assert!(search.next_ms().is_some() && search.found(&verdict).is_none());
        take(&mut search, 6, NOW_MS, &wanted);
        assert!(search.found(&verdict).is_some());
    }

    #[test]
    fn a_named_click_of_another_campaign_or_that_was_not_charged_is_not_found() {
        let robot = Click { user_agent: "Googlebot/2.1".to_owned(), ..click(0, NOW_MS) };
        for other in [robot, Click { campaign_id: 8, ..click(0, NOW_MS) }] {
            let (search, verdict) = named(&other, 6, NOW_MS);
            assert_eq!((search.next_ms(), search.found(&verdict)), (None, None));
        }
    }

    #[test]
    fn a_dropped_copy_with_another_minute_and_campaign_is_not_found() {
        let later_ms = NOW_MS + 10 * WINDOW_MS;
        let copy = click(0, later_ms);
        let (mut search, verdict) = named(&copy, 6, later_ms);
        assert_eq!(search.next_ms(), Some(NOW_MS - CLOCK_AHEAD_MS_MAX));
        take(&mut search, 1, NOW_MS, &Click { campaign_id: 8, ..click(0, NOW_MS) });
        take(&mut search, 6, later_ms, &copy);
        assert_eq!((search.next_ms(), search.found(&verdict)), (None, None));
    }

    #[test]
    fn a_click_that_never_came_is_given_up_once_it_would_be_late() {
        let mut search = search(&[&click(0, NOW_MS)]);
        let rules = EventTimeRules::default();
        let final_ms = Minute::of(NOW_MS).end_ms() + rules.allowed_lateness_ms;
        take(&mut search, 1, final_ms - 1, &click(16, NOW_MS));
        assert!(search.next_ms().is_some());
        take(&mut search, 2, final_ms, &click(32, NOW_MS));
        assert_eq!((search.next_ms(), search.reached_ms()), (None, final_ms));
    }
}
