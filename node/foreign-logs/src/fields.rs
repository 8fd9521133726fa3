//! A row as fields, by the names that the log gives them.

use std::borrow::Cow;

use clicktally_proto::click::shared_id::is_no_value;

use crate::skip::{FieldFault, SkipReason};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FieldValue<'a> {
    /// No value: an empty text, `-` in an access log, `null` in JSON.
    Absent,
    Bytes(Cow<'a, [u8]>),
    /// A number of JSON that a float holds: good enough for a time, but not for an identity.
    Float(String),
    /// Matters only if the field is needed.
    Fault(FieldFault),
}

impl FieldValue<'_> {
    pub fn of(bytes: Cow<'_, [u8]>) -> FieldValue<'_> {
        if bytes.is_empty() { FieldValue::Absent } else { FieldValue::Bytes(bytes) }
    }

    /// A word such as `NULL` is absence too. Only a condition and `consent` see the word itself.
    pub(crate) fn meant(&self) -> &Self {
        if matches!(self, FieldValue::Bytes(bytes) if is_no_value(bytes)) { &FieldValue::Absent } else { self }
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Fields<'a> {
    values: Vec<(Cow<'a, str>, FieldValue<'a>)>,
    /// Why the row must be skipped even if its method and status are those of a click.
    pub(crate) objection: Option<SkipReason>,
    /// The remedy, if the server seems to have cut the request.
    pub(crate) cut: Option<&'static str>,
    /// The path with its scheme and host, if the server logged it so.
    pub(crate) absolute_path: Option<Vec<u8>>,
    /// The query of the request, if the row is from an access log.
    pub(crate) query: Option<Vec<u8>>,
}

impl<'a> Fields<'a> {
    pub fn push(&mut self, name: Cow<'a, str>, value: FieldValue<'a>) {
        self.values.push((name, value));
    }

    /// A repeated name becomes a fault of that field: no value of it is better than another.
    pub fn push_once(&mut self, name: Cow<'a, str>, value: FieldValue<'a>) {
        match self.values.iter_mut().find(|(known, _)| *known == name) {
            Some((_, known)) => *known = FieldValue::Fault(FieldFault::Repeated),
            None => self.values.push((name, value)),
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &FieldValue<'a>)> {
        self.values.iter().map(|(name, value)| (&**name, value))
    }

    pub fn has(&self, name: &str) -> bool {
        self.values.iter().any(|(known, _)| known == name)
    }

    /// The fields with this name in any ASCII case, and with any surrounding spaces.
    pub(crate) fn spellings(&self, name: &str) -> impl Iterator<Item = (&str, &FieldValue<'a>)> {
        self.iter().filter(move |(known, _)| known.trim_ascii().eq_ignore_ascii_case(name))
    }

    pub fn get(&self, name: &str) -> &FieldValue<'a> {
        self.values.iter().find(|(known, _)| known == name).map_or(&FieldValue::Absent, |(_, value)| value)
    }

    /// Empty if the field has no text.
    pub(crate) fn bytes(&self, name: &str) -> &[u8] {
        match self.get(name) {
            FieldValue::Bytes(bytes) => bytes,
            _ => &[],
        }
    }
}
