//! A JSON object as clicks are sent in, with one set of rules for every form of it: a body, an item of an array, a line
//! of NDJSON, and a record of the raw log.
//!
//! 1. A whole number that names something keeps its digits. A float would make two large ids equal.
//! 2. `null` means that the field is absent. Only `consent` differs: there it is a refusal.
//! 3. A field that occurs twice is refused: producers and readers differ in which of the two counts.
//! 4. An error names its field. What is wrong in one object never concerns another one.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, Visitor};
use serde_json::value::RawValue;
use smallvec::SmallVec;
use thiserror::Error;

/// The most of a name or of a reason that an error repeats: both may come from outside.
const CHARS_SHOWN: usize = 200;

/// Why an object, or one of its fields, cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum JsonError {
    #[error("it must be one JSON object: {0}")]
    NotAnObject(String),
    #[error("{0} occurs twice: send each field once")]
    Twice(String),
    #[error("{field} cannot be read: {reason}")]
    Unreadable { field: String, reason: String },
    #[error("{field} must be {expected}")]
    Unexpected { field: &'static str, expected: &'static str },
    #[error("{other} is another name of {field}: send one of them")]
    SentTwice { field: &'static str, other: &'static str },
}

impl JsonError {
    /// The field that is wrong. `None`: the text is not an object.
    pub fn field(&self) -> Option<&str> {
        match self {
            JsonError::NotAnObject(_) => None,
            JsonError::Twice(field) | JsonError::Unreadable { field, .. } => Some(field),
            JsonError::SentTwice { other, .. } => Some(other),
            JsonError::Unexpected { field, .. } => Some(field),
        }
    }
}

/// How many fields that this version does not know a click may have, and their bytes as JSON.
pub const OTHER_FIELDS_MAX: usize = 16;
pub const OTHER_BYTES_MAX: usize = 1_024;
/// What a field takes besides its name and its value.
const FIELD_MARKS: &str = ",\"\":";

/// Fields that this version does not know. They are kept, so that a producer may send a field before we read it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OtherFields<'a> {
    pub names: SmallVec<[Cow<'a, str>; 2]>,
    /// One object with all of them, or nothing.
    pub json: String,
    /// The first field for which there was no room.
    pub too_many: Option<String>,
}

/// The fields of one object, which are taken one by one. A value is parsed when it is taken.
#[derive(Debug, Default)]
pub struct JsonObject<'a> {
    /// `None` for `null`, and once the value is taken.
    fields: SmallVec<[(Cow<'a, str>, Option<&'a str>); 16]>,
}

/// A value is borrowed from its object, unless it has an escape.
pub type Taken<'a> = Result<Option<Cow<'a, str>>, JsonError>;

/// A click has fewer fields. So many are searched one by one for a name that occurs twice.
const FIELDS_COMPARED_MAX: usize = 24;

impl<'a> JsonObject<'a> {
    /// # Errors
    /// The text is not one object, a field occurs twice, or a value is not JSON.
    pub fn read(json: &'a [u8]) -> Result<JsonObject<'a>, JsonError> {
        // One check of the whole text is cheaper than one of each value. The second reader finds what is wrong.
        match std::str::from_utf8(json) {
            Ok(text) => JsonObject::read_by(serde_json::Deserializer::from_str(text)),
            Err(_) => JsonObject::read_by(serde_json::Deserializer::from_slice(json)),
        }
    }

    fn read_by(
        mut reader: serde_json::Deserializer<impl serde_json::de::Read<'a>>,
    ) -> Result<JsonObject<'a>, JsonError> {
        let mut object = JsonObject::default();
        let mut collect = Collect { into: &mut object, further_names: BTreeSet::new(), reading: None, is_twice: false };
        let read = (&mut collect).deserialize(&mut reader).and_then(|()| reader.end());
        let (reading, is_twice) = (collect.reading.take(), collect.is_twice);
        match (read, reading) {
            (Ok(()), _) => Ok(object),
            (Err(_), Some(field)) if is_twice => Err(JsonError::Twice(shown(&field))),
            (Err(error), Some(field)) => Err(unreadable(&field, &error)),
            (Err(error), None) => Err(JsonError::NotAnObject(shown(&error.to_string()))),
        }
    }

