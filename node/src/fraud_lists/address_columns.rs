//! Finds the address range and the score in a row: by the header if it names them, else by the row's content.

use anyhow::{Context, bail};
use clicktally_fraud::lists::Range;

/// No error repeats the text of a file, because `/readyz` shows it.
const NOT_A_RANGE: &str = "expected an IP address, ADDRESS/PREFIX with a prefix above 0, or FIRST-LAST";
const NAME_THE_COLUMNS: &str = "name one column ip, or two columns first and last, in a header";
/// Without a header, two IPv4 addresses that span more than a /8 are more likely unrelated than a range.
const UNNAMED_ADDRESSES_MAX: u128 = 1 << 24;

/// Takes a range, and the cell that may hold its score.
pub(super) type TakeRange<'a> = dyn FnMut(Range, Option<&str>) -> anyhow::Result<()> + 'a;

pub(super) fn range(text: &str) -> anyhow::Result<Range> {
    Range::parse(text).context(NOT_A_RANGE)
}

/// Also true for a mistyped address, so that it is refused and not taken for a note.
pub(super) fn is_address_like(text: &str) -> bool {
    let address = text.split(['/', '-', ' ']).next().unwrap_or_default();
    let count = |sign| address.matches(sign).count();
    let is_v4 = count(".") == 3 && address.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let is_hex = || address.bytes().all(|byte| byte.is_ascii_hexdigit() || b":.".contains(&byte));
    is_v4 || ((count("::") > 0 || count(":") >= 6) && is_hex())
}

/// What the name of a column tells.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Title {
    Entry,
    First,
    Last,
    PrefixLength,
    Score,
}

impl Title {
    pub(super) fn of(name: &str) -> Option<Title> {
        let name = name.to_lowercase().replace([' ', '_', '-'], "");
        let nouns =
            ["ipv4", "ipv6", "ip", "address", "addr", "cidr", "network", "subnet", "netblock", "range", "prefix"];
        match nouns.into_iter().fold(name.clone(), |rest, noun| rest.replace(noun, "")).as_str() {
            "" | "s" | "es" | "block" if !name.is_empty() => Some(Title::Entry),
            "first" | "start" | "from" | "begin" | "low" | "min" => Some(Title::First),
            "last" | "end" | "to" | "stop" | "high" | "max" => Some(Title::Last),
            "length" | "len" | "bits" | "mask" | "netmask" => Some(Title::PrefixLength),
            rest => (rest.ends_with("score") || matches!(rest, "reputation" | "risk")).then_some(Title::Score),
        }
    }
}

/// Where a row has its range. Columns count from 0.
#[derive(Clone, Copy)]
enum Place {
    One(usize),
    FirstAndLast(usize, usize),
    WithPrefixLength(usize, usize),
}

/// The default is that of a file without a header.
#[derive(Default)]
pub(super) struct AddressColumns {
    has_header: bool,
    place: Option<Place>,
    score: Option<usize>,
}

impl AddressColumns {
    /// `row` is the first below the header. It tells a column `start` of addresses from one of dates.
    pub(super) fn of(header: &[String], row: &[String]) -> AddressColumns {
        let named = |title| (0..header.len()).filter(move |at| Title::of(&header[*at]) == Some(title));
        let addresses =
            |title| -> Vec<usize> { named(title).filter(|at| cell(row, *at).is_none_or(is_address_like)).collect() };
        // A column `prefix` or `cidr` may hold only the length.
        let is_length = |at: &usize| cell(row, *at).is_some_and(|cell| cell.parse::<u8>().is_ok());
        let length = named(Title::PrefixLength).next().or_else(|| named(Title::Entry).find(is_length));
        let place = match (&addresses(Title::First)[..], &addresses(Title::Last)[..], &addresses(Title::Entry)[..]) {
            (&[first], &[last], _) | (&[], &[last], &[first]) => Some(Place::FirstAndLast(first, last)),
            (&[], &[], &[at]) | (&[at], &[], &[]) if length.is_some() => {
                length.map(|length| Place::WithPrefixLength(at, length))
            }
            ([], [], &[at]) => Some(Place::One(at)),
            _ => None,
        };
        AddressColumns { has_header: true, place, score: named(Title::Score).next() }
    }

    /// The range, and the cell that holds the score if this is a list of reputations.
    pub(super) fn read<'a>(&self, row: &'a [String]) -> anyhow::Result<(Range, Option<&'a str>)> {
        let needed = |at: usize| cell(row, at).with_context(|| format!("column {} is empty", at + 1));
        let (range, first, last) = match self.place.map_or_else(|| self.place_in(row), Ok)? {
            Place::One(at) => (range(needed(at)?)?, at, at),
            Place::FirstAndLast(first, last) => {
                let start = needed(first)?;
                let range = Range::parse(&format!("{start}-{}", cell(row, last).unwrap_or(start)));
                let fault = || format!("expected a first address in column {}, and a last in {}", first + 1, last + 1);
                (range.with_context(fault)?, first, last)
            }
            Place::WithPrefixLength(at, length) => match (needed(at)?, cell(row, length)) {
                (address, Some(bits)) if !address.contains('/') => (range(&format!("{address}/{bits}"))?, at, length),
                (text, _) => (range(text)?, at, length),
            },
        };
        let before = first.checked_sub(1).filter(|_| !self.has_header && row.len() == last + 1);
        Ok((range, cell(row, self.score.or(before).unwrap_or(first.max(last) + 1))))
    }

    fn place_in(&self, row: &[String]) -> anyhow::Result<Place> {
        let mut addresses = (0..row.len()).filter(|at| is_address_like(&row[*at]));
        let first = addresses.next().context(NOT_A_RANGE)?;
        let Some(last) = addresses.next() else { return Ok(Place::One(first)) };
        for at in [first, last] {
            range(&row[at])?;
        }
        let why = match Range::parse(&format!("{}-{}", row[first], row[last])) {
            _ if self.has_header => "the header does not tell which counts",
            _ if addresses.next().is_some() => "so does a further column",
            Some(range) if last == first + 1 => {
                if !range.is_ipv4() || range.addresses() <= UNNAMED_ADDRESSES_MAX {
                    return Ok(Place::FirstAndLast(first, last));
                }
                "a range between them would be larger than a /8"
            }
            Some(_) => "other columns are between them",
            None => "they are not the first and the last of one range",
        };
        bail!("ambiguous: columns {} and {} hold addresses, and {why}: {NAME_THE_COLUMNS}", first + 1, last + 1)
    }
}

fn cell(row: &[String], at: usize) -> Option<&str> {
    row.get(at).map(String::as_str).filter(|cell| !cell.is_empty())
}
