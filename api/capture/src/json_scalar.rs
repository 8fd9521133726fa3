//! A JSON number or string. Ids, times and prices are accepted as either, because JavaScript cannot hold every 64-bit
//! number.

use std::fmt;

use clicktally_proto::identity::id_text::TextId;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer};
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ObjectBuilder, OneOfBuilder, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scalar {
    Number(serde_json::Number),
    Text(String),
}

impl PartialSchema for Scalar {
    fn schema() -> RefOr<Schema> {
        let form = |of: Type| ObjectBuilder::new().schema_type(of).build();
        OneOfBuilder::new().item(form(Type::Number)).item(form(Type::String)).into()
    }
}

impl ToSchema for Scalar {}

impl Scalar {
    /// The number as JSON prints it, or the text.
    pub fn into_text(self) -> String {
        match self {
            Scalar::Number(number) => number.to_string(),
            Scalar::Text(text) => text,
        }
    }
}

/// By hand, because budget checks read a thousand of them at once. An untagged enum tries one form after the other.
impl<'de> Deserialize<'de> for Scalar {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Scalar, D::Error> {
        struct NumberOrText;

        impl Visitor<'_> for NumberOrText {
            type Value = Scalar;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a number or a string")
            }

            fn visit_u64<E>(self, number: u64) -> Result<Scalar, E> {
                Ok(Scalar::Number(number.into()))
            }

            fn visit_i64<E>(self, number: i64) -> Result<Scalar, E> {
                Ok(Scalar::Number(number.into()))
            }

            fn visit_f64<E: serde::de::Error>(self, number: f64) -> Result<Scalar, E> {
                let number = serde_json::Number::from_f64(number);
                number.map(Scalar::Number).ok_or_else(|| E::custom("a number is not finite"))
            }

            fn visit_str<E>(self, text: &str) -> Result<Scalar, E> {
                Ok(Scalar::Text(text.to_owned()))
            }

            fn visit_string<E>(self, text: String) -> Result<Scalar, E> {
                Ok(Scalar::Text(text))
            }
        }

        deserializer.deserialize_any(NumberOrText)
    }
}

/// Reads the id of an ad, a campaign or an advertiser.
///
/// # Errors
/// Names the field, and says what is wrong.
pub fn text_id(field: &str, text: &str) -> Result<TextId, String> {
    TextId::of(text).map_err(|error| format!("{field} {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_that_names_nothing_is_refused_with_its_field() {
        assert_eq!(text_id("ad_id", "ad_456").map(|id| id.text), Ok("ad_456".to_owned()));
        assert_eq!(text_id("ad_id", ""), Err("ad_id must not be empty".to_owned()));
    }

    #[test]
    fn numbers_and_strings_read_the_same() {
        let numbers: Vec<Scalar> = serde_json::from_str(r#"[7, "7", 9007199254740993, -1.5, "\u0041"]"#).unwrap();
        let texts: Vec<String> = numbers.into_iter().map(Scalar::into_text).collect();
        assert_eq!(texts, ["7", "7", "9007199254740993", "-1.5", "A"]);
        assert!(serde_json::from_str::<Scalar>("[1]").is_err());
    }
}
