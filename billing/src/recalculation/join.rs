//! Meets the rows that reports show with the cells that the batch has counted, and decides which rows change.

use std::collections::BTreeSet;
use std::iter::Peekable;
use std::vec::IntoIter;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::Context;
use clicktally_archive_file::scan::ScannedCell;
use clicktally_database::reports::files::AdRow;
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::user_sketch::UserSketch;
use clicktally_proto::counts::window_count::WindowState;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::signed_price::click_price;
use foldhash::HashSet;
use itertools::{EitherOrBoth, Itertools};
use serde::{Deserialize, Serialize};

use crate::batch::ByCampaign;
use crate::bill::TermsInterval;
use crate::report_rows::{Tag, Texts};

// The first inputs of a task.
const CELLS: usize = 0;
const SHOWN: usize = 1;
pub(super) const NAMES: usize = 2;

/// What the cells of a task become rows by.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Counting {
    pub(super) terms: ByCampaign<TermsInterval>,
    /// The revision of the rows that change.
    pub(super) revision: i64,
    /// Names whose ids belong to other names.
    pub(super) texts_without_id: BTreeSet<(u64, String)>,
    /// See [`crate::report_rows::ShownRows::lacks_minutes`].
    pub(super) lacks_minutes: bool,
    /// The count only fills in what reports have lost. A row with more clicks stays, because the archive may lack some.
    pub(super) keeps_higher_rows: bool,
}

/// The cells of one row, which differ in their terms or prices.
struct CountedRow {
    row: AdRow,
    has_erased_users: bool,
}

impl Counting {
    /// The spend saturates, as the amounts of the stream do. Clicks without terms cost nothing.
    fn row_of(&self, cell: ScannedCell) -> CountedRow {
        let agreed = self.terms.of(cell.campaign_id).find(|terms| terms.revision == cell.terms_revision);
        let price_micros = agreed.map_or(0, |agreed| click_price(cell.signed_price, agreed.price_micros));
        let row = AdRow {
            campaign_id: cell.campaign_id,
            ad_id: cell.ad_id,
            begins: cell.minute,
            dimensions: cell.dimensions,
            clicks: cell.clicks.cast_signed(),
            invalid_clicks: cell.invalid_clicks.cast_signed(),
            sophisticated_clicks: cell.sophisticated_clicks.cast_signed(),
            spend_micros: price_micros.saturating_mul(cell.clicks.cast_signed()),
            cost_sum_micros: cell.costs.sum_micros,
            cost_count: cell.costs.count.cast_signed(),
            users: Some(cell.users),
            ..AdRow::default()
        };
        CountedRow { row, has_erased_users: cell.erased_users > 0 }
    }
}

impl CountedRow {
    /// The row that replaces the shown one. `None`: they are equal.
    fn replacing(self, shown: &AdRow, revision: i64) -> Option<AdRow> {
        let CountedRow { row, has_erased_users } = self;
        let numbers = |row: &AdRow| {
            [
                row.clicks,
                row.invalid_clicks,
                row.sophisticated_clicks,
                row.spend_micros,
                row.cost_sum_micros,
                row.cost_count,
            ]
        };
        let no_users = UserSketch::EMPTY;
        let [counted_users, shown_users] = [&row, shown].map(|row| row.users.as_ref().unwrap_or(&no_users));
        let estimate = || counted_users.estimate().cast_signed();
        let shown_estimate = shown.unique_users.unwrap_or(0);
        // Only the stored sketch still counts the users that are erased.
        let keeps_users = has_erased_users && shown_estimate >= estimate();
        if numbers(&row) == numbers(shown) && (keeps_users || counted_users == shown_users) {
            return None;
        }
        let (users, unique_users) =
            if keeps_users { (shown_users, shown_estimate) } else { (counted_users, estimate()) };
        Some(AdRow {
            users: row.users.is_some().then(|| users.clone()),
            unique_users: row.users.is_some().then_some(unique_users),
            revision,
            state: WindowState::Final,
            is_changed: true,
            ..row
        })
    }
}

/// The rows that a task has of one campaign, in order.
#[derive(Default)]
pub(super) struct CampaignRows {
    pub(super) rows: Vec<AdRow>,
    /// What reports show in the place of each row that is changed.
    pub(super) before: Vec<AdRow>,
}

impl CampaignRows {
    /// Each change as the row before, and the row after.
    pub(super) fn changes(&self) -> impl Iterator<Item = (&AdRow, &AdRow)> {
        self.before.iter().zip(self.rows.iter().filter(|row| row.is_changed))
    }
}

