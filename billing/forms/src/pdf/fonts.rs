//! Which font a text is written in, and how wide it is.

use krilla::text::Font;
use thiserror::Error;
use ttf_parser::Face;

const REGULAR: &[u8] = include_bytes!("../../fonts/NotoSans-Regular.ttf");
const BOLD: &[u8] = include_bytes!("../../fonts/NotoSans-Bold.ttf");
/// For characters that no font has.
const UNKNOWN: char = '?';

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Weight {
    Regular,
    Bold,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("font {number} cannot be read: it must be one font in the format TTF or OTF")]
pub struct NotAFont {
    pub number: usize,
}

#[derive(Clone)]
struct Typeface {
    font: Font,
    /// The same, as it is measured.
    face: Face<'static>,
}

impl Typeface {
    fn new(data: &'static [u8]) -> Option<Typeface> {
        Some(Typeface { font: Font::new(data.into(), 0)?, face: Face::parse(data, 0).ok()? })
    }
}

/// Noto Sans has Latin, Greek and Cyrillic letters. Other scripts need fonts of the operator.
#[derive(Clone)]
pub struct Fonts {
    regular: Typeface,
    bold: Typeface,
    others: Vec<Typeface>,
}

/// A piece of text in one font.
#[derive(Debug, Clone)]
pub(crate) struct Run {
    pub font: Font,
    pub text: String,
    /// In parts of the size of the font. Letters that join or move towards each other need a little less.
    pub width: f32,
}

impl Default for Fonts {
    fn default() -> Fonts {
        Fonts::new(Vec::new()).expect("our own fonts")
    }
}

impl Fonts {
    /// A process reads its fonts once: their bytes are never freed.
    ///
    /// # Errors
    /// [`NotAFont`] names the first that cannot be read, counted from 1.
    pub fn new(others: Vec<Vec<u8>>) -> Result<Fonts, NotAFont> {
        let own = |data| Typeface::new(data).expect("our own font");
        let others = (1..).zip(others).map(|(number, data)| Typeface::new(data.leak()).ok_or(NotAFont { number }));
        Ok(Fonts { regular: own(REGULAR), bold: own(BOLD), others: others.collect::<Result<_, _>>()? })
    }

    pub(crate) fn runs(&self, text: &str, weight: Weight) -> Vec<Run> {
        let own = if weight == Weight::Bold { &self.bold } else { &self.regular };
        let typefaces: Vec<&Typeface> = std::iter::once(own).chain(&self.others).collect();
        let mut runs: Vec<(usize, String)> = Vec::new();
        for character in text.chars().map(|character| if character.is_control() { ' ' } else { character }) {
            let found = typefaces.iter().position(|typeface| typeface.face.glyph_index(character).is_some());
            let (typeface, character) = found.map_or((0, UNKNOWN), |typeface| (typeface, character));
            match runs.last_mut().filter(|(last, _)| *last == typeface) {
                Some((_, run)) => run.push(character),
                None => runs.push((typeface, character.to_string())),
            }
        }
        let shaped = runs.into_iter().map(|(typeface, text)| {
            let typeface = typefaces[typeface];
            Run { font: typeface.font.clone(), width: width(&typeface.face, &text), text }
        });
        shaped.collect()
    }

    pub(crate) fn width(&self, text: &str, weight: Weight) -> f32 {
        self.runs(text, weight).iter().map(|run| run.width).sum()
    }
}

fn width(face: &Face<'_>, text: &str) -> f32 {
    let advances = text.chars().filter_map(|character| face.glyph_hor_advance(face.glyph_index(character)?));
    advances.map(f32::from).sum::<f32>() / f32::from(face.units_per_em())
}
