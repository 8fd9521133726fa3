//! Writes ids into JSON as strings, because JavaScript and jq round 64-bit numbers.

use arrow::array::{Array, AsArray, UInt64Array};
use arrow::datatypes::{FieldRef, UInt64Type};
use arrow::error::ArrowError;
use arrow::json::writer::{Encoder, EncoderFactory, EncoderOptions, NullableEncoder};

/// A float holds every whole number below this one.
const INEXACT_MIN: u64 = 1 << 53;

/// A `click_id` is always a string. A statement may rename it, so every unsigned number that a float would round is a
/// string too.
#[derive(Debug)]
pub(super) struct ExactIds;

struct Unsigned<'a> {
    numbers: &'a UInt64Array,
    is_click_id: bool,
}

impl EncoderFactory for ExactIds {
    fn make_default_encoder<'a>(
        &self,
        field: &'a FieldRef,
        array: &'a dyn Array,
        _: &'a EncoderOptions,
    ) -> Result<Option<NullableEncoder<'a>>, ArrowError> {
        let Some(numbers) = array.as_primitive_opt::<UInt64Type>() else { return Ok(None) };
        let encoder = Unsigned { numbers, is_click_id: field.name() == "click_id" };
        Ok(Some(NullableEncoder::new(Box::new(encoder), array.nulls().cloned())))
    }
}

impl Encoder for Unsigned<'_> {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        let number = self.numbers.value(row);
        let quote = if self.is_click_id || number >= INEXACT_MIN { "\"" } else { "" };
        out.extend(format!("{quote}{number}{quote}").bytes());
    }
}
