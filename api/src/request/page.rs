//! The one rule for pages: the parameters `limit` and `cursor`, and the cursor of the next page. Pure.
//!
//! A list reads one item more than its limit, to learn whether another page follows. Its answer has the cursor twice,
//! as `next_cursor` and `next`, because released clients read either. Each list chooses the text of its cursors.

use crate::text_forms::query_parameters::{ParameterError, Parameters, whole_number};

/// The range of `limit` on one route.
#[derive(Debug, Clone, Copy)]
pub struct Limit {
    pub default: u32,
    pub max: u32,
}

impl Limit {
    pub const STANDARD: Limit = Limit { default: 100, max: 1_000 };

    /// The most items of the page: from 1 to `max`.
    pub fn of(self, parameters: &Parameters) -> Result<u32, ParameterError> {
        whole_number(parameters, "limit", self.default, self.max)
    }
}

/// Where the page starts. `None` is the first page: the cursor is absent or empty.
pub fn read_cursor<Position>(
    parameters: &Parameters,
    parse: impl FnOnce(&str) -> Option<Position>,
) -> Result<Option<Position>, ParameterError> {
    let cursor = parameters.get("cursor").filter(|cursor| !cursor.is_empty());
    cursor.map(|cursor| parse(cursor).ok_or(ParameterError::Cursor)).transpose()
}

/// Cuts `found` to one page. Returns the cursor of the next page, if items were cut off.
pub fn cut_page<Item>(found: &mut Vec<Item>, limit: usize, cursor_of: impl FnOnce(&Item) -> String) -> Option<String> {
    let has_more = found.len() > limit;
    found.truncate(limit);
    found.last().filter(|_| has_more).map(cursor_of)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_a_cursor_only_if_another_one_follows() {
        for (mut found, next) in [(vec![8, 9], None), (vec![8, 9, 12], Some("9"))] {
            assert_eq!(cut_page(&mut found, 2, u8::to_string).as_deref(), next);
            assert_eq!(found, [8, 9]);
        }
    }

    #[test]
    fn an_empty_cursor_starts_the_list_and_a_foreign_one_is_refused() {
        let read = |text: &str| {
            read_cursor(&Parameters::from([("cursor".to_owned(), text.to_owned())]), |text| text.parse::<u8>().ok())
        };
        assert_eq!([read(""), read("7"), read("x")], [Ok(None), Ok(Some(7)), Err(ParameterError::Cursor)]);
    }
}
