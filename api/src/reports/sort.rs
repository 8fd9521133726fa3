//! The parameter `sort`: rows by one of their figures, the highest first. Pure.

use std::cmp::Reverse;

use clicktally_database::reports::{ReportCounts, ReportKey};

use crate::request::page::read_cursor;
use crate::text_forms::query_parameters::Parameters;

/// All rows are in memory while they are sorted, each with a sketch of up to 2 KiB.
pub const SORTED_ROWS_MAX: usize = 50_000;

/// `None` comes last.
type Figure = fn(&ReportCounts) -> Option<i128>;

const FIGURES: [(&str, Figure); 6] = [
    ("clicks", |counts| Some(counts.clicks.into())),
    ("invalid_clicks", |counts| Some(counts.invalid_clicks.into())),
    ("unique_users", |counts| counts.shown_users().map(i128::from)),
    ("spend", |counts| Some(counts.spend_micros.into())),
    ("billed", |counts| Some(counts.billed?.billed_micros.into())),
    ("impressions", |counts| counts.impressions.map(i128::from)),
];

#[derive(Debug, Clone, Copy)]
pub struct Sort {
    name: &'static str,
    figure: Figure,
    /// How many rows the earlier pages had.
    skipped: usize,
}

impl Sort {
    /// # Errors
    /// The figure is not known, or the cursor is not one of a sorted report.
    pub fn of(name: &str, parameters: &Parameters) -> Result<Sort, String> {
        let Some((name, figure)) = FIGURES.into_iter().find(|(known, _)| *known == name) else {
            return Err(format!("sort must be one of {}", FIGURES.map(|(known, _)| known).join(", ")));
        };
        let skipped =
            read_cursor(parameters, |cursor| cursor.parse::<u16>().ok()).map_err(|error| error.to_string())?;
        Ok(Sort { name, figure, skipped: skipped.map_or(0, usize::from) })
    }

    pub fn is_by_impressions(&self) -> bool {
        self.name == "impressions"
    }

    /// One page of all rows, and the cursor of the next. Rows with the same figure keep their order.
    pub fn page(
        self,
        mut rows: Vec<(ReportKey, ReportCounts)>,
        rows_max: usize,
    ) -> (Vec<(ReportKey, ReportCounts)>, Option<String>) {
        rows.sort_by_cached_key(|(_, counts)| Reverse((self.figure)(counts)));
        let end = self.skipped + rows_max;
        let next = (end < rows.len()).then(|| end.to_string());
        (rows.into_iter().skip(self.skipped).take(rows_max).collect(), next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_follow_each_other_from_the_highest_figure_down() {
        let rows = [(1, 5), (2, 9), (3, 5), (4, 7)].map(|(ad_id, clicks)| {
            (ReportKey { ad_id, ..ReportKey::default() }, ReportCounts { clicks, ..ReportCounts::default() })
        });
        let page = |cursor: Option<&str>| {
            let parameters = Parameters::from([("cursor".to_owned(), cursor.unwrap_or_default().to_owned())]);
            let (rows, next) = Sort::of("clicks", &parameters).unwrap().page(rows.to_vec(), 2);
            (rows.iter().map(|(key, _)| key.ad_id).collect::<Vec<_>>(), next)
        };
        let (first, next) = page(None);
        assert_eq!((first, page(next.as_deref())), (vec![2, 4], (vec![1, 3], None)));
    }
}