/// Both sides of a task, in the order of the files.
pub(super) struct Join {
    shown: Peekable<IntoIter<AdRow>>,
    counted: Peekable<IntoIter<CountedRow>>,
    /// `None`: no row changes.
    revision: Option<i64>,
    lacks_minutes: bool,
    keeps_higher_rows: bool,
    pub(super) campaigns: BTreeSet<CampaignId>,
    /// The rows that an earlier nightly run has changed.
    pub(super) overruled: HashSet<(CampaignId, AdId, Minute, Dimensions)>,
    pub(super) texts: Texts,
}

impl Join {
    pub(super) fn load(context: &mut Context<'_>, counting: Option<&Counting>) -> Result<Join, ArchiveError> {
        let records_of = |input| context.input(input).iter().map(|piece| piece.extent.records as usize).sum();
        let mut counted = Vec::with_capacity(records_of(CELLS));
        let mut shown = Vec::with_capacity(records_of(SHOWN));
        let mut texts = Texts::default();
        if let Some(counting) = counting {
            context.each_record(CELLS, &mut |_, fields| counted.push(counting.row_of(ScannedCell::take(fields))))?;
            counted.sort_by_cached_key(|cell| cell.row.key());
            counted.dedup_by(|next, first| {
                let is_same = add_if_same(&mut next.row, &mut first.row);
                first.has_erased_users |= is_same && next.has_erased_users;
                is_same
            });
            read_names(context, counting, &counted, &mut texts)?;
        }
        let mut overruled = HashSet::default();
        context.each_record(SHOWN, &mut |_, fields| match texts.take(fields) {
            (Tag::Overruled, row) => overruled.extend([row.key()]),
            (_, row) => shown.push(row),
        })?;
        shown.sort_by_cached_key(AdRow::key);
        // Two texts of a dimension that this build does not know are one value.
        shown.dedup_by(add_if_same);
        let rows = shown.iter().chain(counted.iter().map(|cell| &cell.row));
        Ok(Join {
            campaigns: rows.map(|row| row.campaign_id).dedup().collect(),
            shown: shown.into_iter().peekable(),
            counted: counted.into_iter().peekable(),
            revision: counting.map(|counting| counting.revision),
            lacks_minutes: counting.is_some_and(|counting| counting.lacks_minutes),
            keeps_higher_rows: counting.is_some_and(|counting| counting.keeps_higher_rows),
            overruled,
            texts,
        })
    }

    /// Takes the rows of the next campaign. A shown row that the batch lacks stays, with zeros.
    pub(super) fn take(&mut self, campaign_id: CampaignId) -> CampaignRows {
        let shown = self.shown.peeking_take_while(|row| row.campaign_id == campaign_id);
        let counted = self.counted.peeking_take_while(|cell| cell.row.campaign_id == campaign_id);
        let Some(revision) = self.revision else { return CampaignRows { rows: shown.collect(), before: Vec::new() } };
        let mut campaign = CampaignRows::default();
        for sides in shown.merge_join_by(counted, |shown, cell| shown.key().cmp(&cell.row.key())) {
            let is_shown = sides.has_left();
            let (shown, mut cell) = match sides {
                EitherOrBoth::Both(shown, cell) => (shown, cell),
                EitherOrBoth::Right(cell) => (cell.row.emptied(), cell),
                EitherOrBoth::Left(shown) => {
                    let row = shown.emptied();
                    (shown, CountedRow { row, has_erased_users: false })
                }
            };
            if cell.has_erased_users && if is_shown { shown.lacks_users() } else { self.lacks_minutes } {
                cell.row.users = None;
            }
            let [shown_clicks, counted_clicks] =
                [&shown, &cell.row].map(|row| row.clicks.saturating_add(row.invalid_clicks));
            match cell.replacing(&shown, revision).filter(|_| !self.keeps_higher_rows || counted_clicks >= shown_clicks)
            {
                Some(row) => {
                    campaign.rows.push(row);
                    campaign.before.push(shown);
                }
                None => campaign.rows.extend(is_shown.then_some(shown)),
            }
        }
        campaign
    }
}

fn add_if_same(next: &mut AdRow, first: &mut AdRow) -> bool {
    let is_same = next.key() == first.key();
    if is_same {
        first.add(next);
    }
    is_same
}

/// The input has all names of the task's campaigns. It keeps those of its own rows.
fn read_names(
    context: &mut Context<'_>,
    counting: &Counting,
    counted: &[CountedRow],
    texts: &mut Texts,
) -> Result<(), ArchiveError> {
    let ids = HashSet::from_iter(counted.iter().map(|cell| [cell.row.campaign_id, cell.row.ad_id]).dedup().flatten());
    context.each_record(NAMES, &mut |_, mut fields| {
        let (_arrival_ms, id, text) = (fields.number(), fields.number(), fields.text());
        if ids.contains(&id) && !counting.texts_without_id.iter().any(|other| other.0 == id && other.1 == text) {
            texts.name(id, text);
        }
    })
}
