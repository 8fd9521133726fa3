//! Pairs rows with known clicks. Each is in at most one pair, so two equal rows and one known click are two clicks.

use std::collections::{BTreeSet, HashSet};

use clicktally_proto::click::record::Click;
use clicktally_proto::event_time::UnixMillis;

use super::likeness::{ClickTraits, EVENT_NEAR_S, Likeness, NEAR_S, compared};
use crate::rows::ArchivedClick;

/// A click that the archive or Kafka has.
#[derive(Debug, Clone)]
pub struct KnownClick {
    pub click: Click,
    /// The archive's file that has it.
    pub file: Option<String>,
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
    ids: Vec<u64>,
    by_key: BTreeSet<(u64, Key, UnixMillis, usize)>,
}

impl Rows {
    pub fn of(clicks: &[Click]) -> Rows {
        let traits = Vec::from_iter(clicks.iter().map(|click| ClickTraits::of(&compared(click))));
        let by_key = traits.iter().enumerate().flat_map(|(index, row)| {
            keys_of(row).chain([Key::Fields(fields_of(row))]).map(move |key| (row.ad, key, row.time_ms, index))
        });
        Rows { by_key: by_key.collect(), ids: clicks.iter().map(|click| click.click_id).collect(), traits }
    }

    /// Whether a row is this click, or may be. Only such clicks need to be kept for [`Rows::matches`].
    pub fn resembles(&self, known: &ArchivedClick<'_>, counts_undecided: bool) -> bool {
        let is_alike = |likeness| likeness == Likeness::Same || counts_undecided && likeness == Likeness::Undecided;
        self.near(&ClickTraits::of(known)).any(|(_, _, likeness)| is_alike(likeness))
    }

    /// The rows that have a key in common with the click, and those that have no field to compare with it.
    fn near(&self, known: &ClickTraits) -> impl Iterator<Item = (Key, usize, Likeness)> {
        let incomparable = (0..8).filter(|fields| fields & fields_of(known) == 0).map(Key::Fields);
        keys_of(known).chain(incomparable).flat_map(move |key| {
            let near_ms = (if matches!(key, Key::Event(_)) { EVENT_NEAR_S } else { NEAR_S } + 1) * 1_000;
            let (from_ms, to_ms) = (known.time_ms.saturating_sub(near_ms), known.time_ms.saturating_add(near_ms));
            let rows = self.by_key.range((known.ad, key, from_ms, 0)..(known.ad, key, to_ms, 0));
            rows.map(move |(.., row)| (key, *row, self.traits[*row].likeness(known)))
        })
    }

    /// Pairs the rows with clicks of other identities, which must each occur once in `known`. `stored`: the ids of the rows
    /// that are copies of a stored click already, and so are in no pair.
    pub fn matches(&self, known: &[KnownClick], stored: &HashSet<u64>) -> Vec<Match> {
        let mut taken = stored.clone();
        let others = known.iter().enumerate().filter(|(_, known)| !stored.contains(&known.click.click_id));
        let mut open = Vec::from_iter(others.map(|(index, known)| (index, ClickTraits::of(&compared(&known.click)))));
        // Taking the earliest row for the earliest click leaves the most rows for the later ones.
        open.sort_by_key(|(_, known)| known.time_ms);
        let mut matches = Vec::new();
        for (wanted, needs_event) in [(Likeness::Same, true), (Likeness::Same, false), (Likeness::Undecided, false)] {
            open.retain(|(known, traits)| {
                let mut near = self.near(traits).take_while(|(key, ..)| !needs_event || matches!(key, Key::Event(_)));
                let found = near.find(|(_, row, likeness)| *likeness == wanted && taken.insert(self.ids[*row]));
                matches.extend(found.map(|(_, row, _)| Match {
                    row,
                    known: *known,
                    is_certain: wanted == Likeness::Same,
                }));
                found.is_none()
            });
        }
        matches
    }
}
