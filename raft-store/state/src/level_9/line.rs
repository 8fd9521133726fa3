//! The clicks of a campaign on one UTC day and one local day, under one revision of its terms.

use clicktally_proto::account::{Offsets, utc_day};
use clicktally_proto::delivery::LocalDay;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

/// The terms that decide how much of a line is billed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LineTerms {
    pub(crate) revision: u64,
    /// Total budget; 0 for terms that give their clicks away.
    pub(crate) budget_micros: Micros,
    pub(crate) daily_budget_micros: Option<Micros>,
    /// The local day of the clicks, with its first minute. `None` if the campaign has no delivery settings.
    pub(crate) local_day: Option<(LocalDay, Minute)>,
    /// Granularity of billing: the click price, because only whole clicks are billed. It is 1 once a click has a lower
    /// signed price, because cheaper clicks may then use up any remainder.
    pub(crate) step_micros: Micros,
}

/// Where a judged click was counted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClickPlace {
    pub(crate) minute: Minute,
    pub(crate) shard: ShardId,
    pub(crate) offset: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Line {
    pub(crate) day: u32,
    pub(crate) terms: LineTerms,
    /// The shards' offsets at which this line begins. Clicks at lower offsets belong to the same day's lines of earlier
    /// terms. `None` if the day has no such line.
    pub(crate) counted_from: Option<Box<Offsets>>,
    /// Whether the line is excluded from rebilling, because a bill has corrected it or it was merged. Only verdicts
    /// then change its free amount.
    pub(crate) is_settled: bool,
    /// Gross cost of the line's valid clicks, including the free clicks.
    pub(crate) charged_micros: Micros,
    pub(crate) free_micros: Micros,
}

impl Line {
    /// The order in which the bill pays for lines.
    pub(crate) fn rank(&self) -> (u32, u64, Option<LocalDay>) {
        (self.day, self.terms.revision, self.local_day())
    }

    pub(crate) fn local_day(&self) -> Option<LocalDay> {
        self.terms.local_day.map(|(day, _)| day)
    }

    pub(crate) fn billed_micros(&self) -> Micros {
        self.charged_micros - self.free_micros
    }

    /// Whether the click may belong to this line. It is also true for clicks of later lines, so search from the newest
    /// line.
    pub(crate) fn may_hold(&self, click: ClickPlace) -> bool {
        self.day == utc_day(click.minute)
            && self.terms.local_day.is_none_or(|(_, begins)| begins <= click.minute)
            && self.counted_from.as_ref().is_none_or(|from| from[usize::from(click.shard.salt())] <= click.offset)
    }

    /// Gives away the amount that exceeds the total or daily budget. The arguments are what earlier lines have billed,
    /// in total and on this local day.
    pub(crate) fn cap(&mut self, billed_micros: Micros, billed_today_micros: Micros) {
        let LineTerms { budget_micros, daily_budget_micros, step_micros, .. } = self.terms;
        let left_today_micros =
            daily_budget_micros.map_or(Micros::MAX, |daily| daily.saturating_sub(billed_today_micros));
        let left_micros = budget_micros.saturating_sub(billed_micros.max(0)).min(left_today_micros).max(0);
        self.free_micros = self.charged_micros.saturating_sub(left_micros - left_micros % step_micros.max(1)).max(0);
    }

    /// Applies a verdict: charges a click again, or credits it if `micros` is negative. While the line has free clicks,
    /// the free amount absorbs the change.
    pub(crate) fn correct(&mut self, micros: Micros) {
        self.charged_micros = self.charged_micros.saturating_add(micros).max(0);
        if self.free_micros > 0 {
            self.free_micros = self.free_micros.saturating_add(micros).clamp(0, self.charged_micros);
        }
    }

    /// Moves the newest clicks, worth `charged_micros`, into a new line. The free amount moves first, because the
    /// newest clicks are the first to be given away.
    pub(crate) fn split_off(&mut self, charged_micros: Micros) -> Line {
        let free_micros = self.free_micros.min(charged_micros);
        self.charged_micros -= charged_micros;
        self.free_micros -= free_micros;
        Line { charged_micros, free_micros, ..self.clone() }
    }
}
