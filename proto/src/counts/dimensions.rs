//! What a click is counted by besides its ad: country, region, device type and ad format, together one number.
//!
//! The number follows from the click alone. So shards, replicas and the batch agree on it without a dictionary that
//! they would have to share. Logs and snapshots hold it, so values are appended, never moved.
//!
//! A value that has no number of its own counts as `other`, and a missing one as none. So the cells of an ad always add
//! up to all of its clicks.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::counts::country_codes::alpha_2_of;
use crate::counts::word_list::{WordList, is_word};
use crate::fault::is_broken;

/// In the order of the fields of a click.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dimension {
    DeviceType,
    Country,
    Region,
    AdFormat,
}

/// The text of a value that has no number of its own.
pub const OTHER: &str = "other";
const NONE_NUMBER: u32 = 0;
const OTHER_NUMBER: u32 = 1;
/// The first number of a value.
const FIRST: u32 = 2;

const DEVICE_TYPES: [&str; 6] = ["mobile", "tablet", "desktop", "tv", "console", "wearable"];
/// Other words for device types, as ad servers and exchanges use them.
const DEVICE_ALIASES: [(&str, &str); 6] = [
    ("phone", "mobile"),
    ("smartphone", "mobile"),
    ("pc", "desktop"),
    ("computer", "desktop"),
    ("ctv", "tv"),
    ("connected_tv", "tv"),
];
const AD_FORMATS: [&str; 25] = [
    "banner",
    "display",
    "image",
    "text",
    "native",
    "video",
    "audio",
    "rich_media",
    "html5",
    "interstitial",
    "rewarded",
    "playable",
    "popup",
    "popunder",
    "push",
    "carousel",
    "collection",
    "story",
    "shopping",
    "search",
    "email",
    "overlay",
    "in_feed",
    "in_stream",
    "out_stream",
];
static DEVICE_LIST: WordList = WordList::of(&DEVICE_TYPES);
static AD_FORMAT_LIST: WordList = WordList::of(&AD_FORMATS);

/// How many numbers each dimension has.
const AD_FORMAT_NUMBERS: u32 = 32;
const DEVICE_NUMBERS: u32 = 8;
const COUNTRY_NUMBERS: u32 = FIRST + 26 * 26;
const REGION_NUMBERS: u32 = REGION_DIGITS_LETTER + 100 * 26;
/// The first regions of two characters, of three letters, of three digits, and of two digits and a letter. ISO 3166-2
/// has some twenty codes of other forms.
const REGION_TWO: u32 = FIRST + 36;
const REGION_LETTERS: u32 = REGION_TWO + 36 * 36;
const REGION_DIGITS: u32 = REGION_LETTERS + 26 * 26 * 26;
const REGION_DIGITS_LETTER: u32 = REGION_DIGITS + 1_000;

const _: () = {
    assert!(
        AD_FORMATS.len() as u32 + FIRST <= AD_FORMAT_NUMBERS && DEVICE_TYPES.len() as u32 + FIRST <= DEVICE_NUMBERS
    );
    let all = AD_FORMAT_NUMBERS as u64 * DEVICE_NUMBERS as u64 * COUNTRY_NUMBERS as u64 * REGION_NUMBERS as u64;
    assert!(all <= u32::MAX as u64, "every combination has a number of 32 bits");
};

impl Dimension {
    pub const ALL: [Dimension; 4] = [Dimension::DeviceType, Dimension::Country, Dimension::Region, Dimension::AdFormat];

