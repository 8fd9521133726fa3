//! The texts of ids that are no numbers, so that every replica can answer in its users' words, and so that two texts
//! with one id are never counted as one.
//!
//! The texts of the catalogue stay. Those of clicks stay as long as minutes of their span are in memory. Their shards
//! send them again with the next span.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use clicktally_proto::command::Rejection;
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault::{Mutant, is_broken};
use clicktally_proto::identity::id_text::{TextId, TextSpan, id_of, is_of_text};
use foldhash::fast::FixedState;
use prefetch_index::prefetch_index;

use crate::check::{BrokenInvariant, require};
use crate::head::{Field, HeadError, HeadReader, HeadWriter, Tag};

/// How many texts there are. They are in chunks of their own.
const TEXTS: Field<u64> = Field { tag: Tag::Texts, before: u64::default };

/// Texts of one group. Beyond them, answers show the digits of an id.
pub const TEXTS_MAX: u64 = 4_000_000;
/// What a text is charged in addition to its bytes.
const TEXT_BYTES: u64 = 64;

/// The texts whose ids have the same last byte. A change after a snapshot copies one part, not the whole table.
type Part = HashMap<u64, Arc<str>, FixedState>;
const PARTS: usize = 256;

fn part_of(id: u64) -> usize {
    id as usize % PARTS
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IdTexts {
    /// Those of the catalogue are under `None`.
    tables: BTreeMap<Option<TextSpan>, Table>,
    /// As the head of a snapshot has it.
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
    fn get(&self, id: u64) -> Option<&Arc<str>> {
        self.parts[part_of(id)].get(&id)
    }

    fn insert(&mut self, id: u64, text: Arc<str>) -> bool {
        let Entry::Vacant(free) = Arc::make_mut(&mut self.parts[part_of(id)]).entry(id) else { return false };
        self.charge.add(free.insert(text));
        true
    }
}

impl IdTexts {
    /// Finds a text whatever it is kept for. The newest are looked at first.
    pub fn get(&self, id: u64) -> Option<&str> {
        self.tables.values().rev().find_map(|table| table.get(id)).map(|text| &**text)
    }

    pub(crate) fn charge(&self) -> TextCharge {
        let mut charge = TextCharge::default();
        for table in self.tables.values() {
            charge.texts += table.charge.texts;
            charge.text_bytes += table.charge.text_bytes;
        }
        charge
    }

    /// Keeps all of the texts, or none. Returns whether any of them is new.
    pub(crate) fn keep(&mut self, span: Option<TextSpan>, texts: &[TextId]) -> Result<bool, Rejection> {
        let mut new: Vec<(u64, Arc<str>)> = Vec::with_capacity(texts.len());
        let mut met: HashMap<u64, &str, _> = HashMap::with_capacity_and_hasher(texts.len(), FixedState::default());
        for (TextId { id, text }, held) in texts.iter().zip(self.held(span, texts)) {
            let before = met.insert(*id, text);
            match held.map(|(held, _)| &**held).or(before) {
                Some(held) if held == text => {}
                Some(held) => return Err(Rejection::TextTaken(TextId { id: *id, text: held.to_owned() })),
                None if is_of_text(*id) && id_of(text) == Ok(*id) => {}
                None => return Err(Rejection::WrongText(*id)),
            }
            match (held, before) {
                // The shards of other nodes send the same texts, and a command may have one twice.
                (Some((_, true)), _) | (_, Some(_)) => {}
                (Some((of_other_span, false)), None) => new.push((*id, Arc::clone(of_other_span))),
                (None, None) => new.push((*id, text.as_str().into())),
            }
        }
        if self.count + new.len() as u64 > TEXTS_MAX {
            return Err(Rejection::Limit(format!("{TEXTS_MAX} texts of ids in one group; configure more groups")));
        }
        let table = self.tables.entry(span).or_default();
        let added = new.len();
        // Part by part, so that each is fetched from memory once.
        new.sort_unstable_by_key(|(id, _)| part_of(*id));
        for (id, text) in new {
            assert!(table.insert(id, text), "the text of {id} is new in its span");
        }
        self.count += added as u64;
        Ok(added > 0)
    }

    /// The text that each id has so far, and whether `span` has it.
    fn held(&self, span: Option<TextSpan>, texts: &[TextId]) -> Vec<Option<(&Arc<str>, bool)>> {
        // The tables are larger than a core's cache. In a loop that does nothing else, the lookups overlap.
        let mut held = vec![None; texts.len()];
        for (of_span, table) in self.tables.iter().rev() {
            let is_of_span = *of_span == span;
            for (held, TextId { id, .. }) in held.iter_mut().zip(texts) {
                if is_of_span || held.is_none() {
                    *held = table.get(*id).map(|text| (text, is_of_span)).or(*held);
                }
            }
        }
        held.iter().flatten().for_each(|(text, _)| prefetch_index(text.as_bytes(), 0));
        held
    }

    /// Forgets the texts of spans that ended a whole span before this minute. Questions reach back a little further
    /// than windows do.
    pub(crate) fn forget(&mut self, before: Minute) {
        let is_early = is_broken(Mutant::TextsForgottenEarly);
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
            let span = *span;
            table.parts.iter().flat_map(move |part| {
                let texts = part.iter().map(|(id, text)| (span, TextId { id: *id, text: text.to_string() }));
                let mut texts: Vec<_> = texts.collect();
                texts.sort_unstable_by_key(|(_, text)| text.id);
                texts
            })
        })
    }

    /// Adds a text of a snapshot, whose head has counted it.
    pub(crate) fn restore(&mut self, span: Option<TextSpan>, text: &TextId) -> bool {
        self.tables.entry(span).or_default().insert(text.id, text.text.as_str().into())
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

    /// Without the texts themselves.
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

    fn span(minute: u32) -> Option<TextSpan> {
        Some(TextSpan::of(Minute(minute)))
    }

    #[test]
    fn a_text_is_found_as_long_as_minutes_of_its_span_may_be_asked_for() {
        let mut texts = IdTexts::default();
        assert_eq!(texts.keep(None, &[text("campaign_1")]), Ok(true));
        assert_eq!(texts.keep(span(0), &[text("ad_1"), text("ad_2"), text("ad_1")]), Ok(true));
        assert_eq!(texts.keep(span(0), &[text("ad_1")]), Ok(false), "another shard has sent it");
        assert_eq!(texts.keep(span(60), &[text("ad_1")]), Ok(true));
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
        assert_eq!(texts.keep(None, &[text("ad_3"), wrong.clone()]), Err(Rejection::WrongText(wrong.id)));
        let number = TextId { id: 7, text: "7".to_owned() };
        assert_eq!(texts.keep(None, &[number]), Err(Rejection::WrongText(7)));
        assert_eq!(texts, IdTexts::default());
    }

    #[test]
    fn the_first_text_of_an_id_keeps_it_in_its_command_its_span_and_any_other() {
        let [first, second] = TWINS.map(text);
        let taken = Err(Rejection::TextTaken(first.clone()));
        let mut texts = IdTexts::default();
        assert_eq!(texts.keep(span(60), &[first.clone(), second.clone()]), taken);
        assert_eq!(texts.keep(span(60), &[first]), Ok(true));
        for span in [None, span(0), span(60), span(120)] {
            assert_eq!(texts.keep(span, &[text("ad_1"), second.clone()]), taken);
        }
        assert_eq!(texts.charge().texts, 1);
    }

    #[test]
    fn each_rule_is_broken_once() {
        let held = || {
            let mut texts = IdTexts::default();
            texts.keep(None, &[text("ad_1")]).unwrap();
            texts
        };
        let mut misplaced = held();
        misplaced.restore(None, &TextId { id: text("ad_1").id + 1, text: "ad_1".to_owned() });
        assert_breaks(misplaced.check(), "a text is under its own id");
        assert_breaks(IdTexts { count: 2, ..held() }.check(), "the charge of texts is that of a recount");
    }
}
