//! Which stored counts an import replaces, and when it is refused. Pure.
//!
//! A count covers an hour or a day, and one publisher or all. An import replaces the counts that it overlaps. A count of the
//! same scope is a correction, up or down. Where the scopes differ, the import may hold only a part of what is stored, such as
//! a few hours of a day, and then replacing would lose impressions while adding would count some twice.

use std::collections::BTreeMap;
use std::ops::Range;

use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::{AdId, CampaignId};

use crate::reports::rules::report_parts::DAY_MINUTES;

/// Which stored counts an import may lower.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Lowering {
    /// Lower no count, because the file may be outdated or cut off.
    Never,
    #[default]
    Corrections,
    Any,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportedCount {
    pub ad_id: AdId,
    pub campaign_id: CampaignId,
    /// In lower case. `None`: all publishers.
    pub publisher: Option<String>,
    /// The hour in which reports show it.
    pub begins: Minute,
    /// The time that the count covers, in whole UTC hours.
    pub hours: Range<Minute>,
    pub is_daily: bool,
    pub impressions: u64,
}

/// A rejected import: it would replace a stored count with `impressions`, and is not clearly a correction of that
/// count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Uncovered {
    pub stored: ImportedCount,
    pub impressions: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Replacement {
    /// The indexes of the replaced counts in the list of stored counts.
    pub(super) places: Vec<usize>,
    pub replaced_impressions: u64,
    /// The total by which the import has lowered earlier counts.
    pub lowered_impressions: u64,
    /// Another source that has the very same numbers for most of the imported counts. They are probably one export.
    pub twin_source: Option<String>,
}

impl ImportedCount {
    /// Whether two counts overlap in time. Daily counts are compared by date, so an import that corrects the time zone
    /// replaces them date by date.
    fn is_at_time_of(&self, other: &ImportedCount) -> bool {
        if self.is_daily && other.is_daily {
            return self.begins.0 / DAY_MINUTES == other.begins.0 / DAY_MINUTES;
        }
        self.hours.start < other.hours.end && other.hours.start < self.hours.end
    }

    /// Whether this count's scope includes that of `other`, in both time and publishers. The two counts must overlap.
    fn covers(&self, other: &ImportedCount) -> bool {
        (self.is_daily || !other.is_daily) && (self.publisher.is_none() || other.publisher.is_some())
    }
}

/// Decides which `stored` counts the `sent` counts replace. All `sent` counts have the same kind of scope. With
/// `follows_ads`, an ad's counts are replaced in any campaign.
///
/// # Errors
/// The first stored count that the import would lower, and may not.
pub(super) fn replace(
    stored: &[ImportedCount],
    sent: &[ImportedCount],
    follows_ads: bool,
    lowering: Lowering,
) -> Result<Replacement, Uncovered> {
    let mut by_ad = BTreeMap::<AdId, BTreeMap<Option<&str>, Vec<usize>>>::new();
    for (place, count) in sent.iter().enumerate() {
        by_ad.entry(count.ad_id).or_default().entry(count.publisher.as_deref()).or_default().push(place);
    }
    let mut first_hours = BTreeMap::new();
    for count in sent {
        let first = first_hours.entry(count.ad_id).or_insert(count.hours.start);
        *first = count.hours.start.min(*first);
    }
    let mut replacement = Replacement::default();
    // For each sent count: the sum of the stored counts that it covers, whether they all have the same time span as it,
    // and whether they all have the same publisher.
    let mut covered = BTreeMap::<usize, (ImportedCount, [bool; 2])>::new();
    let mut judge = |stored: &ImportedCount, impressions: u64, is_allowed: bool| {
        replacement.lowered_impressions += stored.impressions.saturating_sub(impressions);
        (is_allowed || lowering == Lowering::Any)
            .then_some(())
            .ok_or_else(|| Uncovered { stored: stored.clone(), impressions })
    };
    for (place, old) in stored.iter().enumerate() {
        let Some(of_ad) = by_ad.get(&old.ad_id) else { continue };
        let near = match old.publisher.as_deref() {
            None => Vec::from_iter(of_ad.values()),
            named => Vec::from_iter(of_ad.get(&named).or(of_ad.get(&None))),
        };
        let overlaps =
            |new: &ImportedCount| (follows_ads || new.campaign_id == old.campaign_id) && new.is_at_time_of(old);
        let overlapping = Vec::from_iter(near.into_iter().flatten().copied().filter(|new| overlaps(&sent[*new])));
        let Some(&first) = overlapping.first() else { continue };
        replacement.places.push(place);
        replacement.replaced_impressions += old.impressions;
        let new = &sent[first];
        let is_same = [new.is_daily == old.is_daily, new.publisher == old.publisher];
        if new.covers(old) {
            let (sum, are_same) =
                covered.entry(first).or_insert((ImportedCount { impressions: 0, ..new.clone() }, is_same));
            sum.impressions += old.impressions;
            *are_same = [are_same[0] && is_same[0], are_same[1] && is_same[1]];
        } else {
            // Finer counts may replace a coarser count if they add up to it. Hourly counts may also add up to more if
            // the import begins no later than the stored count, as a later export does.
            let impressions = overlapping.iter().map(|new| sent[*new].impressions).sum();
            let is_later = is_same[1] && impressions > old.impressions && first_hours[&old.ad_id] <= old.hours.start;
            judge(old, impressions, old.covers(new) && (impressions == old.impressions || is_later))?;
        }
    }
    for (place, (sum, [is_same_span, is_same_publisher])) in covered {
        let impressions = sent[place].impressions;
        // An export without publishers may come from another site, so it must match the stored sum exactly.
        let is_correction = impressions > sum.impressions || is_same_span && lowering == Lowering::Corrections;
        judge(&sum, impressions, impressions == sum.impressions || is_same_publisher && is_correction)?;
    }
    Ok(replacement)
}
