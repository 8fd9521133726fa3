//! The string ids that this node's shards have seen in the clicks of one group. Replicas need each string before they
//! get counts under its hashed id, and two strings must never share an id. No I/O.
//!
//! The shards share one registry (the book), so that a string is registered and sent once, and not once for each shard:
//!
//! 1. A thread that meets an ad for the first time in a span notes its texts, unless they are known.
//! 2. Before a cut is proposed, all texts that were noted up to then are sent to the group ([`TextsUsed`]).
//! 3. If the group answers that another string had an id first, every shard that may have counted under that id
//!    restarts from replicated state. It then finds the winning string here, and quarantines the clicks of the other
//!    string.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};

use clicktally_proto::command::{KeepTexts, TEXTS_PER_COMMAND_MAX};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::id_key::MarkedId;
use clicktally_proto::identity::id_text::{TextId, TextSpan};
use clicktally_proto::identity::text_list::TextList;
use foldhash::fast::RandomState;
use parking_lot::RwLock;

/// Spans whose texts are remembered. A text of an earlier one is sent again, which changes nothing.
const SPANS_MAX: usize = 4;

/// What is known of a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Acquaintance {
    Known,
    Unknown,
    /// An id belongs to another text.
    Clash,
}

/// A handle to the string ids of one span. Its number is unique in this process, so threads can use it as a cache key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TextBook(u64);

