//! The strings behind hashed ids. With them every replica can answer with the ids that users wrote, and two strings
//! with the same hash are never counted as one.
//!
//! String ids of the catalogue are kept for ever. String ids of clicks are kept while minutes of their span are in
//! memory, and the shards send them again for the next span.

mod part;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use clicktally_proto::command::Rejection;
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::id_text::{TextId, TextSpan, id_of, is_of_text};
use clicktally_proto::identity::text_list::TextList;
use clicktally_proto::radix_sort;
use foldhash::fast::FixedState;

use self::part::{PARTS, Part, part_of};
use crate::check::{BrokenInvariant, require};
use crate::head::{Field, HeadError, HeadReader, HeadWriter, Tag};

/// Number of string ids. The strings themselves are in snapshot chunks of their own.
const TEXTS: Field<u64> = Field { tag: Tag::Texts, before: u64::default };

/// Maximum number of string ids in one group. For further ids, answers show the decimal digits.
pub const TEXTS_MAX: u64 = 4_000_000;
/// Memory charged for each string id in addition to its length.
const TEXT_BYTES: u64 = 64;

/// An id and its text.
type Named<'a> = (u64, &'a str);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IdTexts {
    /// The string ids by span. The catalogue's string ids are under `None`.
    tables: BTreeMap<Option<TextSpan>, Table>,
    /// Number of string ids, as stored in the snapshot head.
    count: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Table {
    parts: Vec<Arc<Part>>,
    charge: TextCharge,
}

impl Default for Table {
    fn default() -> Table {
        Table { parts: vec![Arc::default(); PARTS], charge: TextCharge::default() }
    }
}

/// The charge of all texts, by the rule of [`crate::limits`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TextCharge {
    pub texts: u64,
    /// The bytes of the texts themselves.
    pub text_bytes: u64,
}

impl TextCharge {
    pub fn bytes(self) -> u64 {
        self.texts * TEXT_BYTES + self.text_bytes
    }

    fn add(&mut self, text: &str) {
        self.texts += 1;
        self.text_bytes += text.len() as u64;
    }
}

impl Table {
    #[inline]
    fn get(&self, id: u64) -> Option<&str> {
        self.parts[part_of(id)].get(id)
    }

    /// Inserts a non-empty list of strings that all belong to one part. Stops and returns false at an id that already
    /// has a string.
    fn insert(&mut self, texts: &[Named<'_>]) -> bool {
        let part = Arc::make_mut(&mut self.parts[part_of(texts[0].0)]);
        for (id, text) in texts {
            if !part.insert(*id, text) {
                return false;
            }
            self.charge.add(text);
        }
        true
    }
}

/// Sorts the strings by part, to avoid cache and TLB misses. The sort is stable.
fn by_part(texts: &TextList) -> Vec<Named<'_>> {
    let texts: Vec<Named<'_>> = texts.iter().collect();
    let mut order: Vec<u64> = (0_u64..).zip(&texts).map(|(at, (id, _))| (part_of(*id) as u64) << 32 | at).collect();
    radix_sort::sort_by_key(&mut order, |key| key);
    order.into_iter().map(|key| texts[key as u32 as usize]).collect()
}

fn is_same_part(one: &Named<'_>, other: &Named<'_>) -> bool {
    part_of(one.0) == part_of(other.0)
}

impl IdTexts {
    /// Looks a string id up in all tables, newest span first.
    pub fn get(&self, id: u64) -> Option<&str> {
        self.tables.values().rev().find_map(|table| table.get(id))
    }

    pub(crate) fn charge(&self) -> TextCharge {
        let mut charge = TextCharge::default();
        for table in self.tables.values() {
            charge.texts += table.charge.texts;
            charge.text_bytes += table.charge.text_bytes;
        }
        charge
    }

    /// Stores the strings atomically: a rejection stores none. Returns whether any of them is new.
    pub(crate) fn keep(&mut self, span: Option<TextSpan>, texts: &TextList) -> Result<bool, Rejection> {
        // Filter out known strings first, so that a part which a snapshot shares is copied only for a new string.
        let new = self.new_among(span, &by_part(texts))?;
        let added = new.len() as u64;
        if self.count + added > TEXTS_MAX {
            return Err(Rejection::Limit(format!("{TEXTS_MAX} texts of ids in one group; configure more groups")));
        }
        let table = self.tables.entry(span).or_default();
        for of_part in new.chunk_by(is_same_part) {
            assert!(table.insert(of_part), "these texts are new in their span");
        }
        self.count += added;
        Ok(added > 0)
    }

