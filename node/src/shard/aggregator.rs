//! Stage one: partial counts since the last checkpoint.
//!
//! There is one [`Aggregator`] per cell of the shard: (minute, campaign, ad, dimensions). It is an actor in the sense
//! of the design: it owns its state, and an address identifies it. Its first message activates it, and the checkpoint
//! that takes its counts passivates it. The shard actor hosts it and is its mailbox, so a click costs a table lookup
//! instead of a message.
//!
//! Each minute has a table of its own. Clicks arrive nearly in order of time, so the tables in use are those of one or
//! two minutes, and they fit a core's cache. One table for all ads that a shard has ever seen does not fit
//! (`docs/decisions/011-cpu-of-the-stream-path.md`).

use std::hash::BuildHasher;
use std::sync::Arc;

use clicktally_proto::click::record_texts::ClickTexts;
use clicktally_proto::click::view::ClickView;
use clicktally_proto::counts::cell_counts::{CellId, CostSum};
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::user_sketch::UserSketch;
use clicktally_proto::counts::window_cells::{Sparse, WindowCells};
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::id_key::{IdKey, TextBook};
use clicktally_proto::identity::id_text::{MarkedId, TextSpan};
use clicktally_proto::identity::ids::{AdId, CampaignId};
use foldhash::fast::RandomState;
use hashbrown::HashTable;

use super::cell_order::sorted_numbers;
use super::group_texts::{Acquaintance, GroupTexts};
use super::shard_state::PENDING_CLICKS_MAX;

/// An emptied table is kept until the next checkpoint if it was in good use, or has no more room than this. So a shard
/// holds little more than its last checkpoint needed.
const SPARE_TABLE_CELLS_MAX: usize = 1_024;

/// One salt's share of one cell: the valid clicks since the last checkpoint.
#[derive(Debug, Clone, Copy)]
struct Aggregator {
    campaign: IdKey,
    ad: IdKey,
    dimensions: Dimensions,
    clicks: u32,
}

type Address = (IdKey, IdKey, Dimensions);
type AdIds = (CampaignId, AdId);

impl Aggregator {
    #[inline]
    fn address(&self) -> Address {
        (self.campaign, self.ad, self.dimensions)
    }
}

/// What became of a click.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub enum Counting {
    Counted,
    /// Not counted: its texts must be named.
    Unknown,
    /// Not counted: one of its ids belongs to another text.
    Clash,
}

/// The counts of one aggregator between two checkpoints fit 32 bits, and so do the numbers of aggregators. A shard
/// stops reading long before that limit.
const _: () = assert!(PENDING_CLICKS_MAX < u32::MAX as u64 / 2);
const _: () = assert!(size_of::<Aggregator>() == 24);

/// A measure that only some clicks have, indexed by aggregator number. If no click has it, it costs neither memory nor
/// time.
#[derive(Debug)]
struct Column<T>(Vec<T>);

impl<T> Default for Column<T> {
    fn default() -> Column<T> {
        Column(Vec::new())
    }
}

impl<T: Clone + Default + PartialEq> Column<T> {
    #[inline]
    fn of(&mut self, number: u32) -> &mut T {
        let at = number as usize;
        if at >= self.0.len() {
            self.0.resize(at + 1, T::default());
        }
        &mut self.0[at]
    }

    /// Empties the column, in the order of `numbers`.
    fn take(&mut self, numbers: &[u32]) -> Sparse<T> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let mut taken = Vec::with_capacity(self.0.len());
        for (place, number) in (0_u32..).zip(numbers) {
            let value = self.0.get_mut(*number as usize).map(std::mem::take).unwrap_or_default();
            if value != T::default() {
                taken.push((place, value));
            }
        }
        self.0.clear();
        taken
    }
}

