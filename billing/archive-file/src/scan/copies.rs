//! The copies of a click, and which of them is the first.

use clicktally_proto::assignment::Assignments;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::verdict::TrafficClass;
use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::event_id::EventId;
use super::packed_click::PackedClick;
use crate::records::Records;
use crate::verdicts::Verdicts;

/// What a click counts as, by the rules at capture or by a verdict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Validity {
    Valid,
    /// General invalid traffic (GIVT), found by rules and lists.
    GeneralInvalid,
    /// Sophisticated invalid traffic (SIVT), found by analysis.
    SophisticatedInvalid,
}

/// The classification of a record. Each variant after `Duplicate` is a special case of the variant before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Finding {
    Click,
    /// A click with the id of an earlier one.
    Collision,
    Duplicate,
    Conflict,
    StrayedCopy,
}

/// One record of a click, and what it counts as.
#[derive(Debug, Clone, Copy)]
pub struct CountedCopy<'a> {
    pub click: PackedClick<'a>,
    pub validity: Validity,
    /// Whether a verdict decided `validity`.
    pub is_judged: bool,
    pub finding: Finding,
    /// The index of the first copy of its click, among the records with its id.
    pub first: usize,
    /// The campaign that the record names, if an assignment has put its payer into `click`.
    pub assigned_from: Option<CampaignId>,
}

impl<'a> CountedCopy<'a> {
    #[inline(always)]
    fn of(click: PackedClick<'a>, verdicts: &Verdicts) -> CountedCopy<'a> {
        let verdict = verdicts.of(click.click_id, click.campaign_id, click.place.partition);
        let validity = match verdict {
            Some(TrafficClass::Valid) => Validity::Valid,
            Some(TrafficClass::SophisticatedInvalid) => Validity::SophisticatedInvalid,
            None if click.is_valid_by_rules() => Validity::Valid,
            _ => Validity::GeneralInvalid,
        };
        CountedCopy {
            click,
            validity,
            is_judged: verdict.is_some(),
            finding: Finding::Click,
            first: 0,
            assigned_from: None,
        }
    }

    /// Moves the click to its assigned campaign. Verdicts and copies are matched before this, by the campaign that the
    /// record names.
    pub fn assign(&mut self, assignments: &Assignments) {
        let PackedClick { campaign_id, event_time_ms, arrival_ms, .. } = self.click;
        if let Some(payer) = assignments.payer(campaign_id, event_time_ms, arrival_ms) {
            (self.assigned_from, self.click.campaign_id) = (Some(campaign_id), payer);
        }
    }

    /// The ingest time that selects the click's terms. An assigned click counts as arriving after its payer's first
    /// terms.
    pub fn terms_arrival_ms(&self) -> UnixMillis {
        if self.assigned_from.is_some() { UnixMillis::MAX } else { self.click.arrival_ms }
    }

    pub fn is_valid(&self) -> bool {
        self.validity == Validity::Valid
    }

    pub fn is_first(&self) -> bool {
        self.finding < Finding::Duplicate
    }

    /// The copy's campaign, ad and minute as the stream counted them, before any assignment.
    pub fn window(&self) -> (u64, u64, Minute) {
        (self.assigned_from.unwrap_or(self.click.campaign_id), self.click.ad_id, Minute::of(self.click.event_time_ms))
    }

    /// Classifies a later copy by comparing it with the first.
    fn compared_with(&self, first: &CountedCopy<'_>) -> Finding {
        let is_elsewhere = self.window() != first.window();
        let content = |copy: &CountedCopy<'_>| (copy.click.event_time_ms, copy.is_valid(), copy.click.signed_price);
        let is_equal = !is_elsewhere && content(self) == content(first);
        match (is_elsewhere && self.is_valid(), is_equal) {
            (true, _) => Finding::StrayedCopy,
            (false, false) => Finding::Conflict,
            (false, true) => Finding::Duplicate,
        }
    }
}

/// Calls `see` with the records that one shard has for one click id, in log order. Click ids are visited in key order.
pub fn each_click_id<'a>(clicks: &'a mut Records, verdicts: &Verdicts, see: &mut dyn FnMut(&mut [CountedCopy<'a>])) {
    let (mut sorted, mut of_id) = (clicks.sorted(), Vec::new());
    while let Some(key) = sorted.key() {
        of_id.clear();
        of_id.extend(sorted.take_key(key).map(|fields| CountedCopy::of(PackedClick::take(key, fields), verdicts)));
        of_id.sort_unstable_by_key(|copy| copy.click.place);
        for copies in of_id.chunk_by_mut(|one, next| one.click.place.partition == next.click.place.partition) {
            if copies.len() > 1 {
                find_copies(copies);
            }
            see(copies);
        }
    }
}

/// Separates duplicates from collisions by source and event id, because the click id is a hash, which two clicks may
/// share.
fn find_copies(copies: &mut [CountedCopy<'_>]) {
    let mut first_of_event: HashMap<(&[u8], EventId<'_>), usize, FixedState> = HashMap::default();
    for index in 0..copies.len() {
        let PackedClick { source, event_id, .. } = copies[index].click;
        let first = *first_of_event.entry((source, event_id)).or_insert(index);
        copies[index].first = first;
        copies[index].finding = match index {
            0 => Finding::Click,
            _ if first == index => Finding::Collision,
            _ => copies[index].compared_with(&copies[first]),
        };
    }
}
