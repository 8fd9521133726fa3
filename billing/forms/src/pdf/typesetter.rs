//! Turns text into lines of glyphs. Lengths are in parts of the font size.
//!
//! Directions follow Unicode's UAX #9 and line breaks UAX #14. A line is cut into runs of one direction, script and
//! font, and each run is shaped. The same glyphs are measured and drawn.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use krilla::text::{Font, GlyphId, KrillaGlyph};
use rustybuzz::{Direction, Language, UnicodeBuffer};
use unicode_bidi::ParagraphBidiInfo;
use unicode_script::{Script, UnicodeScript};
use unicode_segmentation::UnicodeSegmentation;

use super::font_file::Typeface;
use super::fonts::{Fonts, Weight};

/// Glyphs of one font, from left to right.
pub(super) struct Run {
    pub font: Font,
    pub text: String,
    pub glyphs: Vec<KrillaGlyph>,
    pub width: f32,
    /// Where `text` begins in its paragraph, in bytes.
    start: usize,
}

/// Runs from left to right.
pub(super) struct TextLine {
    pub runs: Vec<Run>,
    /// Aligns the lines of a right-to-left paragraph at their right ends. `width` includes it.
    pub indent: f32,
    pub width: f32,
}

/// Sets the texts of one document.
pub(crate) struct Typesetter<'a> {
    fonts: &'a Fonts,
    /// Selects the regional forms of Han characters.
    han_language: Option<Language>,
    fallbacks: HashMap<(Vec<char>, Script, Weight), Option<&'a Typeface>>,
    /// The characters that no font has. They are written as their code points.
    pub missing: BTreeSet<char>,
}

impl<'a> Typesetter<'a> {
    /// `country` is the reader's.
    pub(super) fn new(fonts: &'a Fonts, country: &str) -> Typesetter<'a> {
        let han_language = match country {
            "CN" | "SG" => "zh-Hans",
            "TW" => "zh-Hant",
            "HK" | "MO" => "zh-HK",
            "KR" => "ko",
            _ => "ja",
        };
        let han_language = han_language.parse().ok();
        Typesetter { fonts, han_language, fallbacks: HashMap::new(), missing: BTreeSet::new() }
    }

    /// Breaks `text` where its script allows, and inside a word that is wider than `width`. An empty text has no line.
    pub(super) fn lines(&mut self, text: &str, weight: Weight, width: f32) -> Vec<TextLine> {
        let text = self.printable(text, weight);
        if text.is_empty() {
            return Vec::new();
        }
        let paragraph = ParagraphBidiInfo::new(&text, None);
        let whole = self.line(&paragraph, 0..text.len(), weight);
        if whole.width <= width {
            return vec![whole];
        }
        let mut lines = self.wrap(&paragraph, &whole, weight, width);
        if paragraph.paragraph_level.is_rtl() {
            let widest = lines.iter().map(|line| line.width).fold(0.0, f32::max);
            for line in &mut lines {
                (line.indent, line.width) = (widest - line.width, widest);
            }
        }
        lines
    }

    fn wrap(
        &mut self,
        paragraph: &ParagraphBidiInfo<'_>,
        whole: &TextLine,
        weight: Weight,
        width: f32,
    ) -> Vec<TextLine> {
        let text = paragraph.text;
        let mut advances = vec![0.0; text.len()];
        for run in &whole.runs {
            run.glyphs.iter().for_each(|glyph| advances[run.start + glyph.text_range.start] += glyph.x_advance);
        }
        let breaks: BTreeSet<usize> = unicode_linebreak::linebreaks(text).map(|(at, _)| at).collect();
        let (mut lines, mut start) = (Vec::new(), 0);
        while start < text.len() {
            // The ends of the graphemes that fit. Spaces at the end of a line need no room.
            let (mut ends, mut used) = (Vec::new(), 0.0);
            for (at, grapheme) in text[start..].grapheme_indices(true) {
                let end = start + at + grapheme.len();
                used += advances[start + at..end].iter().sum::<f32>();
                if used > width && grapheme != " " && !ends.is_empty() {
                    break;
                }
                ends.push(end);
            }
            // Letters change their shapes at the ends of a line, so a line may turn out wider than it was estimated.
            loop {
                let last = ends.iter().rposition(|end| breaks.contains(end)).unwrap_or(ends.len() - 1);
                let length = text[start..ends[last]].trim_end_matches(' ').len();
                let line = self.line(paragraph, start..start + length.max(1), weight);
                if line.width <= width || last == 0 {
                    lines.push(line);
                    start = ends[last];
                    break;
                }
                ends.truncate(last);
            }
        }
        lines
    }

    /// One paragraph, in which some font has every visible character.
    fn printable(&mut self, text: &str, weight: Weight) -> String {
        let mut printable = String::new();
        for character in text.chars() {
            let is_space = character.is_control() || matches!(character, '\u{2028}' | '\u{2029}');
            if is_space {
                printable.push(' ');
            } else if self.typeface(character.encode_utf8(&mut [0; 4]), character.script(), weight).is_some() {
                printable.push(character);
            } else {
                self.missing.insert(character);
                printable.push_str(&format!("[U+{:04X}]", u32::from(character)));
            }
        }
        printable.trim().to_owned()
    }

    fn typeface(&mut self, text: &str, script: Script, weight: Weight) -> Option<&'a Typeface> {
        let fonts = self.fonts;
        let visible: Vec<char> = text.chars().filter(|character| !is_invisible(*character)).collect();
        if fonts.built_in(weight).has(&visible) {
            return Some(fonts.built_in(weight));
        }
        let known = self.fallbacks.entry((visible, script, weight));
        *known.or_insert_with_key(|(visible, ..)| fonts.fallback(visible, script, weight))
    }

