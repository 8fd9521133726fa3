//! Which side answers for which minute, and what the replicas have. Pure but for the replicas that it was made from.
//!
//! Each group answers for its own campaigns, from the first minute on that it holds without a gap. PostgreSQL has
//! everything before.

use std::collections::BTreeMap;

use clicktally_database::reports::{
    Breakdown, Marked, ReportCounts, ReportKey, ReportQuestion, ReportSubject, Users, WrittenMinutes,
};
use clicktally_proto::counts::cell_counts::CellId;
use clicktally_proto::counts::dimensions::Dimension;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_state::marks::{Mark, MarkedMinute};
use clicktally_state::windows::{Cell, Window};

use super::group_view::GroupView;
use super::minute_range::MinuteRange;

/// The index of a view is its group.
#[derive(Debug, Clone)]
pub struct Plan {
    partitioner: Partitioner,
    views: Vec<GroupView>,
    /// From here on a group answers.
    begins: Vec<Minute>,
    range: MinuteRange,
}

impl WrittenMinutes for Plan {
    fn shared_before(&self) -> Minute {
        self.begins.iter().copied().min().unwrap_or(self.range.to)
    }

    fn end(&self) -> Minute {
        self.begins.iter().copied().max().unwrap_or(self.range.to)
    }

    fn end_of(&self, campaign_id: CampaignId) -> Minute {
        self.begins.get(usize::from(self.partitioner.group(campaign_id).0)).copied().unwrap_or(self.range.to)
    }
}

impl Plan {
    /// `views`: of this range.
    pub fn of(partitioner: Partitioner, views: Vec<GroupView>, range: MinuteRange) -> Plan {
        let begins = views.iter().map(|view| first_held(view, range)).collect();
        Plan { partitioner, views, begins, range }
    }

    pub fn views(&self) -> &[GroupView] {
        &self.views
    }

    pub fn range(&self) -> MinuteRange {
        self.range
    }

    /// Whether no replica has a window of the range.
    pub fn holds_nothing(&self) -> bool {
        self.views.iter().all(|view| view.windows.is_empty())
    }

    /// The last minute of each group that only PostgreSQL has, in order. If it is written, all before it are.
    pub fn last_written(&self) -> Vec<Minute> {
        let begins = self.begins.iter().filter(|begin| **begin > self.range.from);
        let mut last: Vec<Minute> = begins.map(|begin| Minute(begin.0 - 1)).collect();
        last.sort_unstable();
        last
    }

    /// Visits each cell that the replicas answer for, with the begin of its period. Minutes before `since` are left
    /// out. It may merge the cells of the subject, so it takes time.
    pub fn each_cell(&self, asked: &ReportQuestion, since: Minute, mut visit: impl FnMut(Minute, CellId, &Cell)) {
        for (view, begin) in self.views.iter().zip(&self.begins) {
            for (minute, window) in view.windows.range(since.max(*begin)..) {
                let Some(period) = period_of(*minute, asked) else { continue };
                for (id, cell) in cells_of(window, asked).filter(|(id, _)| asked.filter.matches(id.dimensions)) {
                    visit(period, id, &cell);
                }
            }
        }
    }

    /// Visits the marks of the same cells.
    pub fn each_mark(&self, asked: &ReportQuestion, since: Minute, mut visit: impl FnMut(Minute, CellId, &Mark)) {
        for (view, begin) in self.views.iter().zip(&self.begins) {
            for (minute, marked) in view.marks.range(since.max(*begin)..) {
                let Some(period) = period_of(*minute, asked) else { continue };
                for (id, mark) in marks_of(marked, asked).filter(|(id, _)| asked.filter.matches(id.dimensions)) {
                    visit(period, *id, mark);
                }
            }
        }
    }

    /// The same cells less their marks, summed up as rows.
    pub fn rows(&self, asked: &ReportQuestion, since: Minute) -> BTreeMap<ReportKey, ReportCounts> {
        let mut rows: BTreeMap<ReportKey, ReportCounts> = BTreeMap::new();
        self.each_cell(asked, since, |period, id, cell| {
            rows.entry(key_of(period, id, asked.breakdown)).or_default().merge(counts_of(id, cell));
        });
        let mut marks: BTreeMap<ReportKey, Marked> = BTreeMap::new();
        self.each_mark(asked, since, |period, id, mark| {
            let marked = Marked::of(mark.clicks, mark.micros, mark.changed_at);
            marks.entry(key_of(period, id, asked.breakdown)).or_default().merge(marked);
        });
        for (key, marked) in marks {
            rows.entry(key).and_modify(|counts| counts.subtract(marked));
        }
        rows
    }

    /// The views of the groups that these campaigns are in.
    pub fn of_campaigns(&self, campaigns: Option<&[CampaignId]>) -> impl Iterator<Item = &GroupView> {
        let is_asked = move |group: usize| {
            campaigns.is_none_or(|ids| ids.iter().any(|id| usize::from(self.partitioner.group(*id).0) == group))
        };
        self.views.iter().enumerate().filter_map(move |(group, view)| is_asked(group).then_some(view))
    }
}

/// Minutes that are not final are held, or have no clicks.
fn first_held(view: &GroupView, range: MinuteRange) -> Minute {
    let mut first = view.rules.final_before(view.watermark_ms).clamp(range.from, range.to);
    while first > range.from && view.windows.contains_key(&Minute(first.0 - 1)) {
        first = Minute(first.0 - 1);
    }
    first
}

fn period_of(minute: Minute, asked: &ReportQuestion) -> Option<Minute> {
    let later = asked.bounds.partition_point(|bound| *bound <= minute);
    asked.bounds.get(later.checked_sub(1)?).copied()
}

