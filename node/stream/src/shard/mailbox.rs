//! The clicks of one minute that wait for their aggregators. No I/O.
//!
//! A click is appended, and all are sorted by their address at the cut. That is cheaper than a hash table of cells,
//! because about every second click opens a cell, and the processor cannot predict which.

use clicktally_proto::click::view::ClickView;
use clicktally_proto::counts::cell_block::AdDictionary;
use clicktally_proto::counts::cell_counts::{CostSum, Counts};
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::user_mark::UserMark;
use clicktally_proto::counts::window_cells::WindowCells;
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::Micros;
use clicktally_proto::number_set::NumberSet;
use clicktally_proto::radix_sort;

/// Use counting sort when there is at least one click per 8 dictionary ads.
const ADS_PER_CLICK_MAX: usize = 8;

/// A cell's sort key: the ad in the high bits, and the dimensions in the low bits. The ad is its number in the ad table
/// until the cut, and then its position in the dictionary, so that addresses sort like their cells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Address(u64);

impl Address {
    #[inline(always)]
    fn new(ad: u32, dimensions: u32) -> Address {
        Address(u64::from(ad) << u32::BITS | u64::from(dimensions))
    }

    fn ad(self) -> u32 {
        (self.0 >> u32::BITS) as u32
    }

    fn dimensions(self) -> Dimensions {
        Dimensions::from_number(self.0 as u32).unwrap_or_default()
    }

    fn placed(self, places: &[u32]) -> Address {
        Address::new(places[self.ad() as usize], self.0 as u32)
    }
}

/// The optional fields of a click. They are stored apart, so that clicks without them cost neither memory nor time.
#[derive(Debug, Clone, Copy)]
struct Detail {
    address: Address,
    is_invalid: bool,
    user: Option<UserMark>,
    cost_per_click_micros: Micros,
}

#[derive(Debug, Default)]
pub(super) struct Mailbox {
    /// The address of each click.
    addresses: Vec<Address>,
    details: Vec<Detail>,
}

impl Mailbox {
    /// An empty mailbox with capacity for slightly more clicks than `other` holds.
    pub(super) fn like(other: &Mailbox) -> Mailbox {
        let room = |clicks: usize| clicks + clicks / 8;
        let (addresses, details) = (room(other.addresses.len()), room(other.details.len()));
        Mailbox { addresses: Vec::with_capacity(addresses), details: Vec::with_capacity(details) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.addresses.is_empty()
    }

    /// Appends a click. `ad` is the number of its ad in the ad table.
    #[inline(always)]
    pub(super) fn post(&mut self, ad: u32, click: &ClickView) {
        let ClickView { dimensions, is_invalid, user, cost_per_click_micros, .. } = *click;
        let address = Address::new(ad, dimensions.number());
        self.addresses.push(address);
        if is_invalid || user.is_some() || cost_per_click_micros > 0 {
            self.details.push(Detail { address, is_invalid, user, cost_per_click_micros });
        }
    }

    /// The number of each click's ad.
    pub(super) fn ads(&self) -> impl Iterator<Item = u32> {
        self.addresses.iter().map(|address| address.ad())
    }

    /// Sums the clicks of each cell, and appends the cells' ad positions to the dictionary. `places` maps an ad's
    /// number to its position in the dictionary.
    pub(super) fn deliver(self, minute: Minute, places: &[u32], dictionary: &mut AdDictionary) -> WindowCells {
        let Mailbox { mut addresses, mut details } = self;
        addresses.iter_mut().for_each(|address| *address = address.placed(places));
        let clicks = count_by_address(&mut addresses, dictionary.ads.len());
        dictionary.places.extend(addresses.iter().map(|address| address.ad()));
        let ids = addresses.iter().map(|address| dictionary.ads[address.ad() as usize]).collect();
        let mut cells = WindowCells { ids, clicks, ..WindowCells::new(minute) };
        if addresses.iter().any(|address| address.dimensions() != Dimensions::NONE) {
            cells.dimensions = addresses.iter().map(|address| address.dimensions()).collect();
        }

        details.iter_mut().for_each(|detail| detail.address = detail.address.placed(places));
        radix_sort::sort_by_key(&mut details, |detail| detail.address.0);
        let mut numbers = (0_u32..).zip(addresses);
        for of_cell in details.chunk_by(|a, b| a.address == b.address) {
            let own = numbers.find(|(_, address)| *address == of_cell[0].address);
            add_details(&mut cells, own.expect("every click has an address").0, of_cell);
        }
        cells
    }
}

/// Sorts and deduplicates the addresses, and returns the count of each. All their ad positions must be below `ads`.
fn count_by_address(addresses: &mut Vec<Address>, ads: usize) -> Vec<u64> {
    let shared = addresses.first().map(|first| first.0 as u32).filter(|_| ads <= ADS_PER_CLICK_MAX * addresses.len());
    let Some(dimensions) = shared.filter(|shared| addresses.iter().all(|address| address.0 as u32 == *shared)) else {
        radix_sort::sort_by_key(addresses, |address| address.0);
        return dedup_counting(addresses);
    };
    // Clicks that differ only in their ads need no sort.
    let (mut clicks, mut clicked) = (vec![0_u32; ads], NumberSet::with_room(ads));
    for ad in addresses.iter().map(|address| address.ad()) {
        clicks[ad as usize] += 1;
        clicked.insert(ad);
    }
    let clicked = clicked.numbers();
    addresses.clear();
    addresses.extend(clicked.iter().map(|ad| Address::new(*ad, dimensions)));
    clicked.iter().map(|ad| clicks[*ad as usize].into()).collect()
}

/// As [`count_by_address`], for addresses that are already sorted.
fn dedup_counting(sorted: &mut Vec<Address>) -> Vec<u64> {
    let mut clicks = vec![0; sorted.len()];
    let Some(mut last) = sorted.first().copied() else { return clicks };
    let (mut cell, mut own) = (0, 0);
    for at in 0..sorted.len() {
        // Whether a click opens a cell is unpredictable, so there is no branch.
        let opens = sorted[at] != last;
        cell += usize::from(opens);
        own = std::hint::select_unpredictable(opens, 1, own + 1);
        last = sorted[at];
        (sorted[cell], clicks[cell]) = (last, own);
    }
    sorted.truncate(cell + 1);
    clicks.truncate(cell + 1);
    clicks
}

/// Applies the details to cell `number`, which has so far counted all of these clicks as valid.
fn add_details(cells: &mut WindowCells, number: u32, details: &[Detail]) {
    let Counts { mut invalid_clicks, mut costs, mut users, .. } = Counts::default();
    for detail in details {
        if detail.is_invalid {
            invalid_clicks += 1;
            continue;
        }
        costs.add(detail.cost_per_click_micros);
        detail.user.into_iter().for_each(|user| users.insert(user));
    }
    cells.clicks[number as usize] -= invalid_clicks;
    cells.invalid_clicks.extend((invalid_clicks > 0).then_some((number, invalid_clicks)));
    cells.costs.extend((costs != CostSum::default()).then_some((number, costs)));
    cells.users.extend((!users.is_empty()).then_some((number, users)));
}
