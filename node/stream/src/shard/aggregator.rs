//! Stage one: partial counts since the last checkpoint.
//!
//! An aggregator counts one ad in one shard, so each ad has 16, one for each salt. It is no task and no actix actor, and
//! has no state of its own between checkpoints. The shard's actor appends each click to the [`Mailbox`] of its minute, as
//! one integer that names its ad and its dimensions. A checkpoint sorts those integers, adds up equal ones, and empties
//! the mailboxes (`docs/decisions/085-counting-by-sorting.md`).

use std::sync::Arc;

use clicktally_proto::click::record_texts::ClickTexts;
use clicktally_proto::click::view::ClickView;
use clicktally_proto::counts::cell_block::AdDictionary;
use clicktally_proto::counts::window_cells::WindowCells;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::id_text::TextSpan;
use parking_lot::Mutex;

use super::ad_table::{AdTable, AdTables};
use super::group_texts::{GroupTexts, TextBook};
use super::mailbox::Mailbox;

/// A click that is to be counted.
#[derive(Debug, Clone, Copy)]
pub struct FreshClick {
    /// Index of the click in the batch that is counted together.
    pub index: u32,
    pub minute: Minute,
    pub is_counted: bool,
}

#[derive(Debug)]
struct OpenMinute {
    minute: Minute,
    book: TextBook,
    mailbox: Mailbox,
}

/// The aggregators of one shard.
#[derive(Debug, Default)]
pub struct Aggregators {
    open: Vec<OpenMinute>,
    /// The ad table to which the numbers in the mailboxes refer. `None` while the mailboxes are empty.
    ads: Option<Arc<Mutex<AdTable>>>,
    /// Scratch buffer, kept only to reuse its allocation.
    guesses: Vec<u32>,
    tables: Arc<AdTables>,
    texts: Arc<GroupTexts>,
}

impl Aggregators {
    pub fn sharing(texts: Arc<GroupTexts>, tables: Arc<AdTables>) -> Aggregators {
        Aggregators { tables, texts, ..Aggregators::default() }
    }

    pub fn texts(&self) -> &Arc<GroupTexts> {
        &self.texts
    }

    /// The table that the shard counts by until its next cut.
    pub(super) fn ads(&mut self) -> Arc<Mutex<AdTable>> {
        Arc::clone(self.ads.get_or_insert_with(|| self.tables.of_this_thread()))
    }

    /// Counts each `fresh` click whose ad is already known, and marks it as counted.
    #[inline]
    pub fn count_known(&mut self, clicks: &[ClickView], fresh: &mut [FreshClick]) {
        let mut ads = self.ads.get_or_insert_with(|| self.tables.of_this_thread()).lock();
        // In a loop that does nothing else, the lookups overlap.
        self.guesses.clear();
        self.guesses.extend(fresh.iter().map(|fresh| ads.guess(&clicks[fresh.index as usize])));
        let mut guesses = self.guesses.iter().copied();
        for fresh in fresh.chunk_by_mut(|a, b| a.minute == b.minute) {
            let open = open_minute(&mut self.open, fresh[0].minute, &self.texts);
            let book = ads.open(open.book);
            for (fresh, number) in fresh.iter_mut().zip(&mut guesses) {
                let click = &clicks[fresh.index as usize];
                if ads.is_known(number, click, book) {
                    open.mailbox.post(number, click);
                    fresh.is_counted = true;
                }
            }
        }
    }

    /// Counts a click whose ad may be new. `named` holds its string ids. Returns false, and counts nothing, on a hash
    /// collision with another string id.
    #[must_use]
    pub fn count_named(&mut self, minute: Minute, click: &ClickView, named: &ClickTexts<'_>) -> bool {
        let mut ads = self.ads.get_or_insert_with(|| self.tables.of_this_thread()).lock();
        let open = open_minute(&mut self.open, minute, &self.texts);
        let book = ads.open(open.book);
        let number = ads.enter(click, named, (TextSpan::of(minute), book), &self.texts);
        number.map(|number| open.mailbox.post(number, click)).is_some()
    }

    /// Takes the counts, in order of time, and the dictionary of their ads.
    pub fn take_cells(&mut self) -> (Vec<WindowCells>, AdDictionary) {
        let Some(ads) = self.ads.take() else { return Default::default() };
        let mut ads = ads.lock();
        // Drop empty minutes: a quarantined click may have been the only click of its minute.
        self.open.retain(|open| !open.mailbox.is_empty());
        self.open.sort_unstable_by_key(|open| open.minute);
        let (ads, places) = ads.dictionary(self.open.iter().flat_map(|open| open.mailbox.ads()));
        let mut dictionary = AdDictionary { ads, places: Vec::new() };
        let cells = self.open.drain(..).map(|open| open.mailbox.deliver(open.minute, places, &mut dictionary));
        (cells.collect(), dictionary)
    }
}

/// Clicks arrive nearly in order of time, so the minute is nearly always the last one.
#[inline(always)]
fn open_minute<'a>(open: &'a mut Vec<OpenMinute>, minute: Minute, texts: &GroupTexts) -> &'a mut OpenMinute {
    let at = open.iter().rposition(|open| open.minute == minute).unwrap_or_else(|| {
        // Preallocate like the previous minute: in a replay the next minute is about as busy, and growing a list copies
        // it.
        let before = open.last().filter(|last| last.minute < minute);
        let mailbox = before.map(|before| Mailbox::like(&before.mailbox)).unwrap_or_default();
        open.push(OpenMinute { minute, book: texts.book(TextSpan::of(minute)), mailbox });
        open.len() - 1
    });
    &mut open[at]
}