    /// `range` is not empty.
    fn line(&mut self, paragraph: &ParagraphBidiInfo<'_>, range: Range<usize>, weight: Weight) -> TextLine {
        let (levels, directed) = paragraph.visual_runs(range);
        let mut runs = Vec::new();
        for range in directed {
            let is_rtl = levels[range.start].is_rtl();
            let mut pieces = self.pieces(paragraph.text, range, weight);
            if is_rtl {
                pieces.reverse();
            }
            runs.extend(pieces.iter().map(|piece| self.shape(paragraph.text, piece, is_rtl)));
        }
        TextLine { width: runs.iter().map(|run| run.width).sum(), indent: 0.0, runs }
    }

    /// Cuts a range of one direction where its script or font changes. Digits and punctuation continue a script.
    fn pieces(&mut self, text: &str, range: Range<usize>, weight: Weight) -> Vec<Piece<'a>> {
        let script_of = |text: &str| {
            let is_shared = |script: &Script| matches!(script, Script::Common | Script::Inherited | Script::Unknown);
            text.chars().map(|character| character.script()).find(|script| !is_shared(script))
        };
        let mut script = script_of(&text[range.clone()]).unwrap_or(Script::Common);
        let mut pieces: Vec<Piece<'a>> = Vec::new();
        for (at, grapheme) in text[range.clone()].grapheme_indices(true) {
            if grapheme.chars().all(is_invisible) {
                continue;
            }
            script = script_of(grapheme).unwrap_or(script);
            // A letter and its marks stay in one font, if any has them all.
            let common = self.typeface(grapheme, script, weight);
            for (offset, character) in grapheme.char_indices() {
                let typeface = common.or_else(|| self.typeface(character.encode_utf8(&mut [0; 4]), script, weight));
                let typeface = typeface.unwrap_or(self.fonts.built_in(weight));
                let start = range.start + at + offset;
                let end = start + character.len_utf8();
                match pieces.last_mut() {
                    Some(last) if last.script == script && std::ptr::eq(last.typeface, typeface) => {
                        last.range.end = end
                    }
                    _ => pieces.push(Piece { range: start..end, script, typeface }),
                }
            }
        }
        pieces
    }

    fn shape(&self, paragraph: &str, piece: &Piece<'_>, is_rtl: bool) -> Run {
        let (text, Typeface { font, face }) = (&paragraph[piece.range.clone()], piece.typeface);
        let mut buffer = UnicodeBuffer::new();
        buffer.push_str(text);
        buffer.set_direction(if is_rtl { Direction::RightToLeft } else { Direction::LeftToRight });
        if let Some(language) = self.han_language.as_ref().filter(|_| piece.script == Script::Han) {
            buffer.set_language(language.clone());
        }
        let shaped = rustybuzz::shape(face, &[], buffer);
        let clusters: BTreeSet<usize> = shaped.glyph_infos().iter().map(|glyph| glyph.cluster as usize).collect();
        let scaled = |units: i32| units as f32 / font.units_per_em();
        let glyphs = shaped.glyph_infos().iter().zip(shaped.glyph_positions()).map(|(glyph, position)| {
            let start = glyph.cluster as usize;
            KrillaGlyph {
                glyph_id: GlyphId::new(glyph.glyph_id),
                text_range: start..clusters.range(start + 1..).next().copied().unwrap_or(text.len()),
                x_advance: scaled(position.x_advance),
                x_offset: scaled(position.x_offset),
                y_offset: scaled(position.y_offset),
                y_advance: 0.0,
                location: None,
            }
        });
        let glyphs: Vec<KrillaGlyph> = glyphs.collect();
        let width = glyphs.iter().map(|glyph| glyph.x_advance).sum();
        Run { font: font.clone(), text: text.to_owned(), glyphs, width, start: piece.range.start }
    }
}

/// A part of a paragraph that is shaped as one.
struct Piece<'a> {
    range: Range<usize>,
    script: Script,
    typeface: &'a Typeface,
}

/// Joiners, marks of direction, variation selectors and the like. They affect their neighbours and need no glyph.
fn is_invisible(character: char) -> bool {
    matches!(u32::from(character), 0xAD | 0x34F | 0x61C | 0x180B..=0x180E | 0x200B..=0x200F | 0x202A..=0x202E
        | 0x2060..=0x206F | 0xFE00..=0xFE0F | 0xFEFF | 0xE0000..=0xE0FFF)
}

/// Joins texts of users so that the direction of one does not reorder the others.
pub(super) fn joined(parts: &[String]) -> String {
    parts.iter().map(|part| format!("\u{2068}{part}\u{2069}")).collect::<Vec<_>>().join(" · ")
}
