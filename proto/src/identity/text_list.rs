//! Many ids with their texts, in two allocations. A command carries thousands of texts, and a `String` for each one
//! cost more than checking it.

use std::borrow::Cow;
use std::fmt;

use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::id_text::TextId;

/// It is encoded, and shown, as a `Vec<TextId>` is.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct TextList {
    /// Each id, and the length of its text.
    ids: Vec<(u64, usize)>,
    /// One after the other.
    texts: String,
}

impl TextList {
    #[inline]
    pub fn push(&mut self, id: u64, text: &str) {
        self.ids.push((id, text.len()));
        self.texts.push_str(text);
    }

    pub fn len(&self) -> usize {
        self.ids.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Each id and its text, in the order in which they were added.
    #[inline]
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (u64, &str)> {
        let mut rest = self.texts.as_str();
        self.ids.iter().map(move |(id, length)| {
            let text;
            (text, rest) = rest.split_at(*length);
            (*id, text)
        })
    }
}

impl<'a> FromIterator<(u64, &'a str)> for TextList {
    fn from_iter<I: IntoIterator<Item = (u64, &'a str)>>(texts: I) -> TextList {
        let mut list = TextList::default();
        texts.into_iter().for_each(|(id, text)| list.push(id, text));
        list
    }
}

impl From<&[TextId]> for TextList {
    fn from(texts: &[TextId]) -> TextList {
        texts.iter().map(|TextId { id, text }| (*id, text.as_str())).collect()
    }
}

impl fmt::Debug for TextList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter().map(|(id, text)| TextId { id, text: text.to_owned() })).finish()
    }
}

/// A [`TextId`] that borrows its text where it can.
#[derive(Serialize, Deserialize)]
struct Item<'a> {
    id: u64,
    #[serde(borrow)]
    text: Cow<'a, str>,
}

impl Serialize for TextList {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter().map(|(id, text)| Item { id, text: text.into() }))
    }
}

impl<'de> Deserialize<'de> for TextList {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<TextList, D::Error> {
        deserializer.deserialize_seq(ListVisitor)
    }
}

struct ListVisitor;

impl<'de> Visitor<'de> for ListVisitor {
    type Value = TextList;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of ids with their texts")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<TextList, A::Error> {
        let mut list = TextList::default();
        while let Some(Item { id, text }) = items.next_element()? {
            list.push(id, &text);
        }
        Ok(list)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::codec;

    proptest! {
        #[test]
        fn it_is_encoded_and_shown_as_a_vec_is(texts in proptest::collection::vec(any::<(u64, String)>(), 0..9)) {
            let texts: Vec<TextId> = texts.into_iter().map(|(id, text)| TextId { id, text }).collect();
            let (list, frame) = (TextList::from(&texts[..]), codec::encode(&texts).unwrap());
            prop_assert_eq!(format!("{list:?}"), format!("{texts:?}"));
            prop_assert_eq!(&codec::encode(&list).unwrap(), &frame);
            prop_assert_eq!(codec::decode::<TextList>(&frame), Ok(list));
        }
    }
}