    /// A text.
    pub fn text(&mut self, field: &'static str) -> Taken<'a> {
        self.taken(field, "a string", |raw| raw.starts_with('"').then(|| unquoted(field, raw)))
    }

    /// A text, or a whole number as its exact digits: what names a thing.
    pub fn name(&mut self, field: &'static str) -> Taken<'a> {
        self.taken(field, "a string, or a whole number in plain digits", |raw| match is_whole(raw) {
            true => Some(Ok(raw.into())),
            false => raw.starts_with('"').then(|| unquoted(field, raw)),
        })
    }

    /// A number as the shortest decimal of its value, or a text: what measures a thing. Some languages write 0.1 as
    /// 0.10000000000000001.
    pub fn measure(&mut self, field: &'static str) -> Taken<'a> {
        self.taken(field, "a number or a string", |raw| match raw.as_bytes().first() {
            Some(b'"') => Some(unquoted(field, raw)),
            // Such a number is its own shortest decimal.
            Some(b'1'..=b'9') if raw.len() < 19 && is_whole(raw) => Some(Ok(raw.into())),
            Some(b'0'..=b'9') if is_shortest_fraction(raw) => Some(Ok(raw.into())),
            Some(b'-' | b'0'..=b'9') => {
                Some(parsed(field, raw).map(|number: serde_json::Number| number.to_string().into()))
            }
            _ => None,
        })
    }

    /// A whole number, or a string of its digits. `expected` names the range of the type.
    pub fn whole<T: FromStr>(&mut self, field: &'static str, expected: &'static str) -> Result<Option<T>, JsonError> {
        let digits = match self.name(field) {
            Err(JsonError::Unexpected { field, .. }) => return Err(JsonError::Unexpected { field, expected }),
            digits => digits?,
        };
        let Some(digits) = digits else { return Ok(None) };
        match digits.parse().ok().filter(|_| is_whole(&digits)) {
            Some(number) => Ok(Some(number)),
            None => Err(JsonError::Unexpected { field, expected }),
        }
    }

    /// An array of bytes, or a text for its own bytes.
    pub fn bytes(&mut self, field: &'static str) -> Result<Option<Vec<u8>>, JsonError> {
        self.taken(field, "a string, or an array of numbers from 0 to 255", |raw| match raw.as_bytes().first() {
            Some(b'"') => Some(unquoted(field, raw).map(|text| text.into_owned().into_bytes())),
            Some(b'[') => serde_json::from_str(raw).ok().map(Ok),
            _ => None,
        })
    }

    /// Takes a field that came under another name as if it had come under its own.
    ///
    /// # Errors
    /// It came under both.
    pub fn rename(&mut self, other: &'static str, field: &'static str) -> Result<(), JsonError> {
        let Some(value) = self.take(other) else { return Ok(()) };
        if self.take(field).is_some() {
            return Err(JsonError::SentTwice { field, other });
        }
        self.fields.push((field.into(), Some(value)));
        Ok(())
    }

    /// Adds a field unless the object has it, even as `null`. `json` must be one valid JSON value.
    pub fn or_insert(&mut self, field: &'static str, json: &'a str) {
        if !self.has(field) {
            self.fields.push((field.into(), Some(json)));
        }
    }

    /// Adds a field, or replaces its value. `json` must be one valid JSON value.
    pub fn set(&mut self, field: &'static str, json: &'a str) {
        self.fields.retain(|(name, _)| name != field);
        self.fields.push((field.into(), Some(json)));
    }

    /// Also if the field is `null`, or was taken.
    pub fn has(&self, field: &str) -> bool {
        self.fields.iter().any(|(name, _)| name == field)
    }

    /// The JSON of a value that stays among the [`JsonObject::others`].
    pub fn peek(&self, field: &str) -> Option<&'a str> {
        self.fields.iter().find(|(name, _)| name == field)?.1
    }

    /// The JSON of each field whose name `is_meant`. A value that was taken is `null`.
    pub fn peek_all(&self, is_meant: impl Fn(&str) -> bool) -> impl Iterator<Item = &str> {
        self.fields.iter().filter(move |(name, _)| is_meant(name)).map(|(_, value)| value.unwrap_or("null"))
    }

    pub fn remove_all(&mut self, is_meant: impl Fn(&str) -> bool) {
        self.fields.retain(|(name, _)| !is_meant(name));
    }

    /// The fields with a value that nothing has taken, as far as a click may keep them.
    pub fn others(self) -> OtherFields<'a> {
        self.others_with(|_| false, None)
    }

    /// As [`JsonObject::others`]. A field that `is_needed` has room, whatever the other fields take. `replaced` names a field,
    /// and the JSON that is kept in place of its value.
    pub fn others_with(mut self, is_needed: impl Fn(&str) -> bool, replaced: Option<(&str, &str)>) -> OtherFields<'a> {
        self.fields.retain(|(_, value)| value.is_some());
        let other_value = |field: &str| replaced.filter(|(name, _)| *name == field).map(|(_, json)| json);
        let mut reserved =
            self.fields.iter().filter(|(field, _)| is_needed(field)).fold((0, 0), |(count, bytes), (field, value)| {
                (count + 1, bytes + field.len() + other_value(field).or(*value).map_or(0, str::len) + FIELD_MARKS.len())
            });
        self.fields.sort_unstable();
        let bytes: usize = self.fields.iter().map(|(field, value)| field.len() + value.map_or(0, str::len) + 5).sum();
        let mut others =
            OtherFields { json: String::with_capacity(bytes.min(OTHER_BYTES_MAX)), ..OtherFields::default() };
        for (field, value) in self.fields.into_iter().filter_map(|(field, value)| Some((field, value?))) {
            let value = other_value(&field).unwrap_or(value);
            // A name that is borrowed had no escape, so it needs none.
            let escaped = matches!(field, Cow::Owned(_)).then(|| serde_json::Value::from(field.as_ref()).to_string());
            let written = escaped.as_deref().map_or(["\"", &field, "\":", value], |name| ["", name, ":", value]);
            let bytes = others.json.len() + written.map(str::len).iter().sum::<usize>();
            if is_needed(&field) {
                reserved = (reserved.0 - 1, reserved.1 - field.len() - value.len() - FIELD_MARKS.len());
            }
            let has_room = others.names.len() + reserved.0 < OTHER_FIELDS_MAX && bytes + reserved.1 < OTHER_BYTES_MAX;
            if !has_room {
                others.too_many.get_or_insert_with(|| shown(&field));
                continue;
            }
            others.json.push(if others.names.is_empty() { '{' } else { ',' });
            others.json.extend(written);
            others.names.push(field);
        }
        if !others.names.is_empty() {
            others.json.push('}');
        }
        others
    }