    /// Returns the strings that the span does not have yet, each once. Rejects a string that does not hash to its id,
    /// or whose id another string holds.
    fn new_among<'a>(&self, span: Option<TextSpan>, texts: &[Named<'a>]) -> Result<Vec<Named<'a>>, Rejection> {
        debug_assert!(texts.is_sorted_by_key(|(id, _)| part_of(*id)), "two texts of one id would not meet");
        let mut new = Vec::with_capacity(texts.len());
        let mut met: HashMap<u64, &str, FixedState> = HashMap::default();
        for of_part in texts.chunk_by(is_same_part) {
            met.clear();
            for (&(id, text), held) in of_part.iter().zip(self.held(span, of_part)) {
                let before = met.insert(id, text);
                match held.map(|(held, _)| held).or(before) {
                    Some(held) if held == text => {}
                    Some(held) => return Err(Rejection::TextTaken(TextId { id, text: held.to_owned() })),
                    None if is_of_text(id) && id_of(text) == Ok(id) => {}
                    None => return Err(Rejection::WrongText(id)),
                }
                // Skip repeats: the shards of other nodes send the same strings, and a command may hold one twice.
                if before.is_none() && held.is_none_or(|(_, is_of_span)| !is_of_span) {
                    new.push((id, text));
                }
            }
        }
        Ok(new)
    }

    /// The text that each id has so far, and whether `span` has it.
    fn held(&self, span: Option<TextSpan>, texts: &[Named<'_>]) -> Vec<Option<(&str, bool)>> {
        // The tables are larger than a core's cache. In a loop that does nothing else, the lookups overlap.
        let mut held = vec![None; texts.len()];
        for (of_span, table) in self.tables.iter().rev() {
            let is_of_span = *of_span == span;
            for (held, (id, _)) in held.iter_mut().zip(texts) {
                if is_of_span || held.is_none() {
                    *held = table.get(*id).map(|text| (text, is_of_span)).or(*held);
                }
            }
        }
        held
    }

    /// Evicts the strings of spans that ended at least a whole span before this minute. The margin is there because
    /// queries reach back a little further than the windows do.
    pub(crate) fn forget(&mut self, before: Minute) {
        let is_early = is_broken("texts-forgotten-early");
        let is_due = |span: &TextSpan| span.next().end() <= before || is_early;
        while let Some((&span, table)) = self.tables.range(Some(TextSpan(0))..).next() {
            if !span.is_some_and(|span| is_due(&span)) {
                return;
            }
            self.count -= table.charge.texts;
            self.tables.remove(&span);
        }
    }

    /// All texts, in the order in which a snapshot has them.
    pub(crate) fn texts(&self) -> impl Iterator<Item = (Option<TextSpan>, TextId)> {
        self.tables.iter().flat_map(|(span, table)| {
            let texts = table.parts.iter().flat_map(|part| part.sorted());
            texts.map(|(id, text)| (*span, TextId { id, text: text.to_owned() }))
        })
    }

    /// Adds a text of a snapshot, whose head has counted it.
    pub(crate) fn restore(&mut self, span: Option<TextSpan>, text: &TextId) -> bool {
        self.tables.entry(span).or_default().insert(&[(text.id, &text.text)])
    }

    pub(crate) fn check(&self) -> Result<(), BrokenInvariant> {
        let mut recount = TextCharge::default();
        for (_, TextId { id, text }) in self.texts() {
            require(id_of(&text) == Ok(id), "a text is under its own id", || format!("{id}: {text}"))?;
            recount.add(&text);
        }
        let (charge, count) = (self.charge(), self.count);
        let is_counted = charge == recount && count == recount.texts;
        require(is_counted, "the charge of texts is that of a recount", || format!("{charge:?}, {count}, {recount:?}"))
    }

    pub(crate) fn put(&self, head: &mut HeadWriter) -> Result<(), HeadError> {
        let IdTexts { tables: _, count } = self;
        head.put(&TEXTS, count)
    }

    /// Reads the count from the snapshot head. The strings follow in chunks.
    pub(crate) fn take(head: &mut HeadReader) -> Result<IdTexts, HeadError> {
        Ok(IdTexts { tables: BTreeMap::new(), count: head.take(&TEXTS)? })
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::identity::id_text::TWINS;

    use super::*;
    use crate::check::assert_breaks;

    fn text(text: &str) -> TextId {
        TextId::of(text).unwrap()
    }

    fn list(texts: &[TextId]) -> TextList {
        texts.into()
    }

    fn span(minute: u32) -> Option<TextSpan> {
        Some(TextSpan::of(Minute(minute)))
    }

    #[test]
    fn a_text_is_found_as_long_as_minutes_of_its_span_may_be_asked_for() {
        let mut texts = IdTexts::default();
        assert_eq!(texts.keep(None, &list(&[text("campaign_1")])), Ok(true));
        assert_eq!(texts.keep(span(0), &list(&[text("ad_1"), text("ad_2"), text("ad_1")])), Ok(true));
        assert_eq!(texts.keep(span(0), &list(&[text("ad_1")])), Ok(false), "another shard has sent it");
        assert_eq!(texts.keep(span(60), &list(&[text("ad_1")])), Ok(true));
        texts.check().unwrap();
        assert_eq!(texts.charge().texts, 4);
        texts.forget(Minute(119));
        assert_eq!(texts.get(text("ad_2").id), Some("ad_2"));
        texts.forget(Minute(120));
        assert_eq!((texts.get(text("ad_2").id), texts.get(text("ad_1").id)), (None, Some("ad_1")));
        texts.forget(Minute(u32::MAX));
        assert_eq!((texts.get(text("campaign_1").id), texts.charge().texts), (Some("campaign_1"), 1));
        texts.check().unwrap();
    }

    #[test]
    fn a_text_that_does_not_have_its_id_changes_nothing() {
        let mut texts = IdTexts::default();
        let wrong = TextId { id: text("ad_1").id, text: "ad_2".to_owned() };
        assert_eq!(texts.keep(None, &list(&[text("ad_3"), wrong.clone()])), Err(Rejection::WrongText(wrong.id)));
        let number = TextId { id: 7, text: "7".to_owned() };
        assert_eq!(texts.keep(None, &list(&[number])), Err(Rejection::WrongText(7)));
        assert_eq!(texts, IdTexts::default());
    }

    #[test]
    fn the_first_text_of_an_id_keeps_it_in_its_command_its_span_and_any_other() {
        let [first, second] = TWINS.map(text);
        let taken = Err(Rejection::TextTaken(first.clone()));
        let mut texts = IdTexts::default();
        assert_eq!(texts.keep(span(60), &list(&[first.clone(), second.clone()])), taken);
        assert_eq!(texts.keep(span(60), &list(&[first])), Ok(true));
        for span in [None, span(0), span(60), span(120)] {
            assert_eq!(texts.keep(span, &list(&[text("ad_1"), second.clone()])), taken);
        }
        assert_eq!(texts.charge().texts, 1);
    }

    #[test]
    fn twins_are_told_apart_however_many_texts_lie_between_them() {
        let [first, second] = TWINS.map(text);
        for between in [1, 8 * PARTS] {
            let others = (0..between).map(|number| text(&format!("ad_{number}")));
            let all: Vec<TextId> = [first.clone()].into_iter().chain(others).chain([second.clone()]).collect();
            assert_eq!(IdTexts::default().keep(None, &list(&all)), Err(Rejection::TextTaken(first.clone())));
        }
    }

    #[test]
    fn the_order_in_which_texts_came_makes_no_difference() {
        let mut all: Vec<TextId> = (0..4 * PARTS).map(|number| text(&format!("ad_{number}"))).collect();
        let (mut at_once, mut backwards) = (IdTexts::default(), IdTexts::default());
        at_once.keep(None, &list(&all)).unwrap();
        all.reverse();
        all.chunks(1).for_each(|one| assert_eq!(backwards.keep(None, &list(one)), Ok(true)));
        assert_eq!(at_once, backwards);
        assert!(at_once.texts().eq(backwards.texts()));
        assert!(all.iter().all(|TextId { id, text }| at_once.get(*id) == Some(text)));
    }

    #[test]
    fn each_rule_is_broken_once() {
        let held = || {
            let mut texts = IdTexts::default();
            texts.keep(None, &list(&[text("ad_1")])).unwrap();
            texts
        };
        let mut misplaced = held();
        misplaced.restore(None, &TextId { id: text("ad_1").id + 1, text: "ad_1".to_owned() });
        assert_breaks(misplaced.check(), "a text is under its own id");
        assert_breaks(IdTexts { count: 2, ..held() }.check(), "the charge of texts is that of a recount");
    }
}