fn marks_of<'a>(
    marked: &'a MarkedMinute,
    asked: &'a ReportQuestion,
) -> Box<dyn Iterator<Item = (&'a CellId, &'a Mark)> + 'a> {
    let of_campaign = move |wanted: &CampaignId| {
        let wanted = *wanted;
        marked.cells.range(CellId::plain(wanted, 0)..).take_while(move |(id, _)| id.campaign_id == wanted)
    };
    match &asked.subject {
        ReportSubject::AllCampaigns => Box::new(marked.cells.iter()),
        ReportSubject::Ad(ad_id) => Box::new(marked.cells.iter().filter(move |(id, _)| id.ad_id == *ad_id)),
        ReportSubject::AdInCampaigns(ad_id, ids) => {
            Box::new(ids.iter().flat_map(of_campaign).filter(move |(id, _)| id.ad_id == *ad_id))
        }
        ReportSubject::Campaigns(ids) => Box::new(ids.iter().flat_map(of_campaign)),
    }
}

/// Where the question is about whole campaigns, their sums stand for their cells.
fn cells_of<'a>(window: &'a Window, asked: &'a ReportQuestion) -> Box<dyn Iterator<Item = (CellId, Cell)> + 'a> {
    let sums_of = |wanted| window.partial_sums(wanted).map(|(campaign_id, sum)| (CellId::plain(campaign_id, 0), sum));
    match &asked.subject {
        ReportSubject::AllCampaigns if asked.is_whole() => Box::new(sums_of(None)),
        ReportSubject::Campaigns(ids) if asked.is_whole() => Box::new(ids.iter().copied().map(Some).flat_map(sums_of)),
        ReportSubject::AllCampaigns => Box::new(window.cells()),
        ReportSubject::Ad(ad_id) => Box::new(window.cells_of_ad(*ad_id)),
        ReportSubject::AdInCampaigns(ad_id, ids) => {
            Box::new(window.cells_of_ad(*ad_id).filter(move |(id, _)| ids.binary_search(&id.campaign_id).is_ok()))
        }
        ReportSubject::Campaigns(ids) => Box::new(ids.iter().flat_map(|id| window.cells_of_campaign(*id))),
    }
}

fn key_of(begins: Minute, id: CellId, breakdown: Breakdown) -> ReportKey {
    let mut is_asked = breakdown.by_dimension.into_iter();
    ReportKey {
        begins,
        campaign_id: if breakdown.by_campaign { id.campaign_id } else { 0 },
        ad_id: if breakdown.by_ad { id.ad_id } else { 0 },
        dimensions: Dimension::ALL.map(|dimension| match is_asked.next() {
            Some(true) => id.dimensions.text(dimension).into_owned(),
            _ => String::new(),
        }),
    }
}

fn counts_of(id: CellId, cell: &Cell) -> ReportCounts {
    let counts = cell.counts();
    ReportCounts {
        clicks: counts.clicks,
        invalid_clicks: counts.invalid_clicks,
        spend_micros: cell.spend_micros(),
        costs: counts.costs,
        users: Users::Sketch(counts.users.clone()),
        revision: cell.changed_at(),
        ..ReportCounts::default()
    }
    .of_campaign(id.campaign_id)
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;

    use clicktally_proto::event_time::{EventTimeRules, WINDOW_MS};
    use clicktally_proto::identity::shard_key::GroupId;

    use super::*;

    /// A group whose watermark is at the start of this minute, and that holds these minutes, without clicks.
    pub(in crate::queries) fn view(watermark_minute: u32, held: &[u32]) -> GroupView {
        GroupView {
            group: GroupId(0),
            applied: 0,
            rules: EventTimeRules::default(),
            watermark_ms: u64::from(watermark_minute) * WINDOW_MS,
            complete_to_ms: 0,
            regions: Vec::new(),
            staleness: None,
            windows: held
                .iter()
                .map(|minute| (Minute(*minute), Arc::new(Window::default())))
                .collect::<BTreeMap<_, _>>(),
            marks: BTreeMap::new(),
        }
    }

    fn plan(from: u32, to: u32, views: &[GroupView]) -> Plan {
        let partitioner = Partitioner::new(views.len().try_into().unwrap());
        Plan::of(partitioner, views.to_vec(), MinuteRange { from: Minute(from), to: Minute(to) })
    }

    #[test]
    fn young_minutes_come_from_the_replicas_and_old_ones_from_postgresql() {
        // A window is final, and may leave, once the watermark is 15 minutes past its end.
        let views = [view(1_100, &[1_083, 1_084])];
        assert_eq!(plan(1_000, 1_100, &views).last_written(), [Minute(1_082)]);
        assert!(plan(1_083, 1_100, &views).last_written().is_empty());
    }

    #[test]
    fn a_final_minute_that_left_early_for_want_of_room_is_not_read_as_empty() {
        assert_eq!(plan(1_080, 1_083, &[view(1_100, &[1_080, 1_082])]).end(), Minute(1_082));
    }

    #[test]
    fn each_group_answers_for_its_own_campaigns_as_far_back_as_it_holds_them() {
        let plan = plan(1_000, 1_002, &[view(1_100, &[]), view(1_002, &[1_000])]);
        let of_group = |group: u16| (1..).find(|id| plan.partitioner.group(*id) == GroupId(group)).unwrap();
        assert_eq!([plan.end_of(of_group(0)), plan.end_of(of_group(1))], [Minute(1_002), Minute(1_000)]);
        assert_eq!((plan.shared_before(), plan.end()), (Minute(1_000), Minute(1_002)));
    }
}