    fn take(&mut self, field: &str) -> Option<&'a str> {
        self.fields.iter_mut().find(|(name, value)| value.is_some() && name == field)?.1.take()
    }

    /// `read` gives `None` for a value of another type than expected.
    fn taken<T>(
        &mut self,
        field: &'static str,
        expected: &'static str,
        read: impl FnOnce(&'a str) -> Option<Result<T, JsonError>>,
    ) -> Result<Option<T>, JsonError> {
        let Some(raw) = self.take(field) else { return Ok(None) };
        read(raw).unwrap_or(Err(JsonError::Unexpected { field, expected })).map(Some)
    }
}

/// A whole number as JSON writes it without fraction and exponent.
fn is_whole(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
}

/// A float keeps 15 digits, and is written with an exponent only if it is very small.
fn is_shortest_fraction(raw: &str) -> bool {
    let is_plain = raw.split_once('.').is_some_and(|(whole, fraction)| is_whole(whole) && is_whole(fraction));
    is_plain && raw.len() <= 16 && !raw.ends_with('0') && !raw.starts_with("0.000")
}

/// `raw` is a string of JSON, whose syntax was checked when the object was read.
fn unquoted<'a>(field: &str, raw: &'a str) -> Result<Cow<'a, str>, JsonError> {
    if raw.contains('\\') { parsed(field, raw).map(Cow::Owned) } else { Ok(raw[1..raw.len() - 1].into()) }
}

fn parsed<'a, T: Deserialize<'a>>(field: &str, raw: &'a str) -> Result<T, JsonError> {
    serde_json::from_str(raw).map_err(|error| unreadable(field, &error))
}

/// Without the position, which counts from the beginning of this value only.
fn unreadable(field: &str, error: &serde_json::Error) -> JsonError {
    let reason = error.to_string();
    let reason = reason.rsplit_once(" at line ").map_or(reason.as_str(), |(reason, _)| reason);
    JsonError::Unreadable { field: shown(field), reason: shown(reason) }
}

fn shown(text: &str) -> String {
    text.chars().take(CHARS_SHOWN).collect()
}

#[derive(Deserialize)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

