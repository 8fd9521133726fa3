//! The minutes of a query: `[from, to)`, aligned to minutes, from its parameters. Pure.

use clicktally_proto::event_time::{Minute, UnixMillis};

use super::filter::FILTERS;
use crate::request::range::{RANGE_MINUTES_MAX, RangeError, minute_of, up_to_a_month};
use crate::text_forms::query_parameters::{Parameters, refuse_unknown, whole_number};

/// `[from, to)`, never empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MinuteRange {
    pub from: Minute,
    pub to: Minute,
}

impl MinuteRange {
    pub fn minutes(self) -> impl Iterator<Item = Minute> {
        (self.from.0..self.to.0).map(Minute)
    }
}

/// `last_minutes=M` means the M full minutes before the current one.
pub fn parse_range(parameters: &Parameters, now_ms: UnixMillis) -> Result<MinuteRange, RangeError> {
    refuse_unknown(parameters, &[&["from", "to", "last_minutes", "complete"][..], &FILTERS].concat())?;
    let asked = ["from", "to", "last_minutes"].map(|name| parameters.contains_key(name));
    let range = match asked {
        [true, true, false] => MinuteRange { from: minute_of(parameters, "from")?, to: minute_of(parameters, "to")? },
        [false, false, true] => {
            let minutes = whole_number(parameters, "last_minutes", 1, RANGE_MINUTES_MAX)?;
            let to = Minute::of(now_ms);
            MinuteRange { from: Minute(to.0.saturating_sub(minutes)), to }
        }
        _ => return Err(RangeError::Form),
    };
    up_to_a_month(range.from.start_ms()..range.to.start_ms())?;
    Ok(range)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::text_forms::query_parameters::ParameterError;

    fn parsed(query: &[(&str, &str)]) -> Result<MinuteRange, RangeError> {
        let parameters = query.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        parse_range(&parameters, 600_500)
    }

    #[test]
    fn both_forms_name_full_minutes() {
        let expected = Ok(MinuteRange { from: Minute(8), to: Minute(10) });
        assert_eq!(parsed(&[("last_minutes", "2")]), expected);
        assert_eq!(parsed(&[("from", "480"), ("to", "1970-01-01T00:10:00Z")]), expected);
        let day = parsed(&[("from", "1970-01-02"), ("to", "1970-01-03")]);
        assert_eq!(day, Ok(MinuteRange { from: Minute(1_440), to: Minute(2_880) }));
    }

    #[test]
    fn what_is_wrong_is_named() {
        assert_eq!(parsed(&[]), Err(RangeError::Form));
        assert_eq!(parsed(&[("from", "0")]), Err(RangeError::Form));
        assert_eq!(parsed(&[("from", "0"), ("to", "61")]), Err(RangeError::PartialMinute("to")));
        assert_eq!(parsed(&[("from", "60"), ("to", "60")]), Err(RangeError::Empty));
        assert_eq!(parsed(&[("from", "0"), ("to", "2678460")]), Err(RangeError::TooLong));
        assert!(matches!(parsed(&[("last_minutes", "0")]), Err(RangeError::Parameter(ParameterError::Number { .. }))));
        assert!(matches!(
            parsed(&[("last_minutes", "1"), ("filter_colour", "red")]),
            Err(RangeError::Parameter(ParameterError::Unknown(..)))
        ));
    }

    proptest! {
        #[test]
        fn garbage_never_panics_and_a_range_is_never_empty(from in "[0-9T:Z.\\-]{0,25}", to in ".{0,25}", now_ms in any::<u64>()) {
            let parameters = Parameters::from([("from".to_owned(), from), ("to".to_owned(), to)]);
            if let Ok(range) = parse_range(&parameters, now_ms) {
                prop_assert!(range.from < range.to);
            }
        }
    }
}