/// The aggregators of one minute, numbered in the order of their activation.
#[derive(Debug, Default)]
struct OpenMinute {
    minute: Minute,
    /// By this, threads remember which texts the group has or will get.
    book: TextBook,
    hosted: Vec<Aggregator>,
    /// The ids of aggregators that are named by text.
    text_ids: Column<AdIds>,
    /// The aggregators' numbers, by address.
    by_address: HashTable<u32>,
    invalid_clicks: Column<u64>,
    costs: Column<CostSum>,
    users: Column<UserSketch>,
}

impl OpenMinute {
    #[inline(always)]
    fn count(
        &mut self,
        click: &ClickView,
        named: Option<&ClickTexts<'_>>,
        hasher: &RandomState,
        texts: &GroupTexts,
    ) -> Counting {
        let address = (click.campaign, click.ad, click.dimensions);
        let is_it = |number: &u32| self.hosted[*number as usize].address() == address;
        let hash = hasher.hash_one(address);
        let number = match self.by_address.find(hash, is_it) {
            Some(number) => *number,
            None => {
                let number = self.hosted.len() as u32;
                if click.ad.is_of_text() || click.campaign.is_of_text() {
                    match self.known_ids(click, named, texts) {
                        Ok(ids) => *self.text_ids.of(number) = ids,
                        Err(reason) => return reason,
                    }
                }
                let hosted = &mut self.hosted;
                let ClickView { campaign, ad, dimensions, .. } = *click;
                hosted.push(Aggregator { campaign, ad, dimensions, clicks: 0 });
                let hash_of = |number: &u32| hasher.hash_one(hosted[*number as usize].address());
                self.by_address.insert_unique(hash, number, hash_of);
                number
            }
        };
        if click.is_invalid {
            *self.invalid_clicks.of(number) += 1;
            return Counting::Counted;
        }
        self.hosted[number as usize].clicks += 1;
        if let Some(user) = click.user {
            self.users.of(number).insert(user);
        }
        if click.cost_per_click_micros > 0 {
            self.costs.of(number).add(click.cost_per_click_micros);
        }
        Counting::Counted
    }

    /// The ids of a click, if the group has their texts or will get them.
    fn known_ids(
        &self,
        click: &ClickView,
        named: Option<&ClickTexts<'_>>,
        texts: &GroupTexts,
    ) -> Result<AdIds, Counting> {
        let (campaign_id, ad_id) = match (click.campaign.remembered(self.book), click.ad.remembered(self.book), named) {
            (Some((campaign_id, true)), Some((ad_id, true)), _) => return Ok((campaign_id, ad_id)),
            (_, _, Some(named)) => (click.campaign.id_of(named.campaign), click.ad.id_of(named.ad)),
            (Some((campaign_id, _)), Some((ad_id, _)), None) => (campaign_id, ad_id),
            (_, _, None) => return Err(Counting::Unknown),
        };
        let span = TextSpan::of(self.minute);
        let ad = MarkedId { id: ad_id, mark: click.ad.mark() };
        let campaign = MarkedId { id: campaign_id, mark: click.campaign.mark() };
        match (texts.look(span, [ad, campaign]), named) {
            (Acquaintance::Known, _) => {}
            (Acquaintance::Clash, _) => return Err(Counting::Clash),
            (Acquaintance::Unknown, None) => return Err(Counting::Unknown),
            (Acquaintance::Unknown, Some(named)) => {
                if !texts.learn(span, [(ad, named.ad), (campaign, named.campaign)]) {
                    return Err(Counting::Clash);
                }
            }
        }
        click.ad.note_in(self.book);
        click.campaign.note_in(self.book);
        Ok((campaign_id, ad_id))
    }

    #[inline]
    fn ids_of(&self, number: usize) -> AdIds {
        let Aggregator { campaign, ad, .. } = self.hosted[number];
        match (campaign.number(), ad.number()) {
            (Some(campaign_id), Some(ad_id)) => (campaign_id, ad_id),
            _ => self.text_ids.0[number],
        }
    }