/// Reads the fields of an object, and remembers which one it is reading.
struct Collect<'b, 'a> {
    into: &'b mut JsonObject<'a>,
    /// The names behind the first [`FIELDS_COMPARED_MAX`], so that a hostile object takes no quadratic time.
    further_names: BTreeSet<Cow<'a, str>>,
    reading: Option<Cow<'a, str>>,
    is_twice: bool,
}

impl<'a> DeserializeSeed<'a> for &mut Collect<'_, 'a> {
    type Value = ();

    fn deserialize<D: Deserializer<'a>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'a> Visitor<'a> for &mut Collect<'_, 'a> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<(), M::Error> {
        while let Some(Key(key)) = map.next_key()? {
            self.reading = Some(key.clone());
            let fields = &mut self.into.fields;
            self.is_twice = fields.iter().take(FIELDS_COMPARED_MAX).any(|(name, _)| *name == key)
                || (fields.len() >= FIELDS_COMPARED_MAX && !self.further_names.insert(key.clone()));
            if self.is_twice {
                return Err(M::Error::custom("a field occurs twice"));
            }
            let value: &'a RawValue = map.next_value()?;
            fields.push((key, Some(value.get()).filter(|raw| *raw != "null")));
            self.reading = None;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn name_in(json: &str) -> Result<Option<String>, JsonError> {
        Ok(JsonObject::read(json.as_bytes())?.name("id")?.map(Cow::into_owned))
    }

    #[test]
    fn a_field_that_occurs_twice_is_found_among_any_number_of_others() {
        let fields: Vec<String> = (0..2 * FIELDS_COMPARED_MAX).map(|number| format!(r#""f{number}":null"#)).collect();
        assert!(JsonObject::read(format!("{{{}}}", fields.join(",")).as_bytes()).is_ok());
        for count in 1..=fields.len() {
            for repeated in 0..count {
                let json = format!("{{{},{}}}", fields[..count].join(","), fields[repeated]);
                assert_eq!(JsonObject::read(json.as_bytes()).err(), Some(JsonError::Twice(format!("f{repeated}"))));
            }
        }
    }

    #[test]
    fn a_whole_number_that_names_something_keeps_every_digit() {
        for digits in ["7", "-7", "18446744073709551616", "18446744073709551617", "123456789012345678901234567890"] {
            assert_eq!(name_in(&format!(r#"{{"id": {digits}}}"#)), Ok(Some(digits.to_owned())));
            assert_eq!(name_in(&format!(r#"{{"id": "{digits}"}}"#)), Ok(Some(digits.to_owned())));
        }
        for refused in ["1.5", "1e3", "18446744073709551617.0", "true", "[1]", "{}"] {
            let error = name_in(&format!(r#"{{"id": {refused}}}"#)).unwrap_err();
            assert_eq!(error.to_string(), "id must be a string, or a whole number in plain digits", "{refused}");
        }
    }

    #[test]
    fn null_is_absence_and_a_repeated_field_is_refused() {
        assert_eq!(name_in(r#"{"id": null, "other": null}"#), Ok(None));
        assert_eq!(JsonObject::read(br#"{"other": null}"#).unwrap().others(), OtherFields::default());
        for twice in [r#"{"id": 1, "id": 1}"#, r#"{"id": null, "id": 1}"#, r#"{"id": 1, "\u0069d": [}"#] {
            assert_eq!(name_in(twice), Err(JsonError::Twice("id".to_owned())), "{twice}");
        }
    }

    #[test]
    fn a_field_may_have_two_names_and_comes_under_one() {
        let renamed = |json: &'static str| {
            let mut object = JsonObject::read(json.as_bytes())?;
            object.rename("ip", "ip_address")?;
            object.text("ip_address")
        };
        for one in [r#"{"ip": "::1"}"#, r#"{"ip_address": "::1"}"#, r#"{"ip": "::1", "ip_address": null}"#] {
            assert_eq!(renamed(one), Ok(Some("::1".into())), "{one}");
        }
        let both = renamed(r#"{"ip": "::1", "ip_address": "::1"}"#).unwrap_err();
        assert_eq!(both.to_string(), "ip is another name of ip_address: send one of them");
    }

    #[test]
    fn fields_that_nobody_takes_are_kept_as_they_came_and_bounded() {
        fn others(json: &str) -> OtherFields<'_> {
            JsonObject::read(json.as_bytes()).unwrap().others()
        }
        let two = others(r#"{"b": {"c": [1.50]}, "a\"": "x", "gone": null}"#);
        assert_eq!(two.json, r#"{"a\"":"x","b":{"c": [1.50]}}"#);
        assert_eq!((two.names.join(" "), two.too_many), ("a\" b".to_owned(), None));
        let fields: Vec<String> = (0..=OTHER_FIELDS_MAX).map(|n| format!("\"f{n:02}\": 1")).collect();
        let many = format!("{{{}}}", fields.join(","));
        let many = others(&many);
        assert_eq!((many.names.len(), many.too_many.as_deref()), (OTHER_FIELDS_MAX, Some("f16")));
        let long = format!(r#"{{"a": "{}", "b": 1}}"#, "x".repeat(OTHER_BYTES_MAX));
        let long = others(&long);
        assert_eq!((long.json.as_str(), long.too_many.as_deref()), (r#"{"b":1}"#, Some("a")));
    }

    #[test]
    fn what_cannot_be_read_names_its_field() {
        let cases: [(&[u8], &str); 4] = [
            (br#"{"a": 1, "id": "\ud800"}"#, "id cannot be read: unexpected end of hex escape"),
            (b"{\"id\": \"\xff\"}", "id cannot be read: invalid unicode code point"),
            (br#"{"id": tru}"#, "id cannot be read: expected ident"),
            (br#"{"id" 1}"#, "id cannot be read: expected `:`"),
        ];
        for (json, expected) in cases {
            let error = JsonObject::read(json).and_then(|mut object| object.name("id")).unwrap_err();
            assert_eq!((error.to_string().as_str(), error.field()), (expected, Some("id")));
        }
        for none in ["", "7", "[]", "{", "{}{}", "{\"a\": 1}]"] {
            let error = JsonObject::read(none.as_bytes()).map(drop).unwrap_err();
            assert!(matches!(error, JsonError::NotAnObject(_)) && error.field().is_none(), "{none}: {error}");
        }
    }

    #[test]
    fn numbers_that_measure_are_within_their_range() {
        let measure = |json: &'static str| JsonObject::read(json.as_bytes()).unwrap().measure("n");
        assert_eq!(measure(r#"{"n": 0.10000000000000001}"#), Ok(Some("0.1".into())));
        assert_eq!(measure(r#"{"n": "0.10"}"#), Ok(Some("0.10".into())));
        assert_eq!(measure(r#"{"n": 1e999}"#).unwrap_err().to_string(), "n cannot be read: number out of range");
        let whole = |json: &str| JsonObject::read(json.as_bytes()).unwrap().whole::<u32>("n", "from 0 to 9");
        assert_eq!((whole(r#"{"n": 4294967295}"#), whole(r#"{"n": "7"}"#)), (Ok(Some(u32::MAX)), Ok(Some(7))));
        for refused in [r#"{"n": 4294967296}"#, r#"{"n": "+7"}"#, r#"{"n": -1}"#, r#"{"n": 1.0}"#, r#"{"n": ""}"#] {
            assert_eq!(whole(refused).unwrap_err().to_string(), "n must be from 0 to 9", "{refused}");
        }
    }

    proptest! {
        #[test]
        fn a_fraction_that_is_borrowed_reads_as_its_float_does(raw in "(0|[1-9][0-9]{0,9})\\.0{0,5}[0-9]{1,9}") {
            let json = format!(r#"{{"n": {raw}}}"#);
            let read = JsonObject::read(json.as_bytes()).unwrap().measure("n").unwrap().unwrap();
            prop_assert_eq!(read, raw.parse::<serde_json::Number>().unwrap().to_string());
        }

        #[test]
        fn garbage_never_panics(json in proptest::collection::vec(any::<u8>(), 0..100), looks_like in "[{}\\[\\]\":,0-9a-z\\\\ ]{0,60}") {
            for json in [json.as_slice(), looks_like.as_bytes()] {
                if let Ok(mut object) = JsonObject::read(json) {
                    let _ = (object.name("a"), object.measure("b"), object.bytes("c"));
                }
            }
        }
    }

    #[test]
    fn a_text_without_an_escape_is_checked_all_the_same() {
        for wrong in [&b"{\"a\": \"\x01\"}"[..], b"{\"a\": \"\xff\"}"] {
            assert!(JsonObject::read(wrong).and_then(|mut object| object.text("a")).is_err());
        }
    }
}
