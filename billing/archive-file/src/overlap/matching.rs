//! Pairs rows with known clicks. Each is in at most one pair, so two equal rows and one known click are two clicks.

use std::collections::{BTreeSet, HashSet};

use clicktally_proto::click::record::Click;
use clicktally_proto::event_time::UnixMillis;

use super::likeness::{ClickTraits, EVENT_NEAR_S, Likeness, NEAR_S, compared, vague_ms};
use crate::rows::ArchivedClick;

/// A click that the archive or Kafka has.
#[derive(Debug, Clone)]
pub struct KnownClick {
    pub click: Click,
    /// The archive's file that has it.
    pub file: Option<String>,
    /// For an imported click, the [`vague_ms`] of its file.
    pub imported: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Match {
    pub row: usize,
    pub known: usize,
    /// With `false`, the fields do not tell whether the two are one click.
    pub is_certain: bool,
}

/// What a row is found by, beside its ad and its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Event(u64),
    User(u64),
    Address(u64),
    /// Which of those three the row has, as bits.
    Fields(u8),
}

fn fields_of(click: &ClickTraits) -> u8 {
    u8::from(click.event != 0) | u8::from(click.user != 0) << 1 | u8::from(click.address != 0) << 2
}

fn keys_of(click: &ClickTraits) -> impl Iterator<Item = Key> {
    let keys = [(click.event, Key::Event as fn(u64) -> Key), (click.user, Key::User), (click.address, Key::Address)];
    keys.into_iter().filter(|(hash, _)| *hash != 0).map(|(hash, key)| key(hash))
}

/// Some rows of an import.
pub struct Rows {
    traits: Vec<ClickTraits>,
    vague_ms: u64,
    ids: Vec<u64>,
    by_key: BTreeSet<(u64, Key, UnixMillis, usize)>,
}

fn entries_of(row: &ClickTraits, index: usize) -> impl Iterator<Item = (u64, Key, UnixMillis, usize)> {
    keys_of(row).chain([Key::Fields(fields_of(row))]).map(move |key| (row.ad, key, row.time_ms, index))
}

fn traits_of(click: &ArchivedClick<'_>, vague_ms: u64) -> ClickTraits {
    let mut traits = ClickTraits::of(click);
    traits.vague_ms = vague_ms;
    traits
}

impl Rows {
    pub fn of(clicks: &[Click]) -> Rows {
        let vague_ms = vague_ms(clicks.iter().map(|click| click.event_time_ms));
        let traits = Vec::from_iter(clicks.iter().map(|click| traits_of(&compared(click), vague_ms)));
        let by_key = traits.iter().enumerate().flat_map(|(index, row)| entries_of(row, index)).collect();
        Rows { by_key, vague_ms, ids: clicks.iter().map(|click| click.click_id).collect(), traits }
    }

    /// Whether a row is this click, or may be. Only such clicks need to be kept for [`Rows::matches`].
    pub fn resembles(&self, known: &ArchivedClick<'_>, vague_ms: u64, counts_undecided: bool) -> bool {
        let is_alike = |likeness| likeness == Likeness::Same || counts_undecided && likeness == Likeness::Undecided;
        self.near(&traits_of(known, vague_ms)).any(|(_, _, likeness)| is_alike(likeness))
    }

    /// The rows that have a key in common with the click, and those that have no field to compare with it.
    fn near(&self, known: &ClickTraits) -> impl Iterator<Item = (Key, usize, Likeness)> {
        let incomparable = (0..8).filter(|fields| fields & fields_of(known) == 0).map(Key::Fields);
        keys_of(known).chain(incomparable).flat_map(move |key| {
            let near_ms = (if matches!(key, Key::Event(_)) { EVENT_NEAR_S } else { NEAR_S } + 1) * 1_000;
            let from_ms = known.time_ms.saturating_sub(near_ms + self.vague_ms);
            let to_ms = known.time_ms.saturating_add(near_ms + known.vague_ms);
            let rows = self.by_key.range((known.ad, key, from_ms, 0)..(known.ad, key, to_ms, 0));
            rows.map(move |(.., row)| (key, *row, self.traits[*row].likeness(known)))
        })
    }

    /// No later search passes the row again.
    fn remove(&mut self, row: usize) {
        for entry in entries_of(&self.traits[row], row) {
            self.by_key.remove(&entry);
        }
    }

    /// Pairs the rows with clicks of other identities, which must each occur once in `known`. `stored`: the ids of the rows
    /// that are copies of a stored click already, and so are in no pair.
    pub fn matches(mut self, known: &[KnownClick], stored: &HashSet<u64>) -> Vec<Match> {
        for row in 0..self.ids.len() {
            if stored.contains(&self.ids[row]) {
                self.remove(row);
            }
        }
        let others = known.iter().enumerate().filter(|(_, known)| !stored.contains(&known.click.click_id));
        let traits = |known: &KnownClick| traits_of(&compared(&known.click), known.imported.unwrap_or(0));
        let mut open = Vec::from_iter(others.map(|(index, known)| (index, traits(known))));
        // Posted clicks come first, because an imported one may yet become a copy of a posted one. Taking the earliest row
        // for the earliest click leaves the most rows for the later ones.
        open.sort_by_key(|(index, traits)| (known[*index].imported.is_some(), traits.time_ms));
        let (mut matches, mut taken) = (Vec::new(), HashSet::new());
        for (wanted, needs_event) in [(Likeness::Same, true), (Likeness::Same, false), (Likeness::Undecided, false)] {
            open.retain(|(known, traits)| {
                let found = self
                    .near(traits)
                    .take_while(|(key, ..)| !needs_event || matches!(key, Key::Event(_)))
                    .find(|(_, row, likeness)| *likeness == wanted && taken.insert(self.ids[*row]));
                let Some((_, row, _)) = found else { return true };
                self.remove(row);
                matches.push(Match { row, known: *known, is_certain: wanted == Likeness::Same });
                false
            });
        }
        matches
    }
}
