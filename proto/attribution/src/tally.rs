//! Sums paths into the credits of all models.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use clicktally_proto::money::{Currency, Micros, Money};
use thiserror::Error;

use crate::earned::Earned;
use crate::markov::{Chain, Transitions};
use crate::model::Model;

/// One conversion, in the unit of credits.
pub const CONVERSION_MICROS: i64 = 1_000_000;

/// A click on the path to a conversion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Touch<C> {
    pub channel: C,
    /// How long before the conversion it was.
    pub age_ms: u64,
}

/// Conversions and their value. No amount is negative.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Credit {
    /// Millionths of a conversion.
    pub conversions_micros: i64,
    /// Has no entry of 0.
    pub value_micros: BTreeMap<Currency, Micros>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum TallyError {
    #[error("a value must not be negative, and needs a conversion")]
    Value,
    #[error("the conversions, or their value in one currency, sum to more than 9.2 trillion")]
    Overflow,
}

/// What is divided: conversions (`None`), or their value in a currency.
type Unit = Option<Currency>;

impl Credit {
    fn amounts(&self) -> impl Iterator<Item = (Unit, i64)> {
        let values = self.value_micros.iter().map(|(currency, micros)| (Some(*currency), *micros));
        [(None, self.conversions_micros)].into_iter().chain(values).filter(|(_, micros)| *micros > 0)
    }

    fn amount(&self, unit: Unit) -> i64 {
        unit.map_or(self.conversions_micros, |currency| self.value_micros.get(&currency).copied().unwrap_or(0))
    }

    fn add(&mut self, unit: Unit, micros: i64) {
        match unit {
            None => self.conversions_micros += micros,
            Some(currency) => *self.value_micros.entry(currency).or_default() += micros,
        }
    }
}

#[derive(Debug, Clone)]
struct Channel<C> {
    earned: BTreeMap<Unit, Earned>,
    /// Paths that end here.
    ends: u128,
    /// Paths that go on to another channel.
    steps: BTreeMap<C, u128>,
}

/// The paths of one advertiser. Its memory grows with the channels and their pairs, not with the paths. The order in
/// which paths are added does not change a credit.
#[derive(Debug, Clone)]
pub struct Tally<C> {
    channels: BTreeMap<C, Channel<C>>,
    attributed: Credit,
    unattributed: Credit,
    /// Solved once for all parts, and dropped when a path is added.
    chain: OnceCell<Chain>,
}

impl<C> Default for Tally<C> {
    fn default() -> Tally<C> {
        Tally {
            channels: BTreeMap::new(),
            attributed: Credit::default(),
            unattributed: Credit::default(),
            chain: OnceCell::new(),
        }
    }
}

impl<C: Ord + Clone> Tally<C> {
    /// `path` has its oldest click first; an empty one is unattributed. `value` is that of all `conversions` together.
    ///
    /// # Errors
    /// The value is negative or has no conversion, or a total would overflow. The tally is then unchanged.
    pub fn add_converted(
        &mut self,
        path: &[Touch<C>],
        conversions: u64,
        value: Option<Money>,
    ) -> Result<(), TallyError> {
        let value = value.filter(|value| value.amount_micros != 0);
        if value.is_some_and(|value| value.amount_micros < 0 || conversions == 0) {
            return Err(TallyError::Value);
        }
        let micros = i64::try_from(conversions).ok().and_then(|count| count.checked_mul(CONVERSION_MICROS));
        let amounts = [(None, micros.ok_or(TallyError::Overflow)?)];
        let amounts = amounts.into_iter().chain(value.map(|value| (Some(value.currency), value.amount_micros)));
        for (unit, micros) in amounts.clone() {
            let total = self.attributed.amount(unit) + self.unattributed.amount(unit);
            total.checked_add(micros).ok_or(TallyError::Overflow)?;
        }
        for (unit, micros) in amounts.filter(|(_, micros)| *micros > 0) {
            let total = if path.is_empty() { &mut self.unattributed } else { &mut self.attributed };
            total.add(unit, micros);
            self.earn(path, unit, micros);
        }
        self.walk(path.iter().map(|touch| &touch.channel), conversions);
        Ok(())
    }

    /// Only Markov uses these. A sample of one user in K counts each of its paths K times.
    pub fn add_unconverted(&mut self, path: &[C], paths: u64) {
        self.walk(path.iter(), paths);
    }

    /// The credits sum exactly to [`Tally::attributed`]. Channels without any are left out. Markov takes time cubic in
    /// the number of channels.
    pub fn credits(&self, model: Model) -> BTreeMap<C, Credit> {
        self.credits_of(self, model)
    }

    /// The credits of `part`, which holds some of this tally's conversions. They sum exactly to its attributed ones.
    /// Markov uses the chain of all paths, and rewards only the conversions of `part`.
    pub fn credits_of(&self, part: &Tally<C>, model: Model) -> BTreeMap<C, Credit> {
        let mut credits: BTreeMap<C, Credit> = BTreeMap::new();
        for (unit, total) in part.attributed.amounts() {
            let earned = |name| part.channels.get(name).and_then(|channel| channel.earned.get(&unit)).copied();
            let earned = Vec::from_iter(self.channels.keys().map(|name| earned(name).unwrap_or_default()));
            let rounded =
                Earned::credits(&earned, total, model, || self.chain.get_or_init(|| self.transitions().solve()));
            for (name, micros) in self.channels.keys().zip(rounded).filter(|(_, micros)| *micros > 0) {
                credits.entry(name.clone()).or_default().add(unit, micros);
            }
        }
        credits
    }

    /// The conversions that have a click.
    pub fn attributed(&self) -> &Credit {
        &self.attributed
    }

    pub fn unattributed(&self) -> &Credit {
        &self.unattributed
    }

    /// How many channels share one state of the Markov chain, because there are too many. Their credit is approximate.
    pub fn pooled_channels(&self) -> usize {
        self.transitions().pooled_channels()
    }

    fn channel(&mut self, name: &C) -> &mut Channel<C> {
        let new = || Channel { earned: BTreeMap::new(), ends: 0, steps: BTreeMap::new() };
        self.channels.entry(name.clone()).or_insert_with(new)
    }

    fn earn(&mut self, path: &[Touch<C>], unit: Unit, micros: i64) {
        for (touch, earned) in path.iter().zip(Earned::of_path(path.iter().map(|touch| touch.age_ms), micros)) {
            *self.channel(&touch.channel).earned.entry(unit).or_default() += earned;
        }
    }

    fn walk<'a>(&mut self, path: impl Iterator<Item = &'a C>, paths: u64)
    where
        C: 'a,
    {
        if paths == 0 {
            return;
        }
        self.chain = OnceCell::new();
        let mut path = path.peekable();
        while let Some(name) = path.next() {
            match path.peek() {
                None => self.channel(name).ends += u128::from(paths),
                // A step from a channel to itself changes no removal effect.
                Some(&next) if next == name => {}
                Some(&next) => *self.channel(name).steps.entry(next.clone()).or_default() += u128::from(paths),
            }
        }
    }

    fn transitions(&self) -> Transitions {
        let places: BTreeMap<&C, usize> = self.channels.keys().zip(0..).collect();
        let visits = self.channels.values().map(|channel| channel.ends + channel.steps.values().sum::<u128>());
        let mut transitions = Transitions::new(&Vec::from_iter(visits));
        for (from, channel) in self.channels.values().enumerate() {
            transitions.add(from, None, channel.ends);
            channel.steps.iter().for_each(|(next, paths)| transitions.add(from, Some(places[next]), *paths));
        }
        transitions
    }
}
