//! Pages of text and rules. Lengths are in points, from the upper left corner.

use krilla::color::rgb;
use krilla::geom::{PathBuilder, Point};
use krilla::page::PageSettings;
use krilla::paint::{Fill, Stroke};
use krilla::surface::Surface;
use krilla::text::TextDirection;

use super::fonts::{Fonts, Weight};

/// A4.
const WIDTH: f32 = 595.0;
const HEIGHT: f32 = 842.0;
pub(crate) const LEFT: f32 = 48.0;
pub(crate) const RIGHT: f32 = WIDTH - LEFT;
const TOP: f32 = 60.0;
const BOTTOM: f32 = HEIGHT - 70.0;
const FOOTER: f32 = HEIGHT - 40.0;
const _: () = assert!(BOTTOM < FOOTER && FOOTER < HEIGHT, "the footer lies below the text and on the page");

const BLACK: u8 = 20;
const GREY: u8 = 110;
const LIGHT: u8 = 205;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Style {
    pub size: f32,
    pub weight: Weight,
    shade: u8,
}

impl Style {
    pub(crate) const fn plain(size: f32) -> Style {
        Style { size, weight: Weight::Regular, shade: BLACK }
    }

    pub(crate) const fn bold(size: f32) -> Style {
        Style { size, weight: Weight::Bold, shade: BLACK }
    }

    pub(crate) const fn grey(size: f32) -> Style {
        Style { size, weight: Weight::Regular, shade: GREY }
    }

    pub(crate) const fn leading(self) -> f32 {
        self.size * 1.4
    }
}

#[derive(Debug, Clone)]
enum Mark {
    Text { x: f32, y: f32, text: String, style: Style },
    Rule { y: f32, from: f32, to: f32, shade: u8 },
}

/// Writes from top to bottom. `y` is the lower edge of what was written last.
pub(crate) struct Sheet<'a> {
    fonts: &'a Fonts,
    pages: Vec<Vec<Mark>>,
    pub y: f32,
}

impl<'a> Sheet<'a> {
    pub(crate) fn new(fonts: &'a Fonts) -> Sheet<'a> {
        Sheet { fonts, pages: vec![Vec::new()], y: TOP }
    }

    pub(crate) fn has_room(&self, height: f32) -> bool {
        self.y + height <= BOTTOM
    }

    pub(crate) fn begin_page(&mut self) {
        self.pages.push(Vec::new());
        self.y = TOP;
    }

    fn mark(&mut self, mark: Mark) {
        self.pages.last_mut().expect("there is a first page").push(mark);
    }

    /// Writes one line under `self.y`, which stays.
    pub(crate) fn left(&mut self, x: f32, text: &str, style: Style) {
        self.mark(Mark::Text { x, y: self.y + style.size, text: text.to_owned(), style });
    }

    /// Ends at `x`.
    pub(crate) fn right(&mut self, x: f32, text: &str, style: Style) {
        let width = self.fonts.width(text, style.weight) * style.size;
        self.left(x - width, text, style);
    }

    pub(crate) fn rule(&mut self, from: f32, to: f32, is_strong: bool) {
        let shade = if is_strong { BLACK } else { LIGHT };
        self.mark(Mark::Rule { y: self.y, from, to, shade });
    }

    /// Breaks a text between words, and a word that is too long where it must.
    pub(crate) fn wrap(&self, text: &str, width: f32, style: Style) -> Vec<String> {
        let fits = |line: &str| self.fonts.width(line, style.weight) * style.size <= width;
        let mut lines = vec![String::new()];
        for word in text.split_whitespace() {
            let line = lines.last_mut().expect("there is a first line");
            let longer = if line.is_empty() { word.to_owned() } else { format!("{line} {word}") };
            if fits(&longer) {
                *line = longer;
                continue;
            }
            if !line.is_empty() {
                lines.push(String::new());
            }
            for character in word.chars() {
                let line = lines.last_mut().expect("there is a first line");
                line.push(character);
                if !fits(line) && line.chars().nth(1).is_some() {
                    line.pop();
                    lines.push(character.to_string());
                }
            }
        }
        lines
    }

    /// Draws the pages, each with `footer` and its number.
    pub(crate) fn draw(mut self, document: &mut krilla::Document, footer: &str) {
        let count = self.pages.len();
        let style = Style::grey(7.5);
        for number in 1..=count {
            let page = format!("Page {number} of {count}");
            let x = RIGHT - self.fonts.width(&page, style.weight) * style.size;
            self.pages[number - 1].extend([
                Mark::Text { x: LEFT, y: FOOTER, text: footer.to_owned(), style },
                Mark::Text { x, y: FOOTER, text: page, style },
            ]);
        }
        for marks in &self.pages {
            let mut page = document.start_page_with(PageSettings::from_wh(WIDTH, HEIGHT).expect("A4 has an area"));
            let mut surface = page.surface();
            marks.iter().for_each(|mark| self.draw_mark(&mut surface, mark));
            surface.finish();
            page.finish();
        }
    }

    fn draw_mark(&self, surface: &mut Surface<'_>, mark: &Mark) {
        let colour = |shade: u8| rgb::Color::new(shade, shade, shade).into();
        match mark {
            Mark::Text { x, y, text, style } => {
                surface.set_stroke(None);
                surface.set_fill(Some(Fill { paint: colour(style.shade), ..Fill::default() }));
                let mut x = *x;
                for run in self.fonts.runs(text, style.weight) {
                    let start = Point::from_xy(x, *y);
                    x += run.width * style.size;
                    surface.draw_text(start, run.font, style.size, &run.text, false, TextDirection::Auto);
                }
            }
            Mark::Rule { y, from, to, shade } => {
                surface.set_fill(None);
                surface.set_stroke(Some(Stroke { paint: colour(*shade), width: 0.6, ..Stroke::default() }));
                let mut path = PathBuilder::new();
                path.move_to(*from, *y);
                path.line_to(*to, *y);
                surface.draw_path(&path.finish().expect("a line has a length"));
            }
        }
    }
}