    /// As the field of a click is called.
    pub fn name(self) -> &'static str {
        match self {
            Dimension::DeviceType => "device_type",
            Dimension::Country => "country",
            Dimension::Region => "region",
            Dimension::AdFormat => "ad_format",
        }
    }

    /// What one step of its number adds to the number of the combination.
    fn weight(self) -> u32 {
        match self {
            Dimension::AdFormat => 1,
            Dimension::DeviceType => AD_FORMAT_NUMBERS,
            Dimension::Country => AD_FORMAT_NUMBERS * DEVICE_NUMBERS,
            Dimension::Region => AD_FORMAT_NUMBERS * DEVICE_NUMBERS * COUNTRY_NUMBERS,
        }
    }

    fn numbers(self) -> u32 {
        match self {
            Dimension::AdFormat => AD_FORMAT_NUMBERS,
            Dimension::DeviceType => DEVICE_NUMBERS,
            Dimension::Country => COUNTRY_NUMBERS,
            Dimension::Region => REGION_NUMBERS,
        }
    }

    /// The number of a value as a click names it.
    #[inline(always)]
    fn number_of(self, text: &[u8]) -> u32 {
        if text.is_empty() {
            return NONE_NUMBER;
        }
        let number = match self {
            Dimension::AdFormat => AD_FORMAT_LIST.place_of(text).map(|place| FIRST + place),
            Dimension::DeviceType => {
                DEVICE_LIST.place_of(text).or_else(|| device_place_by_alias(text)).map(|place| FIRST + place)
            }
            Dimension::Country => country_number(text),
            Dimension::Region => region_number(text),
        };
        number.unwrap_or(if is_broken("other-taken-for-none") { NONE_NUMBER } else { OTHER_NUMBER })
    }

    fn text_of(self, number: u32) -> Cow<'static, str> {
        let Some(value) = number.checked_sub(FIRST) else {
            return Cow::Borrowed(if number == NONE_NUMBER { "" } else { OTHER });
        };
        let words: &[&'static str] = match self {
            Dimension::Country => {
                return Cow::Owned([value / 26, value % 26].into_iter().map(letter).collect());
            }
            Dimension::Region => return Cow::Owned(region_text(number)),
            Dimension::DeviceType => &DEVICE_TYPES,
            Dimension::AdFormat => &AD_FORMATS,
        };
        // A newer build may know more words.
        Cow::Borrowed(words.get(value as usize).copied().unwrap_or(OTHER))
    }
}

#[inline(never)]
fn device_place_by_alias(text: &[u8]) -> Option<u32> {
    let (_, device) = DEVICE_ALIASES.iter().find(|(alias, _)| is_word(alias, text))?;
    DEVICE_LIST.place_of(device.as_bytes())
}

/// ISO 3166-1, of two or three letters.
#[inline]
fn country_number(text: &[u8]) -> Option<u32> {
    let two = match text {
        [first, second] => [*first, *second],
        [first, second, third] => alpha_2_of([*first, *second, *third].map(|byte| byte.to_ascii_uppercase()))?,
        _ => return None,
    };
    let [first, second] = two.map(letter_number);
    Some(FIRST + first? * 26 + second?)
}

/// The country that a whole code of ISO 3166-2 begins with: `US` of `US-CA`.
pub fn country_of_region(region: &str) -> Option<&str> {
    let (country, _) = region.split_once('-')?;
    (country.len() == 2 && region_number(region.as_bytes()).is_some()).then_some(country)
}

/// The code of a subdivision by ISO 3166-2, with its country (`US-CA`) or without.
#[inline]
fn region_number(text: &[u8]) -> Option<u32> {
    let code = match text {
        [first, second, b'-', code @ ..] if first.is_ascii_alphabetic() && second.is_ascii_alphabetic() => code,
        code => code,
    };
    match code {
        [one] => Some(FIRST + character_number(*one)?),
        [first, second] => Some(REGION_TWO + character_number(*first)? * 36 + character_number(*second)?),
        [first, second, third] => {
            let letters =
                || Some((letter_number(*first)? * 26 + letter_number(*second)?) * 26 + letter_number(*third)?);
            let tens = || Some(digit_number(*first)? * 10 + digit_number(*second)?);
            let digits = || Some(tens()? * 10 + digit_number(*third)?);
            let digits_letter = || Some(tens()? * 26 + letter_number(*third)?);
            let letters = letters().map(|number| REGION_LETTERS + number);
            letters
                .or_else(|| Some(REGION_DIGITS + digits()?))
                .or_else(|| Some(REGION_DIGITS_LETTER + digits_letter()?))
        }
        _ => None,
    }
}

fn region_text(number: u32) -> String {
    let character = |number: u32| char::from_digit(number % 36, 36).unwrap_or('0').to_ascii_uppercase();
    match number {
        REGION_DIGITS_LETTER.. => {
            let number = number - REGION_DIGITS_LETTER;
            format!("{:02}{}", number / 26, letter(number % 26))
        }
        REGION_DIGITS.. => format!("{:03}", number - REGION_DIGITS),
        REGION_LETTERS.. => {
            let number = number - REGION_LETTERS;
            [number / 26 / 26, number / 26 % 26, number % 26].into_iter().map(letter).collect()
        }
        REGION_TWO.. => [(number - REGION_TWO) / 36, number - REGION_TWO].into_iter().map(character).collect(),
        _ => character(number - FIRST).to_string(),
    }
}

