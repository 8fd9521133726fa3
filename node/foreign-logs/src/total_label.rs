//! The words with which exports and spreadsheets mark a row of totals.

const WORDS: [&str; 14] = [
    "total",
    "totals",
    "subtotal",
    "sub-total",
    "sous-total",
    "sum",
    "summe",
    "zwischensumme",
    "gesamt",
    "gesamtsumme",
    "ergebnis",
    "gesamtergebnis",
    "totaal",
    "totale",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TotalLabel {
    /// `spring Total` or `Total of sites`. A name may begin or end so, too.
    Part,
    /// `Total`, `Grand total`, `Total: Account` or `Total - filtered`.
    Whole,
}

impl TotalLabel {
    pub fn of(cell: &[u8]) -> Option<TotalLabel> {
        let is_total = |word: &[u8]| WORDS.iter().any(|total| word.eq_ignore_ascii_case(total.as_bytes()));
        let mut words = cell.split(|byte| b" :".contains(byte)).filter(|word| !word.is_empty());
        let first = words.next()?;
        let rest = cell.trim_ascii().get(first.len()..).unwrap_or_default();
        match words.next_back() {
            None => is_total(first).then_some(TotalLabel::Whole),
            Some(last) if first.eq_ignore_ascii_case(b"grand") && is_total(last) => Some(TotalLabel::Whole),
            Some(_) if is_total(first) && (rest.starts_with(b":") || rest.starts_with(b" - ")) => {
                Some(TotalLabel::Whole)
            }
            Some(last) => (is_total(first) || is_total(last)).then_some(TotalLabel::Part),
        }
    }
}
