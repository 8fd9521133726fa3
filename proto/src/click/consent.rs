//! What the field `consent` of a click or a conversion means.
//!
//! If the field is there at all, only a known yes keeps the person. So a word that this version does not know, an empty
//! value and `null` all count as a refusal.

use super::json_object::JsonObject;

/// Log files and query strings have no booleans. PostgreSQL exports `t` and `f`, and pandas `1.0` and `0.0`.
const GIVEN: [&str; 8] = ["true", "t", "1", "1.0", "yes", "y", "on", "granted"];
const REFUSED: [&str; 8] = ["false", "f", "0", "0.0", "no", "n", "off", "denied"];

/// `None` for a word that is neither a known yes nor a known no. Ignores ASCII case and surrounding spaces.
pub fn consent_word(word: &str) -> Option<bool> {
    let is_in = |words: [&str; 8]| words.iter().any(|known| known.eq_ignore_ascii_case(word.trim()));
    if is_in(REFUSED) { Some(false) } else { is_in(GIVEN).then_some(true) }
}

/// Whether this value of `consent`, as a word or as JSON, keeps the person.
pub fn is_given(value: &str) -> bool {
    consent_word(value.trim().trim_matches('"')) == Some(true)
}

/// Whether a field is `consent`. A refusal must hold in any ASCII case, and with surrounding spaces.
pub fn is_consent_name(name: &str) -> bool {
    name.len() >= "consent".len() && name.trim_ascii().eq_ignore_ascii_case("consent")
}

/// What all spellings of `consent` in one object say together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Consent {
    pub is_given: bool,
    /// Each value is a known yes or a known no.
    pub is_known: bool,
}

/// Replaces every spelling of `consent` by one field that is `true` or `false`. `None`: the object has no such field.
/// The attributes of a click have no room for a long value and leave out `null`, so they would lose such a refusal.
pub fn settle_consent(fields: &mut JsonObject<'_>) -> Option<Consent> {
    let words = fields.peek_all(is_consent_name).map(|value| consent_word(value.trim_matches('"')));
    let word = words.reduce(|one, other| Some(one? & other?))?;
    let consent = Consent { is_given: word == Some(true), is_known: word.is_some() };
    fields.remove_all(is_consent_name);
    fields.or_insert("consent", if consent.is_given { "true" } else { "false" });
    Some(consent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_yes_is_consent() {
        let settled =
            |json: &str| settle_consent(&mut JsonObject::read(json.as_bytes()).unwrap()).map(|found| found.is_given);
        for refusal in [r#"{"Consent": false}"#, r#"{" consent ": null}"#, r#"{"consent": true, "CONSENT": 0}"#] {
            assert_eq!(settled(refusal), Some(false), "{refusal}");
        }
        for yes in ["true", "1", "1.0", r#""t""#, r#"" Yes ""#, r#""GRANTED""#] {
            assert_eq!(settled(&format!(r#"{{"consent": {yes}}}"#)), Some(true), "{yes}");
        }
        for other in ["false", "null", "2", "[true]", r#""""#, r#""f""#, r#""NULL""#, r#""refused""#, r#""CPXxRf""#] {
            assert_eq!(settled(&format!(r#"{{"consent": {other}}}"#)), Some(false), "{other}");
        }
        assert_eq!(settled(r#"{"other": {"consent": false}}"#), None);
    }
}