impl TextBook {
    fn next() -> TextBook {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        TextBook(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

#[derive(Debug, Default)]
pub struct GroupTexts(RwLock<Book>);

#[derive(Debug, Default)]
struct Book {
    /// The marks of the texts that the group has or will get.
    marks: BTreeMap<TextSpan, HashMap<u64, u32, RandomState>>,
    /// The handle of each span, under which threads cache which string ids are registered.
    books: BTreeMap<TextSpan, TextBook>,
    /// The strings that won an id collision, as the group has reported.
    holders: Vec<MarkedId>,
    /// The string ids that the group has not committed yet, oldest first.
    new: TextList,
    /// The span of each entry of `new`.
    new_spans: Vec<TextSpan>,
    /// How many of all string ids ever registered the group has committed.
    kept: u64,
}

/// What the counts of a cut rely on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TextsUsed {
    /// Number of registered string ids that the group must have committed before the cut.
    noted: u64,
    /// Number of id collisions that were known when the shard began.
    disputes: usize,
}

impl Book {
    fn noted(&self) -> u64 {
        self.kept + self.new.len() as u64
    }

    fn look(&self, span: TextSpan, named: MarkedId) -> Acquaintance {
        // A number needs no text.
        if named.mark == 0 {
            return Acquaintance::Known;
        }
        if self.holders.iter().any(|holder| holder.id == named.id && holder.mark != named.mark) {
            return Acquaintance::Clash;
        }
        match self.marks.get(&span).and_then(|marks| marks.get(&named.id)) {
            Some(known) if *known == named.mark => Acquaintance::Known,
            Some(_) if is_broken("collision-ignored") => Acquaintance::Known,
            Some(_) => Acquaintance::Clash,
            None => Acquaintance::Unknown,
        }
    }
}

impl GroupTexts {
    /// The span's handle, under which threads may cache which string ids are registered.
    pub fn book(&self, span: TextSpan) -> TextBook {
        if let Some(book) = self.0.read().books.get(&span) {
            return *book;
        }
        let books = &mut self.0.write().books;
        let book = *books.entry(span).or_insert_with(TextBook::next);
        while books.len() > SPANS_MAX {
            books.pop_first();
        }
        book
    }

    /// Registers the string ids that are new. Returns false on a hash collision with another string.
    pub fn learn(&self, span: TextSpan, named: &[(MarkedId, &[u8])]) -> bool {
        let mut book = self.0.write();
        for &(MarkedId { id, mark }, text) in named {
            match book.look(span, MarkedId { id, mark }) {
                Acquaintance::Known => continue,
                Acquaintance::Clash => return false,
                Acquaintance::Unknown => {}
            }
            if let Entry::Vacant(unknown) = book.marks.entry(span).or_default().entry(id) {
                unknown.insert(mark);
                book.new.push(id, &String::from_utf8_lossy(text));
                book.new_spans.push(span);
            }
        }
        true
    }

    /// The baseline for a shard that starts now.
    pub fn used_so_far(&self) -> TextsUsed {
        let book = self.0.read();
        TextsUsed { noted: book.noted(), disputes: book.holders.len() }
    }

    /// The string ids that a shard's counts rely on now. `since` is the shard's baseline.
    pub fn used(&self, since: TextsUsed) -> TextsUsed {
        TextsUsed { noted: self.0.read().noted(), ..since }
    }

    /// Whether the group has all texts that a cut needs.
    pub fn are_kept(&self, used: TextsUsed) -> bool {
        self.0.read().kept >= used.noted
    }

    /// Whether an id collision was reported since the cut's shard began. The cut may then hold counts under the
    /// disputed id.
    pub fn are_disputed(&self, used: TextsUsed) -> bool {
        self.0.read().holders.len() > used.disputes
    }

    /// Returns how many string ids are registered, and commands for those that the group lacks. Nothing changes until
    /// [`GroupTexts::note_kept`], so an attempt to send them may be abandoned at any moment.
    pub fn unsent(&self) -> (u64, Vec<KeepTexts>) {
        let book = self.0.read();
        let mut by_span: BTreeMap<TextSpan, Vec<TextList>> = BTreeMap::new();
        for (span, (id, text)) in book.new_spans.iter().zip(book.new.iter()) {
            let parts = by_span.entry(*span).or_default();
            match parts.last_mut().filter(|last| last.len() < TEXTS_PER_COMMAND_MAX) {
                Some(last) => last.push(id, text),
                None => parts.push(TextList::from_iter([(id, text)])),
            }
        }
        if is_broken("texts-unsent") {
            by_span.clear();
        }
        let of_span = |(span, parts): (TextSpan, Vec<TextList>)| {
            parts.into_iter().map(move |texts| KeepTexts { span: Some(span), texts })
        };
        (book.noted(), by_span.into_iter().flat_map(of_span).collect())
    }

    /// Records that the group has committed the first `noted` string ids.
    pub fn note_kept(&self, noted: u64) {
        let mut book = self.0.write();
        let more = usize::try_from(noted.saturating_sub(book.kept)).unwrap_or(usize::MAX);
        assert!(more <= book.new.len(), "the group has only texts that were noted");
        book.new = book.new.iter().skip(more).collect();
        book.new_spans.drain(..more);
        book.kept = book.kept.max(noted);
        while book.marks.len() > SPANS_MAX {
            book.marks.pop_first();
        }
    }

    /// Records an id collision: the group rejected a string because `holder` had its id first.
    pub fn note_holder(&self, holder: &TextId) {
        let Ok(marked) = MarkedId::of(holder.text.as_bytes()) else { return };
        let mut book = self.0.write();
        book.holders.push(marked);
        // Invalidate the threads' caches, which may hold the losing string.
        book.books.clear();
        book.marks.values_mut().filter_map(|marks| marks.get_mut(&marked.id)).for_each(|mark| *mark = marked.mark);
        // Replace the losing string by the winner. The group already has the winner, so sending it again is harmless.
        book.new = book.new.iter().map(|(id, text)| (id, if id == marked.id { &holder.text } else { text })).collect();
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::identity::id_text::TWINS;

    use super::*;

    fn marked(text: &str) -> MarkedId {
        MarkedId::of(text.as_bytes()).unwrap()
    }

    fn look(texts: &GroupTexts, span: u32, text: &str) -> Acquaintance {
        texts.0.read().look(TextSpan(span), marked(text))
    }

    fn learn(texts: &GroupTexts, span: u32, text: &str) -> bool {
        texts.learn(TextSpan(span), &[(marked(text), text.as_bytes()), (marked("7"), b"7")])
    }

    fn unsent(texts: &GroupTexts) -> Vec<(u32, Vec<String>)> {
        let written =
            |keep: KeepTexts| (keep.span.unwrap().0, keep.texts.iter().map(|(_, text)| text.to_owned()).collect());
        texts.unsent().1.into_iter().map(written).collect()
    }

    fn owned(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| (*text).to_owned()).collect()
    }

    #[test]
    fn a_text_is_noted_once_for_each_span_and_stays_until_the_group_has_it() {
        let texts = GroupTexts::default();
        let began = texts.used_so_far();
        assert_eq!(look(&texts, 1, "7"), Acquaintance::Known, "a number");
        assert_eq!(look(&texts, 1, "a"), Acquaintance::Unknown);
        assert!([(1, "a"), (2, "a"), (1, "a"), (1, "b")].into_iter().all(|(span, text)| learn(&texts, span, text)));
        assert_eq!(look(&texts, 1, "a"), Acquaintance::Known);
        let used = texts.used(began);
        assert!(texts.are_kept(began) && !texts.are_kept(used));
        // An attempt that is given up loses none.
        let expected = [(1, owned(&["a", "b"])), (2, owned(&["a"]))];
        assert_eq!((unsent(&texts), unsent(&texts)), (expected.to_vec(), expected.to_vec()));
        let (noted, _) = texts.unsent();
        learn(&texts, 2, "c");
        texts.note_kept(noted);
        assert!(texts.are_kept(used) && !texts.are_kept(texts.used(began)));
        assert_eq!(unsent(&texts), [(2, owned(&["c"]))]);
    }

    #[test]
    fn an_id_belongs_to_the_text_that_had_it_first_and_whoever_counted_the_other_starts_again() {
        let texts = GroupTexts::default();
        let began = texts.used_so_far();
        assert!(learn(&texts, 1, TWINS[0]));
        assert_eq!((look(&texts, 1, TWINS[1]), learn(&texts, 1, TWINS[1])), (Acquaintance::Clash, false));
        assert_eq!(look(&texts, 2, TWINS[1]), Acquaintance::Unknown, "the group will tell");
        assert!(!texts.are_disputed(texts.used(began)));
        // Shards of another node had sent the other text before.
        texts.note_holder(&TextId::of(TWINS[1]).unwrap());
        assert!(texts.are_disputed(texts.used(began)) && !texts.are_disputed(texts.used_so_far()));
        assert_eq!([look(&texts, 1, TWINS[0]), look(&texts, 1, TWINS[1])], [Acquaintance::Clash, Acquaintance::Known]);
        assert_eq!(look(&texts, 2, TWINS[0]), Acquaintance::Clash);
        assert_eq!(unsent(&texts), [(1, owned(&[TWINS[1]]))]);
    }

    #[test]
    fn texts_of_long_ago_are_forgotten_and_noted_again() {
        let texts = GroupTexts::default();
        let spans = 1..=SPANS_MAX as u32 + 1;
        assert!(spans.clone().all(|span| learn(&texts, span, "a")));
        texts.note_kept(texts.unsent().0);
        let known: Vec<u32> = spans.filter(|span| look(&texts, *span, "a") == Acquaintance::Known).collect();
        assert_eq!(known, [2, 3, 4, 5]);
        assert!(learn(&texts, 1, "a"));
        assert_eq!(unsent(&texts), [(1, owned(&["a"]))]);
    }
}
