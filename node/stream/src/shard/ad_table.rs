//! Interns the ads that a thread sees as small numbers, so that its shards count by integers. No I/O.
//!
//! The shards of a group that run on one thread share a table. A table for each shard would not fit a core's cache,
//! and one for all threads would need a lock that they contend for. The numbers never leave this process.

use std::collections::{HashMap, HashSet};
use std::hash::BuildHasher;
use std::sync::Arc;
use std::thread::{self, ThreadId};

use clicktally_proto::click::record_texts::ClickTexts;
use clicktally_proto::click::view::ClickView;
use clicktally_proto::identity::id_key::{IdKey, MarkedId};
use clicktally_proto::identity::id_text::TextSpan;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::number_set::NumberSet;
use foldhash::fast::RandomState;
use parking_lot::Mutex;
use prefetch_index::prefetch_index;

use super::ad_order::sorted_numbers;
use super::group_texts::{GroupTexts, TextBook};

/// A table with more ads is replaced; each shard switches at its next cut. At this size a table takes about 24 MB.
const ADS_MAX: usize = 500_000;
/// Number of spans for which the table remembers which string ids are known. Clicks of further spans are still counted,
/// but their string ids are looked up again.
const BOOKS_MAX: usize = 8;
const SLOTS_MIN: usize = 1 << 6;

type AdIds = (CampaignId, AdId);
type AdKeys = (IdKey, IdKey);

/// An index into [`AdTable::books`].
#[derive(Debug, Clone, Copy)]
pub(super) struct OpenBook(usize);

/// The tables of one group on this node.
#[derive(Debug, Default)]
pub struct AdTables(Mutex<HashMap<ThreadId, Arc<Mutex<AdTable>>>>);

impl AdTables {
    /// The calling thread's table. A shard may keep using it on another thread, which is correct but slower.
    pub(super) fn of_this_thread(&self) -> Arc<Mutex<AdTable>> {
        let mut tables = self.0.lock();
        let table = tables.entry(thread::current().id()).or_default();
        if table.lock().ids.len() > ADS_MAX {
            *table = Arc::default();
        }
        Arc::clone(table)
    }
}

/// A custom hash table, because library tables cannot prefetch a slot.
///
/// TLB misses are costly too. So slots are small, and all other data is stored by ad number. Frequent ads get low
/// numbers, and so are close together in memory.
#[derive(Debug)]
pub(super) struct AdTable {
    /// Open addressing with linear probing. The length is a power of two, and at most half of the slots are used. A
    /// free slot is 0. A used slot holds the ad's number plus one in its low bits (as many as an index has), and above
    /// them a tag of further hash bits.
    slots: Vec<u32>,
    /// The key is random, so that a producer cannot choose ads that collide in one slot.
    hasher: RandomState,
    /// The keys of each ad. This field, `ids` and `places` are indexed by ad number.
    keys: Vec<AdKeys>,
    ids: Vec<AdIds>,
    /// The place of each ad in the last dictionary.
    places: Vec<u32>,
    /// For each recent span, oldest first: the ads and campaigns whose string ids are already registered.
    books: Vec<(TextBook, Noted)>,
}

/// The ads and campaigns whose string ids are registered in one [`TextBook`].
#[derive(Debug, Default)]
struct Noted {
    ads: NumberSet,
    /// Cached per thread, because a new ad usually belongs to a known campaign, and the shared registry is slow to
    /// query.
    campaigns: HashSet<IdKey, RandomState>,
}

impl Default for AdTable {
    fn default() -> AdTable {
        let (slots, hasher) = (vec![0; SLOTS_MIN], RandomState::default());
        AdTable { slots, hasher, keys: Vec::new(), ids: Vec::new(), places: Vec::new(), books: Vec::new() }
    }
}

impl AdTable {
    /// Probes from the hash's slot until it finds a free slot, or an ad with the same tag that `is_it` accepts. Returns
    /// that slot, the number of its ad, and the tag.
    #[inline(always)]
    fn search(&self, keys: AdKeys, is_it: impl Fn(u32) -> bool) -> (usize, Option<u32>, u32) {
        let (hash, mask) = (self.hasher.hash_one(keys), self.slots.len() - 1);
        let (mut at, tag) = (hash as usize & mask, (hash >> u32::BITS) as u32 & !(mask as u32));
        loop {
            let slot = self.slots[at];
            // The number is too large if the bits of the hash differ, or the slot is free.
            let number = (slot ^ tag).wrapping_sub(1);
            if (number as usize) < mask && is_it(number) {
                return (at, Some(number), tag);
            }
            if slot == 0 {
                return (at, None, tag);
            }
            at = (at + 1) & mask;
        }
    }

    /// Begins to fetch the slot of a click that is counted soon.
    #[inline(always)]
    pub(super) fn prefetch(&self, click: &ClickView) {
        prefetch_index(&self.slots, self.hasher.hash_one((click.campaign, click.ad)) as usize & (self.slots.len() - 1));
    }

