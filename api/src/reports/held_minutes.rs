//! The youngest minutes of a report, from the local replicas. Pure but for the replicas that it was made from.
//!
//! Each group answers for its own campaigns, from the first minute on that it holds without a gap. PostgreSQL has
//! everything before.

use std::collections::BTreeMap;

use clicktally_database::reports::{
    Breakdown, ReportCounts, ReportKey, ReportQuestion, ReportSubject, Users, WrittenMinutes,
};
use clicktally_proto::counts::cell_counts::CellId;
use clicktally_proto::counts::dimensions::Dimension;
use clicktally_proto::counts::window_count::WindowState;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_state::windows::{Cell, Window};

use crate::queries::group_view::GroupView;
use crate::queries::minute_range::MinuteRange;

/// The index of a view is its group.
#[derive(Debug, Clone)]
pub struct HeldMinutes {
    partitioner: Partitioner,
    views: Vec<GroupView>,
    /// From here on a group answers.
    begins: Vec<Minute>,
    range: MinuteRange,
}

impl WrittenMinutes for HeldMinutes {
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

impl HeldMinutes {
    pub fn of(partitioner: Partitioner, views: Vec<GroupView>, range: MinuteRange) -> HeldMinutes {
        let begins = views.iter().map(|view| first_held(view, range)).collect();
        HeldMinutes { partitioner, views, begins, range }
    }

    pub fn views(&self) -> &[GroupView] {
        &self.views
    }

    /// The last minute of each group that only PostgreSQL has, in order. If it is written, all before it are.
    pub fn last_written(&self) -> Vec<Minute> {
        let begins = self.begins.iter().filter(|begin| **begin > self.range.from);
        let mut last: Vec<Minute> = begins.map(|begin| Minute(begin.0 - 1)).collect();
        last.sort_unstable();
        last
    }

    /// All rows of the question's periods. It may merge the cells of the subject, so it takes time.
    pub fn rows(&self, asked: &ReportQuestion) -> BTreeMap<ReportKey, ReportCounts> {
        let ReportQuestion { filter, breakdown, bounds, .. } = asked;
        let mut rows: BTreeMap<ReportKey, ReportCounts> = BTreeMap::new();
        for (view, begin) in self.views.iter().zip(&self.begins) {
            for (minute, window) in view.windows.range(*begin..self.range.to) {
                let later = bounds.partition_point(|bound| bound <= minute);
                let Some(period) = later.checked_sub(1).and_then(|place| bounds.get(place)) else { continue };
                for (id, cell) in cells_of(window, asked).filter(|(id, _)| filter.matches(id.dimensions)) {
                    rows.entry(key_of(*period, id, *breakdown)).or_default().merge(counts_of(id, &cell));
                }
            }
        }
        rows
    }

    /// The state of the least final minute of a period, among the groups of some campaigns; `None` for all.
    pub fn state(&self, campaigns: Option<&[CampaignId]>, period: MinuteRange) -> WindowState {
        self.of_campaigns(campaigns).map(|view| view.least_final(period)).min().unwrap_or(WindowState::Unspecified)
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

/// Where the question is about whole campaigns, their sums stand for their cells.
fn cells_of<'a>(window: &'a Window, asked: &'a ReportQuestion) -> Box<dyn Iterator<Item = (CellId, Cell)> + 'a> {
    let sums_of = |wanted| window.partial_sums(wanted).map(|(campaign_id, sum)| (CellId::plain(campaign_id, 0), sum));
    match &asked.subject {
        ReportSubject::AllCampaigns if asked.is_whole() => Box::new(sums_of(None)),
        ReportSubject::Campaigns(ids) if asked.is_whole() => Box::new(ids.iter().copied().map(Some).flat_map(sums_of)),
        ReportSubject::AllCampaigns => Box::new(window.cells()),
        ReportSubject::Ad(ad_id) => Box::new(window.cells_of_ad(*ad_id)),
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
