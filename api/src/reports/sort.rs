//! The parameter `sort`: rows by one of their figures, the highest first. Amounts are ranked within their currency. Pure.

use std::cmp::Reverse;

use clicktally_database::reports::{ReportCounts, ReportKey};
use clicktally_proto::money::Currency;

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

    pub fn is_by_amount(&self) -> bool {
        ["spend", "billed"].contains(&self.name)
    }

    /// One page of all rows, and the cursor of the next. Rows with the same figure keep their order. `currencies` has one
    /// for each row. A row without one shows no amount, so it comes last.
    pub fn page(
        self,
        rows: Vec<(ReportKey, ReportCounts)>,
        currencies: Vec<Option<Currency>>,
        rows_max: usize,
    ) -> (Vec<(ReportKey, ReportCounts)>, Option<String>) {
        let mut rows = Vec::from_iter(rows.into_iter().zip(currencies));
        rows.sort_by_cached_key(|((_, counts), currency)| {
            (currency.is_none(), *currency, Reverse((self.figure)(counts)))
        });
        let end = self.skipped + rows_max;
        let next = (end < rows.len()).then(|| end.to_string());
        (rows.into_iter().map(|(row, _)| row).skip(self.skipped).take(rows_max).collect(), next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_of_different_currencies_are_not_ranked_together() {
        let rows = [(1, 900), (2, 5), (3, 7), (4, 8), (5, 6)].map(|(ad_id, spend_micros)| {
            (ReportKey { ad_id, ..ReportKey::default() }, ReportCounts { spend_micros, ..ReportCounts::default() })
        });
        let currencies = ["JPY", "EUR", "EUR", "", "JPY"].map(|code| Currency::try_from(code.to_owned()).ok());
        let (rows, _) = Sort::of("spend", &Parameters::new()).unwrap().page(rows.to_vec(), currencies.to_vec(), 9);
        assert_eq!(Vec::from_iter(rows.iter().map(|(key, _)| key.ad_id)), [3, 2, 1, 5, 4]);
    }

    #[test]
    fn pages_follow_each_other_from_the_highest_figure_down() {
        let rows = [(1, 5), (2, 9), (3, 5), (4, 7)].map(|(ad_id, clicks)| {
            (ReportKey { ad_id, ..ReportKey::default() }, ReportCounts { clicks, ..ReportCounts::default() })
        });
        let page = |cursor: Option<&str>| {
            let parameters = Parameters::from([("cursor".to_owned(), cursor.unwrap_or_default().to_owned())]);
            let (rows, next) = Sort::of("clicks", &parameters).unwrap().page(rows.to_vec(), vec![None; 4], 2);
            (rows.iter().map(|(key, _)| key.ad_id).collect::<Vec<_>>(), next)
        };
        let (first, next) = page(None);
        assert_eq!((first, page(next.as_deref())), (vec![2, 4], (vec![1, 3], None)));
    }
}
