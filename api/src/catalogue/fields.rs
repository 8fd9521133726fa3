//! What the requests about campaigns, ads and advertisers have in common: ids, names, amounts and pages. Pure.

use clicktally_capture::json_scalar::{Scalar, text_id};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::limits::NAME_BYTES_MAX;
use clicktally_proto::money::{Currency, Micros};

use crate::problem::Problem;
use crate::request::page::{Limit, read_cursor};
use crate::text_forms::money_body::MoneyBody;
use crate::text_forms::query_parameters::{Parameters, refuse_unknown};

/// How many entries a look at a replica passes by at most, in search of those of one advertiser. In between, the
/// replica goes on.
pub(super) const PASSED_MAX: usize = 10_000;

/// How often a PATCH is merged while other edits come in between. In each round at least one of them succeeds.
pub(super) const PATCHES_TRIED_MAX: u32 = 16;

/// Makes a refusal that names `field` from the reason of a check.
pub(super) fn invalid(field: &'static str) -> impl Fn(String) -> Problem {
    move |detail| Problem::invalid(detail).at(field)
}

/// An amount from 0 to `max`.
pub(super) fn bounded_amount(field: &str, money: MoneyBody, max: Micros) -> Result<Micros, Problem> {
    let detail = match money.amount_micros.to_i64() {
        Some(..0) => format!("the {} must not be negative", in_words(field)),
        Some(micros) if micros <= max => return Ok(micros),
        _ => format!("the {} must be at most {}", in_words(field), in_units(max, money.currency)),
    };
    Err(Problem::invalid(detail).at(field))
}

/// The path of a field as people say it, such as "daily budget".
pub(super) fn in_words(field: &str) -> String {
    match field.trim_start_matches("delivery.") {
        "begins_at" => "beginning".to_owned(),
        "ends_at" => "end".to_owned(),
        "effective_from" => "start of the terms".to_owned(),
        name => name.replace('_', " "),
    }
}

/// An amount that is not negative, as `12.50 EUR`.
pub(crate) fn in_units(micros: Micros, currency: Currency) -> String {
    let decimals = format!("{:06}", micros % 1_000_000);
    format!("{}.{:0<2} {currency}", micros / 1_000_000, decimals.trim_end_matches('0'))
}

/// The id of what is created or replaced. With PUT it is in the path, and may be in the body as well.
///
/// # Errors
/// Names the field, and says what is wrong.
pub(super) fn own_id(field: &str, path: Option<TextId>, body: Option<Scalar>) -> Result<TextId, String> {
    let body = body.map(|id| text_id(field, &id.into_text())).transpose()?;
    match (path, body) {
        (Some(path), Some(body)) if path != body => Err(format!("{field} differs from the path")),
        (None, Some(id)) if !fits_a_path(field, &id.text) => {
            Err(format!("{field} '{}' cannot be asked for in the path of a URL: choose another id", id.text))
        }
        (Some(id), _) | (None, Some(id)) => Ok(id),
        (None, None) => Err(format!("{field} is missing")),
    }
}

/// HTTP clients remove `.` and `..` from a path, and two paths below `/v1/ads` are other operations.
fn fits_a_path(field: &str, id: &str) -> bool {
    !matches!((field, id), (_, "." | "..") | ("ad_id", "top_k" | "popular_ads"))
}

/// # Errors
/// Says what is wrong with the name.
pub(super) fn own_name(name: Option<String>) -> Result<String, String> {
    printable("name", name.unwrap_or_default())
}

/// # Errors
/// Names the field, and says what is wrong with its text.
pub(super) fn printable(field: &str, name: String) -> Result<String, String> {
    if name.len() > NAME_BYTES_MAX {
        return Err(format!("{field} is longer than {NAME_BYTES_MAX} bytes"));
    }
    // PostgreSQL refuses U+0000, and reports and invoices print names.
    if name.chars().any(char::is_control) {
        return Err(format!("{field} contains a control character, such as a line break or U+0000: remove it"));
    }
    Ok(name)
}

/// Which part of a list is asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PageRequest {
    /// The last id of the previous page; 0 for the first page.
    pub(super) after: u64,
    pub(super) limit: usize,
}

impl PageRequest {
    pub(super) const ALL: PageRequest = PageRequest { after: 0, limit: usize::MAX };

    pub(crate) fn of(parameters: &Parameters) -> Result<PageRequest, Problem> {
        refuse_unknown(parameters, &["cursor", "limit"])?;
        let limit = Limit::STANDARD.of(parameters)? as usize;
        let after = read_cursor(parameters, |cursor| cursor.parse::<u64>().ok())?;
        Ok(PageRequest { after: after.unwrap_or(0), limit })
    }

    /// How many items to look for: one more than the page holds tells whether there is another page.
    pub(super) fn items_wanted(self) -> usize {
        self.limit.saturating_add(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_is_that_of_the_path_or_of_the_body_or_of_both() {
        let of = |path: Option<&str>, body: Option<&str>| {
            let path = path.map(|id| TextId::of(id).unwrap());
            own_id("ad_id", path, body.map(|id| Scalar::Text(id.to_owned()))).map(|id| id.written())
        };
        for (path, body) in [(Some("a"), None), (None, Some("a")), (Some("a"), Some("a"))] {
            assert_eq!(of(path, body), Ok("a".to_owned()));
        }
        assert_eq!(of(Some("a"), Some("b")), Err("ad_id differs from the path".to_owned()));
        for id in [".", "..", "top_k", "popular_ads"] {
            assert!(of(None, Some(id)).unwrap_err().contains("choose another id"), "{id}");
            assert_eq!(of(Some(id), Some(id)), Ok(id.to_owned()), "a path has held it");
        }
        assert_eq!(of(None, None), Err("ad_id is missing".to_owned()));
    }
}
