//! The clicks of each campaign, or of each ad, in the current minute and the 15 before it.
//!
//! *Reads* the windows of this node's replicas, and the clicks that verdicts have marked.
//! *Promises*: a request only looks numbers up. They are summed on a
//! blocking thread, only while callers ask, and only for windows that have changed. That takes at most a tenth of a
//! core, however many callers there are. *On restart* the first request sums all windows.

use std::sync::{Arc, Weak};
use std::time::Duration;

use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_raft_store::group::Group;
use clicktally_state::marks::MarkedMinute;
use clicktally_state::windows::{Cell, Window};
use foldhash::HashMap;
use parking_lot::RwLock;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::problem::{Problem, ProblemKind};

/// The current minute, and the full ones before it.
pub(crate) const MINUTES: usize = 16;

/// The least time between two snapshots. Budget answers are kept as long.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The pause is at least so many times as long as the snapshot took.
const PAUSE_TIMES: u32 = 9;
/// A snapshot answers for so many pauses. After that, a request waits for the next one.
const USABLE_PAUSES: u32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subject {
    Campaigns,
    Ads,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Clicks {
    pub(crate) valid: u64,
    pub(crate) invalid: u64,
}

impl Clicks {
    pub(crate) fn add(&mut self, other: Clicks) {
        self.valid = self.valid.saturating_add(other.valid);
        self.invalid = self.invalid.saturating_add(other.invalid);
    }

    /// A mark may name a copy that the row lacks.
    fn with_marked(self, marked: u64) -> Clicks {
        let marked = marked.min(self.valid);
        Clicks { valid: self.valid - marked, invalid: self.invalid.saturating_add(marked) }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Row {
    /// The id of a campaign or an ad.
    id: u64,
    /// The campaign that got the clicks.
    campaign: CampaignId,
    clicks: Clicks,
}

/// One minute of one group.
#[derive(Default)]
struct Sums {
    /// A weak pointer keeps no window in memory, and no other window gets its address.
    window: Weak<Window>,
    /// The [`MarkedMinute::changed_at`] of the marks that the rows include.
    marked_at: u64,
    /// In order.
    rows: Vec<Row>,
    first_rows: HashMap<u64, usize>,
}

impl Sums {
    fn of_window(window: &Arc<Window>, marked: &MarkedMinute, subject: Subject) -> Sums {
        let row = |id, campaign, cell: &Cell| Row {
            id,
            campaign,
            clicks: Clicks { valid: cell.clicks(), invalid: cell.invalid_clicks() },
        };
        let mut sums = match subject {
            Subject::Campaigns => Sums::of(window.partial_sums(None).map(|(id, sum)| row(id, id, &sum))),
            Subject::Ads => Sums::of(window.cells().map(|(id, cell)| row(id.ad_id, id.campaign_id, &cell))),
        };
        for (cell, mark) in &marked.cells {
            let id = if subject == Subject::Ads { cell.ad_id } else { cell.campaign_id };
            if let Ok(place) = sums.rows.binary_search_by_key(&(id, cell.campaign_id), |row| (row.id, row.campaign)) {
                sums.rows[place].clicks = sums.rows[place].clicks.with_marked(mark.clicks);
            }
        }
        Sums { window: Arc::downgrade(window), marked_at: marked.changed_at, ..sums }
    }

    fn of(parts: impl Iterator<Item = Row>) -> Sums {
        let mut rows: Vec<Row> = parts.collect();
        rows.sort_by_key(|row| (row.id, row.campaign));
        rows.dedup_by(|next, kept| {
            let is_same = (next.id, next.campaign) == (kept.id, kept.campaign);
            if is_same {
                kept.clicks.add(next.clicks);
            }
            is_same
        });
        rows.shrink_to_fit();
        let first_rows = rows.iter().enumerate().rev().map(|(place, row)| (row.id, place)).collect();
        Sums { rows, first_rows, ..Sums::default() }
    }

    fn rows_of(&self, id: u64) -> impl Iterator<Item = &Row> {
        let first = self.first_rows.get(&id).copied().unwrap_or(self.rows.len());
        self.rows[first..].iter().take_while(move |row| row.id == id)
    }
}

/// What one replica held.
pub(crate) struct GroupCounts {
    /// Every click that arrived before this is counted.
    pub(crate) complete_to_ms: UnixMillis,
    /// The same, and no later than the slowest secondary region.
    pub(crate) as_of_ms: UnixMillis,
    /// So many of the newest minutes are certainly whole. An older one is final, and may have been evicted.
    pub(crate) minutes_held: usize,
    /// The minutes that have clicks, newest first, each with its distance from the current one.
    minutes: Vec<(usize, Arc<Sums>)>,
}

impl GroupCounts {
    fn of(group: &Group, current: Minute, subject: Subject, previous: Option<&GroupCounts>) -> GroupCounts {
        let minutes = || (0..=current.0).rev().take(MINUTES).map(Minute);
        let (complete_to_ms, as_of_ms, minutes_held, windows) = group.read(|state| {
            let rules = state.settings().map(|settings| settings.event_time).unwrap_or_default();
            let (windows, watermark_ms) = (state.windows(), state.watermark_ms());
            let is_held = |minute: &Minute| windows.contains_key(minute) || !rules.is_final(*minute, watermark_ms);
            let marked = |minute: Minute| state.marks().get(&minute).cloned().unwrap_or_default();
            let found: Vec<Option<(Arc<Window>, Arc<MarkedMinute>)>> =
                minutes().map(|minute| Some((Arc::clone(windows.get(&minute)?), marked(minute)))).collect();
            (state.complete_to_ms(), state.complete_to_everywhere_ms(), minutes().take_while(is_held).count(), found)
        });
        let sums_of = |(window, marked): (Arc<Window>, Arc<MarkedMinute>)| {
            let mut known = previous.into_iter().flat_map(|previous| &previous.minutes).map(|(_, sums)| sums);
            let same = known.find(|sums| std::ptr::eq(sums.window.as_ptr(), Arc::as_ptr(&window)));
            let same = same.filter(|sums| sums.marked_at == marked.changed_at);
            same.cloned().unwrap_or_else(|| Arc::new(Sums::of_window(&window, &marked, subject)))
        };
        let summed = windows.into_iter().enumerate().filter_map(|(ago, window)| Some((ago, sums_of(window?))));
        GroupCounts { complete_to_ms, as_of_ms, minutes_held, minutes: summed.collect() }
    }

    /// Visits the clicks of a campaign or an ad, newest first: how many minutes ago, and in which campaign.
    pub(crate) fn each(&self, id: u64, mut visit: impl FnMut(usize, CampaignId, Clicks)) {
        for (ago, sums) in &self.minutes {
            for row in sums.rows_of(id) {
                visit(*ago, row.campaign, row.clicks);
            }
        }
    }
}

/// The counts of all groups at one moment.
pub(crate) struct Snapshot {
    /// By this node's clock.
    pub(crate) current: Minute,
    /// The index is the group id.
    pub(crate) groups: Vec<GroupCounts>,
    /// By the monotonic clock.
    made_at: Duration,
    pause: Duration,
}

impl Snapshot {
    fn is_within(&self, pauses: u32, now: Duration) -> bool {
        now.saturating_sub(self.made_at) < self.pause * pauses
    }
}

/// The newest snapshot of one subject.
#[derive(Default)]
struct SnapshotCache {
    newest: RwLock<Option<Arc<Snapshot>>>,
    /// Held while the next one is made.
    turn: Arc<Mutex<()>>,
}

impl SnapshotCache {
    fn usable(&self, now: Duration) -> Option<Arc<Snapshot>> {
        self.newest.read().clone().filter(|newest| newest.is_within(USABLE_PAUSES, now))
    }

    fn refresh(&self, subject: Subject, groups: &[Arc<Group>], clock: &dyn Clock) -> Arc<Snapshot> {
        let (began, current) = (clock.monotonic(), Minute::of(clock.now_ms()));
        let previous = self.newest.read().clone();
        let counts_of = |(number, group): (usize, &Arc<Group>)| {
            GroupCounts::of(group, current, subject, previous.as_ref().and_then(|old| old.groups.get(number)))
        };
        let groups = groups.iter().enumerate().map(counts_of).collect();
        let made_at = clock.monotonic();
        let pause = PAUSE_MIN.max(made_at.saturating_sub(began) * PAUSE_TIMES);
        let snapshot = Arc::new(Snapshot { current, groups, made_at, pause });
        *self.newest.write() = Some(Arc::clone(&snapshot));
        snapshot
    }
}

#[derive(Default)]
pub struct RecentCounts {
    campaigns: Arc<SnapshotCache>,
    ads: Arc<SnapshotCache>,
}

impl RecentCounts {
    /// Returns at once while callers keep asking: the next snapshot is made in the background.
    ///
    /// # Errors
    /// The node is shutting down.
    pub(crate) async fn newest(
        &self,
        subject: Subject,
        groups: &[Arc<Group>],
        clock: &Arc<dyn Clock>,
    ) -> Result<Arc<Snapshot>, Problem> {
        let cache = match subject {
            Subject::Campaigns => &self.campaigns,
            Subject::Ads => &self.ads,
        };
        let refresh = |turn: OwnedMutexGuard<()>| {
            let (cache, groups, clock) = (Arc::clone(cache), groups.to_vec(), Arc::clone(clock));
            tokio::task::spawn_blocking(move || {
                let snapshot = cache.refresh(subject, &groups, &*clock);
                drop(turn);
                snapshot
            })
        };
        let now = clock.monotonic();
        if let Some(snapshot) = cache.usable(now) {
            if !snapshot.is_within(1, now)
                && let Ok(turn) = Arc::clone(&cache.turn).try_lock_owned()
            {
                drop(refresh(turn));
            }
            return Ok(snapshot);
        }
        let turn = Arc::clone(&cache.turn).lock_owned().await;
        if let Some(snapshot) = cache.usable(clock.monotonic()) {
            return Ok(snapshot);
        }
        refresh(turn).await.map_err(|error| Problem::new(ProblemKind::NotReady, error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_an_ad_are_summed_for_each_of_its_campaigns() {
        let row = |id, campaign, valid, invalid| Row { id, campaign, clicks: Clicks { valid, invalid } };
        let sums = Sums::of([row(5, 2, 1, 0), row(6, 1, 9, 9), row(5, 1, 2, 1), row(5, 2, 3, 4)].into_iter());
        let rows_of = |id| sums.rows_of(id).copied().collect::<Vec<_>>();
        assert_eq!(rows_of(5), [row(5, 1, 2, 1), row(5, 2, 4, 4)]);
        assert_eq!(rows_of(6), [row(6, 1, 9, 9)]);
        assert!(rows_of(4).is_empty());
    }
}