    /// Passivates all aggregators of the minute.
    fn take(&mut self) -> WindowCells {
        let numbers = sorted_numbers(self.hosted.len() as u32, |number| {
            let (campaign_id, ad_id) = self.ids_of(number as usize);
            CellId { campaign_id, ad_id, dimensions: self.hosted[number as usize].dimensions }
        });
        let of = |number: &u32| &self.hosted[*number as usize];
        let has_dimensions = self.hosted.iter().any(|it| it.dimensions != Dimensions::NONE);
        let dimensions = numbers.iter().filter(|_| has_dimensions).map(|number| of(number).dimensions).collect();
        let cells = WindowCells {
            minute: self.minute,
            ids: numbers.iter().map(|number| self.ids_of(*number as usize)).collect(),
            dimensions,
            clicks: numbers.iter().map(|number| of(number).clicks.into()).collect(),
            invalid_clicks: self.invalid_clicks.take(&numbers),
            costs: self.costs.take(&numbers),
            users: self.users.take(&numbers),
        };
        self.hosted.clear();
        self.text_ids.0.clear();
        self.by_address.clear();
        cells
    }
}

/// The aggregators of one shard.
#[derive(Debug, Default)]
pub struct Aggregators {
    open: Vec<OpenMinute>,
    /// The index in `open` of the last click's minute.
    now: usize,
    spare: Vec<OpenMinute>,
    /// The key is random, so that a producer cannot choose ads that collide in one slot.
    hasher: RandomState,
    texts: Arc<GroupTexts>,
}

impl Aggregators {
    #[inline]
    pub fn count(&mut self, minute: Minute, click: &ClickView) -> Counting {
        self.count_with(minute, click, None)
    }

    /// Counts a click that was [`Counting::Unknown`]. `named`: the texts of its ids.
    pub fn count_named(&mut self, minute: Minute, click: &ClickView, named: &ClickTexts<'_>) -> Counting {
        self.count_with(minute, click, Some(named))
    }

    #[inline(always)]
    fn count_with(&mut self, minute: Minute, click: &ClickView, named: Option<&ClickTexts<'_>>) -> Counting {
        if self.open.get(self.now).is_none_or(|open| open.minute != minute) {
            self.change_minute(minute);
        }
        self.open[self.now].count(click, named, &self.hasher, &self.texts)
    }

    pub fn with_texts(texts: Arc<GroupTexts>) -> Aggregators {
        Aggregators { texts, ..Aggregators::default() }
    }

    pub fn texts(&self) -> &Arc<GroupTexts> {
        &self.texts
    }

    #[cold]
    fn change_minute(&mut self, minute: Minute) {
        self.now = self.open.iter().position(|open| open.minute == minute).unwrap_or_else(|| {
            let mut empty = self.spare.pop().unwrap_or_default();
            // The next minute of a replay is about as busy as the one before, and a table that grows is built anew.
            let before = self.open.last().filter(|last| last.minute < minute);
            let cells = before.map_or(0, |before| before.hosted.len());
            if cells > empty.by_address.capacity() {
                empty.by_address = HashTable::with_capacity(cells);
                empty.hosted.reserve(cells.next_power_of_two());
                empty.text_ids.0.reserve(before.map_or(0, |before| before.text_ids.0.len().next_power_of_two()));
            }
            self.open.push(OpenMinute { minute, book: self.texts.book(TextSpan::of(minute)), ..empty });
            self.open.len() - 1
        });
    }

    /// The number of active aggregators: cells opened since the last checkpoint.
    pub fn hosted(&self) -> usize {
        self.open.iter().map(|open| open.hosted.len()).sum()
    }

