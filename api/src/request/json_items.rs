//! Cuts a body into JSON items: one object, an array of objects, or one object per line (NDJSON).
//!
//! The items are not read here, so that a byte that is wrong in one of them refuses no other one.

use axum::http::{HeaderMap, header};
use thiserror::Error;

use crate::problem::{Problem, ProblemKind};

/// Why a body cannot be cut.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BodyError {
    #[error("the body is empty: send one object, an array of objects, or one object per line")]
    Empty,
    #[error("the array does not end: item {0} (counted from 0) has a string or a bracket that is not closed")]
    Unclosed(usize),
    #[error("the body has data after the array: send one array, or one object per line")]
    BehindArray,
    #[error("more than {0} items: split the request")]
    TooMany(usize),
}

impl From<BodyError> for Problem {
    fn from(error: BodyError) -> Problem {
        let kind = match error {
            BodyError::TooMany(_) => ProblemKind::BodyTooLarge,
            BodyError::Empty | BodyError::Unclosed(_) | BodyError::BehindArray => ProblemKind::InvalidRequest,
        };
        Problem::new(kind, error.to_string())
    }
}

pub fn is_ndjson(headers: &HeaderMap) -> bool {
    let value = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or("");
    let begins = |known: &str| value.get(..known.len()).is_some_and(|start| start.eq_ignore_ascii_case(known));
    ["application/x-ndjson", "application/ndjson", "application/jsonl"].into_iter().any(begins)
}

/// `declared_ndjson`: the content type names NDJSON. Otherwise the first byte decides; an object followed by another
/// one is NDJSON, too.
pub fn cut_items(body: &[u8], declared_ndjson: bool, items_max: usize) -> Result<Vec<&[u8]>, BodyError> {
    let body = body.trim_ascii();
    match body.first() {
        None => Err(BodyError::Empty),
        Some(b'[') if !declared_ndjson => array_items(body, items_max),
        // One object may be spread over several lines.
        Some(b'{') if !declared_ndjson && value_end(body) == Some(body.len()) => Ok(vec![body]),
        Some(_) => lines(body, items_max),
    }
}

fn lines(body: &[u8], items_max: usize) -> Result<Vec<&[u8]>, BodyError> {
    let ends = memchr::memchr_iter(b'\n', body).chain([body.len()]);
    let lines = ends.scan(0, |start, end| Some(body[std::mem::replace(start, end + 1)..end].trim_ascii()));
    let lines = lines.filter(|line| !line.is_empty());
    let items: Vec<&[u8]> = lines.take(items_max + 1).collect();
    if items.len() > items_max { Err(BodyError::TooMany(items_max)) } else { Ok(items) }
}

/// What is between the commas of an array, whether it is JSON or not.
fn array_items(array: &[u8], items_max: usize) -> Result<Vec<&[u8]>, BodyError> {
    let mut items: Vec<&[u8]> = Vec::new();
    let (mut start, mut at) = (1, 1);
    while let Some(&byte) = array.get(at) {
        if matches!(byte, b',' | b']') {
            let item = array[start..at].trim_ascii();
            let is_empty_array = byte == b']' && items.is_empty() && item.is_empty();
            if is_empty_array {
                return Err(BodyError::Empty);
            }
            if items.len() == items_max {
                return Err(BodyError::TooMany(items_max));
            }
            items.push(item);
            start = at + 1;
            if byte == b']' {
                return if start == array.len() { Ok(items) } else { Err(BodyError::BehindArray) };
            }
        }
        let Some(length) = value_end(&array[at..]) else { break };
        at += length;
    }
    Err(BodyError::Unclosed(items.len()))
}

/// Where the string, object or array at the beginning of `text` ends; behind any other byte. `None`: it is not closed.
/// Only ASCII bytes matter, and no byte of a longer UTF-8 character is one.
fn value_end(text: &[u8]) -> Option<usize> {
    let (mut bytes, mut depth) = (text.iter(), 0_usize);
    loop {
        match bytes.next()? {
            b'"' => {
                while bytes.find(|byte| matches!(byte, b'"' | b'\\'))? == &b'\\' {
                    bytes.next()?;
                }
            }
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth == 0 {
            return Some(text.len() - bytes.len());
        }
    }
}
