//! Pages of text and rules. Lengths are in points, from the upper left corner.

use std::collections::BTreeSet;
use std::ops::Range;

use krilla::color::rgb;
use krilla::geom::{PathBuilder, Point};
use krilla::page::PageSettings;
use krilla::paint::{Fill, Stroke};
use krilla::surface::Surface;

use super::fonts::Weight;
use super::typesetter::{TextLine, Typesetter};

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
    size: f32,
    weight: Weight,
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

    const fn leading(self) -> f32 {
        self.size * 1.4
    }
}

/// Where texts are set, from its left edge to its right.
#[derive(Debug, Clone)]
pub(crate) enum Column {
    Left(Range<f32>),
    Right(Range<f32>),
    /// Aligned right and never wrapped: a number that is too wide is made smaller.
    Number(Range<f32>),
}

/// Lines of text that have their place from left to right, but none on a page yet.
pub(crate) struct Cell(Vec<Text>);

struct Text {
    x: f32,
    line: TextLine,
    style: Style,
    /// The font size: the size of `style`, or smaller.
    size: f32,
}

enum Mark {
    Text { baseline: f32, text: Text },
    Rule { y: f32, shade: u8 },
}

/// The lower edge of what was written last. A later position is greater.
#[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
pub(crate) struct Position {
    page: usize,
    y: f32,
}

/// Writes from top to bottom, and continues on the next page.
pub(crate) struct Sheet<'a> {
    typesetter: Typesetter<'a>,
    pages: Vec<Vec<Mark>>,
    pub position: Position,
}

impl<'a> Sheet<'a> {
    pub(crate) fn new(typesetter: Typesetter<'a>) -> Sheet<'a> {
        Sheet { typesetter, pages: vec![Vec::new()], position: Position { page: 0, y: TOP } }
    }

    /// The characters so far that no font has.
    pub(crate) fn missing(&self) -> &BTreeSet<char> {
        &self.typesetter.missing
    }

    pub(crate) fn skip(&mut self, height: f32) {
        self.position.y += height;
    }

    pub(crate) fn skip_to(&mut self, position: Position) {
        if position > self.position {
            self.position = position;
        }
    }

    /// Turns the page if `height` does not fit on it, and returns whether it did.
    pub(crate) fn make_room(&mut self, height: f32) -> bool {
        let is_full = self.position.y + height > BOTTOM && self.position.y > TOP;
        if is_full {
            self.position = Position { page: self.position.page + 1, y: TOP };
            self.pages.resize_with(self.pages.len().max(self.position.page + 1), Vec::new);
        }
        is_full
    }

    /// Sets `paragraphs` below each other.
    pub(crate) fn cell(&mut self, column: Column, paragraphs: &[(impl AsRef<str>, Style)]) -> Cell {
        let (Column::Left(edges) | Column::Right(edges) | Column::Number(edges)) = &column;
        let width = edges.end - edges.start;
        let line_width = if matches!(column, Column::Number(_)) { f32::INFINITY } else { width };
        let mut texts = Vec::new();
        for (text, style) in paragraphs {
            for line in self.typesetter.lines(text.as_ref(), style.weight, line_width / style.size) {
                let size = if line.width * style.size > width { width / line.width } else { style.size };
                let x = if matches!(column, Column::Left(_)) { edges.start } else { edges.end - line.width * size };
                texts.push(Text { x, line, style: *style, size });
            }
        }
        Cell(texts)
    }

    /// Writes `cells` beside each other, and moves below the longest.
    pub(crate) fn row(&mut self, cells: impl IntoIterator<Item = Cell>) {
        let top = self.position;
        for cell in cells {
            let bottom = std::mem::replace(&mut self.position, top);
            for text in cell.0 {
                let (size, leading) = (text.style.size, text.style.leading());
                self.make_room(leading);
                self.pages[self.position.page].push(Mark::Text { baseline: self.position.y + size, text });
                self.skip(leading);
            }
            self.skip_to(bottom);
        }
    }

    /// A row of one cell.
    pub(crate) fn write(&mut self, column: Column, paragraphs: &[(impl AsRef<str>, Style)]) {
        let cell = self.cell(column, paragraphs);
        self.row([cell]);
    }

    /// A row of one paragraph in each column, on one page if it fits.
    pub(crate) fn write_beside<const N: usize>(&mut self, texts: [(Column, &str, Style); N]) {
        let cells = texts.map(|(column, text, style)| self.cell(column, &[(text, style)]));
        self.make_room(height(&cells));
        self.row(cells);
    }

    pub(crate) fn rule(&mut self, is_strong: bool) {
        let shade = if is_strong { BLACK } else { LIGHT };
        self.pages[self.position.page].push(Mark::Rule { y: self.position.y, shade });
    }

    /// Draws the pages, each with `footer` and its number.
    pub(crate) fn draw(mut self, document: &mut krilla::Document, footer: &str) {
        let (count, style) = (self.pages.len(), Style::grey(7.5));
        for (number, marks) in (1..).zip(std::mem::take(&mut self.pages)) {
            let title = self.cell(Column::Left(LEFT..RIGHT), &[(footer, style)]);
            let number = self.cell(Column::Right(LEFT..RIGHT), &[(format!("Page {number} of {count}"), style)]);
            let footer = title.0.into_iter().chain(number.0).map(|text| Mark::Text { baseline: FOOTER, text });
            let mut page = document.start_page_with(PageSettings::from_wh(WIDTH, HEIGHT).expect("A4 has an area"));
            let mut surface = page.surface();
            marks.into_iter().chain(footer).for_each(|mark| draw_mark(&mut surface, mark));
            surface.finish();
            page.finish();
        }
    }
}

/// The height of a row.
pub(crate) fn height(cells: &[Cell]) -> f32 {
    cells.iter().map(|cell| cell.0.iter().map(|text| text.style.leading()).sum::<f32>()).fold(0.0, f32::max)
}

fn draw_mark(surface: &mut Surface<'_>, mark: Mark) {
    let colour = |shade: u8| rgb::Color::new(shade, shade, shade).into();
    match mark {
        Mark::Text { baseline, text: Text { x, line, style, size } } => {
            surface.set_stroke(None);
            surface.set_fill(Some(Fill { paint: colour(style.shade), ..Fill::default() }));
            let mut x = x + line.indent * size;
            for run in line.runs.into_iter().filter(|run| !run.glyphs.is_empty()) {
                surface.draw_glyphs(Point::from_xy(x, baseline), &run.glyphs, run.font, &run.text, size, false);
                x += run.width * size;
            }
        }
        Mark::Rule { y, shade } => {
            surface.set_fill(None);
            surface.set_stroke(Some(Stroke { paint: colour(shade), width: 0.6, ..Stroke::default() }));
            let mut path = PathBuilder::new();
            path.move_to(LEFT, y);
            path.line_to(RIGHT, y);
            surface.draw_path(&path.finish().expect("a line has a length"));
        }
    }
}