    /// Takes the counts, in order of time, and passivates all aggregators.
    pub fn take_cells(&mut self) -> Vec<WindowCells> {
        self.open.sort_unstable_by_key(|open| open.minute);
        let mut cells = Vec::with_capacity(self.open.len());
        self.spare.clear();
        for mut open in self.open.drain(..) {
            let is_kept = open.hosted.capacity() <= SPARE_TABLE_CELLS_MAX.max(4 * open.hosted.len());
            // A click that was set aside has opened its minute, and may have been the only one.
            cells.extend(Some(open.take()).filter(|window| !window.is_empty()));
            self.spare.extend(is_kept.then_some(open));
        }
        self.now = 0;
        cells
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::counts::cell_counts::CellDelta;
    use clicktally_proto::counts::user_mark::UserMark;
    use clicktally_proto::identity::id_text::{TEXT_IDS_FROM, TWINS, TextId};
    use clicktally_proto::identity::ids::ClickId;

    use super::*;

    fn click(ad_id: u64, is_invalid: bool) -> ClickView {
        ClickView {
            click_id: ClickId(1),
            campaign: IdKey::of_number(1),
            ad: IdKey::of_number(ad_id),
            event_time_ms: 0,
            is_invalid,
            user: None,
            cost_per_click_micros: 0,
            dimensions: Dimensions::NONE,
            has_token: false,
        }
    }

    /// Returns (minute, clicks, invalid clicks, costs, distinct users) of each cell of ad 7, in order.
    fn taken(aggregators: &mut Aggregators) -> Vec<(u32, u64, u64, CostSum, u64)> {
        let deltas: Vec<CellDelta> = aggregators.take_cells().iter().flat_map(WindowCells::deltas).collect();
        assert!(deltas.iter().all(|delta| delta.key.id == CellId::plain(1, 7)));
        let row = |CellDelta { key, counts }: CellDelta| {
            (key.minute.0, counts.clicks, counts.invalid_clicks, counts.costs, counts.users.estimate())
        };
        deltas.into_iter().map(row).collect()
    }

    #[test]
    fn deltas_are_what_was_counted_since_the_last_ones() {
        let mut aggregators = Aggregators::default();
        let user = |name: &str| UserMark::of(name.as_bytes());
        assert_eq!(aggregators.count(Minute(1), &click(7, false)), Counting::Counted);
        assert_eq!(aggregators.count(Minute(2), &click(7, true)), Counting::Counted);
        assert_eq!(
            aggregators.count(Minute(2), &ClickView { user: user("a"), cost_per_click_micros: 30, ..click(7, false) }),
            Counting::Counted
        );
        assert_eq!(aggregators.count(Minute(1), &ClickView { user: user("a"), ..click(7, false) }), Counting::Counted);
        assert_eq!(
            aggregators.count(Minute(1), &ClickView { user: user("b"), cost_per_click_micros: 5, ..click(7, false) }),
            Counting::Counted
        );
        assert_eq!(
            aggregators.count(Minute(1), &ClickView { user: user("b"), cost_per_click_micros: 6, ..click(7, false) }),
            Counting::Counted
        );
        let costs = |sum_micros, count| CostSum { sum_micros, count };
        assert_eq!(taken(&mut aggregators), [(1, 4, 0, costs(11, 2), 2), (2, 1, 1, costs(30, 1), 1)]);
        assert!(aggregators.take_cells().is_empty());
        assert_eq!(aggregators.count(Minute(1), &click(7, false)), Counting::Counted);
        assert_eq!(taken(&mut aggregators), [(1, 1, 0, costs(0, 0), 0)]);
    }

    #[test]
    fn a_checkpoint_passivates_everybody_and_little_memory_is_kept() {
        let mut aggregators = Aggregators::default();
        let mut cut_after = |ads_by_minute: &[u64]| {
            for (minute, ads) in (0..).zip(ads_by_minute) {
                let is_counted = |ad_id| aggregators.count(Minute(minute), &click(ad_id, false)) == Counting::Counted;
                assert!((1..=*ads).all(is_counted));
            }
            assert_eq!(aggregators.hosted() as u64, ads_by_minute.iter().sum::<u64>());
            let minutes = aggregators.take_cells().into_iter().map(|cells| cells.minute.0);
            assert!(minutes.eq(0..ads_by_minute.len() as u32));
            assert_eq!(aggregators.hosted(), 0);
            aggregators.spare.len()
        };
        let many = 5 * SPARE_TABLE_CELLS_MAX as u64;
        assert_eq!(cut_after(&[many; 20]), 20, "a shard that catches up needs them again");
        assert_eq!(cut_after(&[many, 10]), 1, "a large table that is hardly used");
        assert_eq!(cut_after(&[]), 0);
    }

    #[test]
    fn cells_are_sorted_whatever_size_their_ids_have() {
        for id_max in [9, 1_u64 << 20, 1 << 40, TEXT_IDS_FROM - 50] {
            let mut aggregators = Aggregators::default();
            let mut expected = std::collections::BTreeMap::new();
            for n in 0..3_000_u64 {
                let random = |salt: u64| (n + salt).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(31) % id_max + 1;
                let (campaign_id, ad_id) = (random(0) % 50 * (id_max / 50) + 1, random(7));
                let country: &[u8] = if id_max == 9 { [b"US", b"DE"][n as usize % 2] } else { b"" };
                let dimensions = Dimensions::of([b"", country, b"", b""]);
                let id = CellId { campaign_id, ad_id, dimensions };
                assert_eq!(
                    aggregators.count(
                        Minute(1),
                        &ClickView { campaign: IdKey::of_number(campaign_id), dimensions, ..click(ad_id, n % 5 == 0) }
                    ),
                    Counting::Counted
                );
                let counts: &mut (u64, u64) = expected.entry(id).or_default();
                *if n % 5 == 0 { &mut counts.1 } else { &mut counts.0 } += 1;
            }
            let taken = aggregators.take_cells();
            let row = |delta: CellDelta| (delta.key.id, (delta.counts.clicks, delta.counts.invalid_clicks));
            assert!(taken[0].deltas().map(row).eq(expected), "ids up to {id_max}");
        }
    }

    #[test]
    fn clicks_without_users_and_costs_hold_nothing_for_them() {
        let mut aggregators = Aggregators::default();
        assert_eq!(aggregators.count(Minute(1), &click(7, false)), Counting::Counted);
        assert_eq!(
            aggregators.count(Minute(1), &ClickView { user: UserMark::of(b"robot"), ..click(7, true) }),
            Counting::Counted
        );
        assert!(aggregators.open[0].users.0.is_empty() && aggregators.open[0].costs.0.is_empty());
    }

    #[test]
    fn no_click_is_counted_under_the_id_of_another_text() {
        let mut aggregators = Aggregators::default();
        let [first, second] = TWINS;
        let named = |text: &str| ClickView { ad: IdKey::of(text.as_bytes()).unwrap(), ..click(1, false) };
        let texts = |text: &'static str| ClickTexts { ad: text.as_bytes(), ..ClickTexts::default() };
        assert_eq!(aggregators.count(Minute(1), &named(first)), Counting::Unknown);
        assert_eq!(aggregators.count_named(Minute(1), &named(first), &texts(first)), Counting::Counted);
        assert_eq!(aggregators.count(Minute(1), &named(second)), Counting::Unknown);
        assert_eq!(aggregators.count_named(Minute(1), &named(second), &texts(second)), Counting::Clash);
        assert_eq!(aggregators.count(Minute(1), &named(second)), Counting::Clash, "now that its id is known");
        let cells = aggregators.take_cells();
        assert_eq!(cells[0].ids, [(1, TextId::of(first).unwrap().id)]);
        assert_eq!(aggregators.count(Minute(2), &named(first)), Counting::Counted);
        assert_eq!(aggregators.texts().unsent().1.len(), 1);
        aggregators.take_cells();
        assert_eq!(aggregators.count(Minute(3), &named(second)), Counting::Clash);
        assert!(aggregators.take_cells().is_empty(), "no window without a click");
    }
}