fn letter_number(byte: u8) -> Option<u32> {
    byte.is_ascii_alphabetic().then(|| u32::from(byte.to_ascii_uppercase() - b'A'))
}

fn digit_number(byte: u8) -> Option<u32> {
    char::from(byte).to_digit(10)
}

fn character_number(byte: u8) -> Option<u32> {
    char::from(byte).to_digit(36)
}

fn letter(number: u32) -> char {
    char::from(b'A' + (number % 26) as u8)
}

/// A combination of the four. The default: a click names none of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dimensions(u32);

impl Dimensions {
    pub const NONE: Dimensions = Dimensions(0);

    /// What a value as a click names it adds to the combination. Look it up once for clicks that share the value.
    #[inline(always)]
    pub fn part(dimension: Dimension, text: &[u8]) -> Dimensions {
        Dimensions(dimension.number_of(text) * dimension.weight())
    }

    /// Adds the part of a dimension that is not set yet.
    #[must_use]
    pub fn with(self, part: Dimensions) -> Dimensions {
        Dimensions(self.0 + part.0)
    }

    /// `texts`: in the order of [`Dimension::ALL`].
    #[inline(always)]
    pub fn of(texts: [&[u8]; 4]) -> Dimensions {
        // Without a loop, each dimension gets its own code.
        Dimensions::part(Dimension::DeviceType, texts[0])
            .with(Dimensions::part(Dimension::Country, texts[1]))
            .with(Dimensions::part(Dimension::Region, texts[2]))
            .with(Dimensions::part(Dimension::AdFormat, texts[3]))
    }

    /// `None`: no combination has this number.
    pub fn from_number(number: u32) -> Option<Dimensions> {
        let end = Dimension::Region.weight() * Dimension::Region.numbers();
        (number < end).then_some(Dimensions(number))
    }

    pub fn number(self) -> u32 {
        self.0
    }

    /// The value as answers write it: `US`, `CA`, `mobile`, `banner`. Empty if the click names none.
    pub fn text(self, dimension: Dimension) -> Cow<'static, str> {
        dimension.text_of(self.number_in(dimension))
    }

    fn number_in(self, dimension: Dimension) -> u32 {
        self.0 / dimension.weight() % dimension.numbers()
    }
}

/// Why a question cannot be answered from the cells.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum FilterError {
    #[error("{0} is filtered twice: filter it once")]
    Twice(&'static str),
    #[error("clicks are not counted by the {dimension} '{text}': they are among '{OTHER}'. {known}")]
    Unknown { dimension: &'static str, text: String, known: String },
}

/// The word for clicks that name no value.
const NONE: &str = "none";

/// Which combinations a question is about. The default: all.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DimensionFilter {
    /// The number of the value that each dimension must have, in the order of [`Dimension::ALL`].
    wanted: [Option<u32>; 4],
}

impl DimensionFilter {
    pub fn is_empty(&self) -> bool {
        *self == DimensionFilter::default()
    }

    /// `text` is a value as a click names it, `other`, or `none`.
    pub fn add(&mut self, dimension: Dimension, text: &str) -> Result<(), FilterError> {
        let wanted = &mut self.wanted[dimension as usize];
        if wanted.is_some() {
            return Err(FilterError::Twice(dimension.name()));
        }
        let number = if is_word(NONE, text.as_bytes()) { NONE_NUMBER } else { dimension.number_of(text.as_bytes()) };
        if text.is_empty() || number == OTHER_NUMBER && !is_word(OTHER, text.as_bytes()) {
            let text = text.chars().take(64).collect();
            return Err(FilterError::Unknown { dimension: dimension.name(), text, known: known_values(dimension) });
        }
        *wanted = Some(number);
        Ok(())
    }

    pub fn matches(&self, dimensions: Dimensions) -> bool {
        let is_wanted = |dimension: Dimension| {
            self.wanted[dimension as usize].is_none_or(|wanted| dimensions.number_in(dimension) == wanted)
        };
        self.is_empty() || Dimension::ALL.into_iter().all(is_wanted)
    }

    /// The text that each dimension must have, as [`Dimensions::text`] writes it.
    pub fn texts(&self) -> [Option<Cow<'static, str>>; 4] {
        Dimension::ALL.map(|dimension| self.wanted[dimension as usize].map(|number| dimension.text_of(number)))
    }
}

