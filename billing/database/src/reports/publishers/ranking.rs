//! Figures by publisher, in bounded memory. Pure.

use std::cmp::Reverse;

use clicktally_proto::click::publisher::payee;
use clicktally_proto::money::Micros;
use foldhash::HashMap;

use crate::day::Day;
use crate::error::DatabaseError;
use crate::reports::files::FileRows;

/// The name of the row that sums the publishers beyond the limit. It cannot collide, because publisher names have no
/// control characters.
pub const OTHER: &str = "\u{1}other";
/// The campaign id of the rows that sum all campaigns. No real campaign has this id.
pub const ALL_CAMPAIGNS: u64 = u64::MAX;

/// The fields are in the order by which publishers are ranked. Sums saturate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Figures {
    pub billed_micros: Micros,
    pub clicks: i64,
    pub impressions: i64,
    pub invalid_clicks: i64,
}

impl Figures {
    fn add(&mut self, more: Figures) {
        self.billed_micros = self.billed_micros.saturating_add(more.billed_micros);
        self.clicks = self.clicks.saturating_add(more.clicks);
        self.impressions = self.impressions.saturating_add(more.impressions);
        self.invalid_clicks = self.invalid_clicks.saturating_add(more.invalid_clicks);
    }
}

/// Figures by publisher, with a limit on the number of publishers, because anyone can invent publisher names on a
/// tracker. The smallest publishers are merged into [`OTHER`], so totals do not change. The empty name means no
/// publisher.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ranking(HashMap<String, Figures>);

/// Sorts by name. Most names differ in their first bytes, which are compared as one number.
fn by_name<'a, T>(rows: impl Iterator<Item = (&'a String, T)>) -> impl Iterator<Item = (&'a str, T)> {
    let head =
        |name: &str| (0..16).fold(0_u128, |head, at| head << 8 | u128::from(*name.as_bytes().get(at).unwrap_or(&0)));
    let mut rows = Vec::from_iter(rows.map(|(name, row)| ((head(name), name.as_str()), row)));
    rows.sort_unstable_by_key(|(order, _)| *order);
    rows.into_iter().map(|((_, name), row)| (name, row))
}

impl Ranking {
    /// Adds figures to a publisher. Every publisher keeps its own row while there are at most `names_max`. The ranking
    /// holds up to twice as many before it is cut.
    pub fn add(&mut self, publisher: &str, figures: Figures, names_max: usize) {
        let publisher = payee(publisher);
        if let Some(known) = self.0.get_mut(&*publisher) {
            return known.add(figures);
        }
        self.0.insert(publisher.into_owned(), figures);
        if self.0.len() > 2 * names_max {
            self.cut(names_max);
        }
    }

    /// Keeps the `names_max` largest publishers, and merges the rest into [`OTHER`]. The row without a publisher is
    /// always kept.
    pub fn cut(&mut self, names_max: usize) {
        if self.0.len() - usize::from(self.0.contains_key(OTHER)) <= names_max {
            return;
        }
        let mut other = self.0.remove(OTHER).unwrap_or_default();
        let mut rows = Vec::from_iter(std::mem::take(&mut self.0));
        // Ties are broken by name.
        let rank = |(publisher, figures): &(String, Figures)| Reverse((publisher.is_empty(), *figures));
        rows.sort_unstable_by(|one, next| rank(one).cmp(&rank(next)).then_with(|| one.0.cmp(&next.0)));
        rows.drain(names_max..).for_each(|(_, figures)| other.add(figures));
        self.0 = rows.into_iter().chain([(OTHER.to_owned(), other)]).collect();
    }

    /// Distributes `billed_micros` over the publishers in proportion to their current amounts. The shares sum to it
    /// exactly, and each is within one micro of its exact proportion. If all amounts are zero, [`OTHER`] gets
    /// everything.
    pub fn allocate(&mut self, billed_micros: Micros) {
        let all: i128 = self.0.values().map(|figures| i128::from(figures.billed_micros)).sum();
        if all == 0 {
            if billed_micros != 0 {
                self.0.entry(OTHER.to_owned()).or_default().billed_micros = billed_micros;
            }
            return;
        }
        // Scale the sum of the amounts down to 64 bits, so that the product below cannot overflow.
        let excess_bits = all.ilog2().saturating_sub(63);
        let (mut so_far, mut allocated) = (0, 0);
        for (_, figures) in by_name(self.0.iter_mut()) {
            so_far += i128::from(figures.billed_micros);
            let due = (i128::from(billed_micros) * (so_far >> excess_bits) / (all >> excess_bits)) as i64;
            figures.billed_micros = due - std::mem::replace(&mut allocated, due);
        }
        assert_eq!(allocated, billed_micros, "the last share completes the bill");
    }

    /// The publishers' figures, sorted by publisher name.
    pub fn rows(&self) -> impl Iterator<Item = (&str, Figures)> {
        by_name(self.0.iter().map(|(publisher, figures)| (publisher, *figures)))
    }
}

impl FileRows {
    /// `currency`: empty for a campaign without terms.
    ///
    /// # Errors
    /// `OutOfRange`.
    pub fn add_publisher(
        &mut self,
        (day, campaign_id, currency): (Day, u64, &str),
        publisher: &str,
        figures: Figures,
    ) -> Result<(), DatabaseError> {
        let fields = self.begin_row(campaign_id);
        fields.bigints([campaign_id.cast_signed(), 0]);
        fields.timestamptz(day.start_ms())?;
        fields.text(publisher);
        fields.text(currency);
        fields.bigints([figures.clicks, figures.invalid_clicks, figures.billed_micros, figures.impressions]);
        Ok(())
    }
}