    /// The number that the ad of a click most probably has, to be [confirmed](AdTable::is_known) a little later.
    #[inline(always)]
    pub(super) fn guess(&self, click: &ClickView) -> u32 {
        let number = self.search((click.campaign, click.ad), |_| true).1.unwrap_or(0);
        prefetch_index(&self.keys, number as usize);
        number
    }

    /// Whether the ad of the click has this number, and the book has its texts. If not, it must be
    /// [entered](AdTable::enter).
    #[inline(always)]
    pub(super) fn is_known(&self, number: u32, click: &ClickView, book: OpenBook) -> bool {
        let is_known = self.keys.get(number as usize) == Some(&(click.campaign, click.ad))
            && self.books[book.0].1.ads.contains(number);
        if !is_known {
            prefetch_index(&self.ids, number as usize);
        }
        is_known
    }

    /// Returns a handle to the book's entry, and adds the entry if needed. The handle is valid until the next call.
    #[inline]
    pub(super) fn open(&mut self, book: TextBook) -> OpenBook {
        OpenBook(self.books.iter().rposition(|(held, _)| *held == book).unwrap_or_else(|| {
            self.books.drain(..self.books.len().saturating_sub(BOOKS_MAX - 1));
            self.books.push((book, Noted::default()));
            self.books.len() - 1
        }))
    }

    /// Returns the number of the click's ad, and registers its string ids for the group. `None` on a hash collision
    /// with another string id.
    pub(super) fn enter(
        &mut self,
        click: &ClickView,
        named: &ClickTexts<'_>,
        (span, book): (TextSpan, OpenBook),
        texts: &GroupTexts,
    ) -> Option<u32> {
        let ClickView { campaign, ad, .. } = *click;
        let (_, found, _) = self.search((campaign, ad), |number| self.keys[number as usize] == (campaign, ad));
        let number =
            found.unwrap_or_else(|| self.add((campaign, ad), (campaign.id_of(named.campaign), ad.id_once(named.ad))));
        let noted = &mut self.books[book.0].1;
        if click.has_texts() {
            let (campaign_id, ad_id) = self.ids[number as usize];
            let marked = |id, key: IdKey| MarkedId { id, mark: key.mark() };
            let both = [(marked(ad_id, ad), named.ad), (marked(campaign_id, campaign), named.campaign)];
            let is_campaign_noted = noted.campaigns.contains(&campaign);
            if !texts.learn(span, if is_campaign_noted { &both[..1] } else { &both }) {
                return None;
            }
            if !is_campaign_noted {
                noted.campaigns.insert(campaign);
            }
        }
        noted.ads.insert(number);
        Some(number)
    }

    fn add(&mut self, keys: AdKeys, ids: AdIds) -> u32 {
        let number = u32::try_from(self.keys.len()).expect("a table is replaced long before that");
        self.keys.push(keys);
        self.ids.push(ids);
        let is_full = 2 * self.keys.len() > self.slots.len();
        if is_full {
            self.slots = vec![0; 2 * self.slots.len()];
        }
        for placed in if is_full { 0 } else { number }..=number {
            let (at, _, tag) = self.search(self.keys[placed as usize], |_| false);
            self.slots[at] = tag | (placed + 1);
        }
        number
    }

    /// Returns the sorted, distinct ids of these ads, and each ad's position in that list, indexed by ad number.
    pub(super) fn dictionary(&mut self, numbers: impl Iterator<Item = u32>) -> (Vec<AdIds>, &[u32]) {
        let mut used = NumberSet::with_room(self.ids.len());
        numbers.for_each(|number| used.insert(number));
        let used = used.numbers();
        let unsorted: Vec<AdIds> = used.iter().map(|number| self.ids[*number as usize]).collect();
        let mut sorted = Vec::with_capacity(used.len());
        self.places.resize(self.ids.len(), 0);
        for at in sorted_numbers(&unsorted) {
            // Two strings of different spans may hash to one id. The group then rejects one of them, and the cut is
            // discarded.
            if sorted.last() != Some(&unsorted[at as usize]) {
                sorted.push(unsorted[at as usize]);
            }
            self.places[used[at as usize] as usize] = sorted.len() as u32 - 1;
        }
        (sorted, &self.places)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_keeps_its_table_until_that_is_too_large() {
        let tables = AdTables::default();
        let table = tables.of_this_thread();
        let other = thread::scope(|scope| scope.spawn(|| tables.of_this_thread()).join().unwrap());
        assert!(Arc::ptr_eq(&table, &tables.of_this_thread()) && !Arc::ptr_eq(&table, &other));
        let keys_of = |ad_id: u64| (IdKey::of_number(ad_id % 7 + 1), IdKey::of_number(ad_id / 7 + 1));
        let mut ads = table.lock();
        assert!((0..=ADS_MAX as u64).all(|ad_id| u64::from(ads.add(keys_of(ad_id), (0, 0))) == ad_id));
        let found = |keys| ads.search(keys, |number| ads.keys[number as usize] == keys).1;
        assert!((0..=ADS_MAX as u32).all(|number| found(keys_of(number.into())) == Some(number)));
        assert_eq!(found(keys_of(ADS_MAX as u64 + 1)), None);
        drop(ads);
        assert!(tables.of_this_thread().lock().keys.is_empty());
    }
}