#[cfg(test)]
mod tests {
    use clicktally_proto::counts::cell_counts::CellDelta;
    use clicktally_proto::counts::cell_counts::{CellId, CostSum};
    use clicktally_proto::counts::dimensions::Dimensions;
    use clicktally_proto::counts::user_mark::UserMark;
    use clicktally_proto::identity::id_key::IdKey;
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

    fn is_known(aggregators: &mut Aggregators, minute: u32, click: &ClickView) -> bool {
        let mut fresh = [FreshClick { index: 0, minute: Minute(minute), is_counted: false }];
        aggregators.count_known(std::slice::from_ref(click), &mut fresh);
        fresh[0].is_counted
    }

    fn count(aggregators: &mut Aggregators, minute: u32, click: &ClickView) {
        assert!(
            is_known(aggregators, minute, click)
                || aggregators.count_named(Minute(minute), click, &ClickTexts::default())
        );
    }

    fn of_text(text: &str) -> (ClickView, ClickTexts<'_>) {
        let click = ClickView { ad: IdKey::of(text.as_bytes()).unwrap(), ..click(1, false) };
        (click, ClickTexts { ad: text.as_bytes(), ..ClickTexts::default() })
    }

    /// Returns (minute, clicks, invalid clicks, costs, distinct users) of each cell of ad 7, in order.
    fn taken(aggregators: &mut Aggregators) -> Vec<(u32, u64, u64, CostSum, u64)> {
        let deltas: Vec<CellDelta> = aggregators.take_cells().0.iter().flat_map(WindowCells::deltas).collect();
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
        let paid =
            |name, cost_per_click_micros| ClickView { user: user(name), cost_per_click_micros, ..click(7, false) };
        count(&mut aggregators, 1, &click(7, false));
        count(&mut aggregators, 2, &ClickView { is_invalid: true, ..paid("robot", 9) });
        count(&mut aggregators, 2, &paid("a", 30));
        for click in [paid("a", 0), paid("b", 5), paid("b", 6)] {
            count(&mut aggregators, 1, &click);
        }
        let costs = |sum_micros, count| CostSum { sum_micros, count };
        assert_eq!(taken(&mut aggregators), [(1, 4, 0, costs(11, 2), 2), (2, 1, 1, costs(30, 1), 1)]);
        assert_eq!(taken(&mut aggregators), []);
        count(&mut aggregators, 1, &click(7, false));
        assert_eq!(taken(&mut aggregators), [(1, 1, 0, costs(0, 0), 0)]);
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
                let click =
                    ClickView { campaign: IdKey::of_number(campaign_id), dimensions, ..click(ad_id, n % 5 == 0) };
                count(&mut aggregators, 1, &click);
                let counts: &mut (u64, u64) = expected.entry(id).or_default();
                *if n % 5 == 0 { &mut counts.1 } else { &mut counts.0 } += 1;
            }
            let (taken, dictionary) = aggregators.take_cells();
            assert_eq!(dictionary, AdDictionary::of(&taken));
            let row = |delta: CellDelta| (delta.key.id, (delta.counts.clicks, delta.counts.invalid_clicks));
            assert!(taken[0].deltas().map(row).eq(expected), "ids up to {id_max}");
        }
    }

    #[test]
    fn no_click_is_counted_under_the_id_of_another_text() {
        let mut aggregators = Aggregators::default();
        let [(first, first_texts), (second, second_texts)] = TWINS.map(of_text);
        assert!(!is_known(&mut aggregators, 1, &first) && aggregators.count_named(Minute(1), &first, &first_texts));
        for minute in [1, 1, 3] {
            assert!(!is_known(&mut aggregators, minute, &second));
            assert!(!aggregators.count_named(Minute(minute), &second, &second_texts));
        }
        let (cells, _) = aggregators.take_cells();
        assert_eq!(cells.len(), 1, "no window without a click");
        assert_eq!((&cells[0].ids[..], cells[0].all_clicks()), (&[(1, TextId::of(TWINS[0]).unwrap().id)][..], 1));
        assert!(is_known(&mut aggregators, 2, &first));
        assert_eq!(aggregators.texts().unsent().1.len(), 1);
    }

    #[test]
    fn a_text_is_looked_up_again_in_each_span_and_after_a_dispute() {
        let mut aggregators = Aggregators::default();
        let (click, texts) = of_text(TWINS[0]);
        let hours = || (0..20).map(|hour| hour * 60);
        for minute in hours() {
            assert!(
                !is_known(&mut aggregators, minute, &click) && aggregators.count_named(Minute(minute), &click, &texts)
            );
            assert!(is_known(&mut aggregators, minute + 59, &click));
        }
        assert_eq!(aggregators.texts().unsent().1.len(), hours().count());
        aggregators.take_cells();
        aggregators.texts().note_holder(&TextId::of(TWINS[1]).unwrap());
        assert!(
            !is_known(&mut aggregators, 19 * 60, &click) && !aggregators.count_named(Minute(19 * 60), &click, &texts)
        );
    }

    #[test]
    fn shards_that_share_a_table_take_only_their_own_clicks() {
        let (texts, tables) = (Arc::<GroupTexts>::default(), Arc::<AdTables>::default());
        let mut shards = [(); 2].map(|()| Aggregators::sharing(Arc::clone(&texts), Arc::clone(&tables)));
        for (shard, ad_id) in [(0, 9), (1, 5), (1, 9), (0, 9), (0, 2)] {
            count(&mut shards[shard], 1, &click(ad_id, false));
        }
        let taken = shards.map(|mut shard| shard.take_cells().0.remove(0)).map(|cells| (cells.ids, cells.clicks));
        assert_eq!(taken, [(vec![(1, 2), (1, 9)], vec![1, 2]), (vec![(1, 5), (1, 9)], vec![1, 1])]);
    }
}