fn known_values(dimension: Dimension) -> String {
    match dimension {
        Dimension::Country => "Give the two letters of ISO 3166-1, such as US".to_owned(),
        Dimension::Region => "Give the code of ISO 3166-2, such as US-CA".to_owned(),
        Dimension::DeviceType => format!("Known: {}", DEVICE_TYPES.join(", ")),
        Dimension::AdFormat => format!("Known: {}", AD_FORMATS.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn of(device_type: &str, country: &str, region: &str, ad_format: &str) -> Dimensions {
        Dimensions::of([device_type, country, region, ad_format].map(str::as_bytes))
    }

    fn texts(dimensions: Dimensions) -> [String; 4] {
        Dimension::ALL.map(|dimension| dimensions.text(dimension).into_owned())
    }

    #[test]
    fn a_combination_gives_its_values_back() {
        assert_eq!(texts(of("mobile", "US", "CA", "banner")), ["mobile", "US", "CA", "banner"]);
        assert_eq!(texts(of("Smartphone", "usa", "US-CA", "Rich-Media")), ["mobile", "US", "CA", "rich_media"]);
        assert_eq!(texts(of("", "", "", "")), ["", "", "", ""]);
        assert_eq!(of("", "", "", ""), Dimensions::NONE);
        assert_eq!(texts(of("fridge", "Atlantis", "California", "skywriting")), [OTHER; 4]);
        // Logs on disk hold this number.
        assert_eq!(of("mobile", "US", "CA", "banner").number(), 83_450_946);
        assert_eq!(texts(of("tv", "ZZ", "75C", "out_stream")), ["tv", "ZZ", "75C", "out_stream"]);
    }

    #[test]
    fn every_region_code_has_a_number_of_its_own() {
        let codes = ["1", "A", "Z", "0A", "ZZ", "AAA", "ZZZ", "000", "999", "20R", "99Z"];
        for code in codes {
            assert_eq!(texts(of("", "FR", code, ""))[2], code);
        }
        for number in FIRST..REGION_NUMBERS {
            assert_eq!(region_number(region_text(number).as_bytes()), Some(number));
        }
        assert_eq!(region_number(b"BQ1"), None);
        assert_eq!(region_number("é".as_bytes()), None);
    }

    #[test]
    fn a_filter_finds_the_combinations_with_its_values() {
        let filter = |wanted: &[(Dimension, &str)]| {
            let mut filter = DimensionFilter::default();
            wanted.iter().try_for_each(|(dimension, text)| filter.add(*dimension, text)).map(|()| filter)
        };
        let here = of("mobile", "US", "CA", "");
        for (wanted, matches) in [
            (&[][..], true),
            (&[(Dimension::Country, "us"), (Dimension::DeviceType, "phone")], true),
            (&[(Dimension::Country, "US"), (Dimension::DeviceType, "tablet")], false),
            (&[(Dimension::AdFormat, "none")], true),
            (&[(Dimension::AdFormat, "other")], false),
            (&[(Dimension::Region, "US")], false),
        ] {
            assert_eq!(filter(wanted).unwrap().matches(here), matches, "{wanted:?}");
        }
        assert!(!filter(&[(Dimension::Region, "CA")]).unwrap().matches(of("", "CA", "", "")), "Canada is no region");
        assert!(!filter(&[(Dimension::Region, OTHER)]).unwrap().matches(of("", "Atlantis", "", "")), "it names none");
        let error = filter(&[(Dimension::AdFormat, "skywriting")]).unwrap_err().to_string();
        assert!(error.contains("'skywriting'") && error.contains("banner"), "{error}");
        let twice = filter(&[(Dimension::Country, "US"), (Dimension::Country, "DE")]);
        assert_eq!(twice, Err(FilterError::Twice("country")));
        assert!(filter(&[(Dimension::Country, "")]).is_err());
    }

    proptest! {
        #[test]
        fn any_text_has_a_number_and_its_text_has_the_same(texts in proptest::array::uniform4(".{0,6}|[A-Za-z0-9]{1,3}")) {
            let dimensions = Dimensions::of(texts.each_ref().map(|text| text.as_bytes()));
            prop_assert_eq!(Dimensions::from_number(dimensions.number()), Some(dimensions));
            let written = Dimension::ALL.map(|dimension| dimensions.text(dimension));
            prop_assert_eq!(Dimensions::of(written.each_ref().map(|text| text.as_bytes())), dimensions);
        }

        #[test]
        fn any_number_has_a_text(number in any::<u32>()) {
            if let Some(dimensions) = Dimensions::from_number(number) {
                Dimension::ALL.into_iter().for_each(|dimension| drop(dimensions.text(dimension)));
            }
        }
    }
}
