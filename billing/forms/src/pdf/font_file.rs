//! Fonts in folders. Only a font's list of characters stays in memory, until a text needs the font.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use krilla::text::Font;
use thiserror::Error;
use ttf_parser::{Face, Permissions, Tag, cmap};
use walkdir::WalkDir;

const EXTENSIONS: [&str; 4] = ["ttf", "otf", "ttc", "otc"];

#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{}: {cause}", path.display())]
pub struct FontError {
    pub(super) path: PathBuf,
    pub(super) cause: String,
}

/// One font, as it is drawn and as it is shaped.
pub(super) struct Typeface {
    pub font: Font,
    pub face: rustybuzz::Face<'static>,
}

impl Typeface {
    pub(super) fn new(data: &'static [u8]) -> Option<Typeface> {
        Some(Typeface { font: Font::new(data.into(), 0)?, face: rustybuzz::Face::from_slice(data, 0)? })
    }

    pub(super) fn has(&self, characters: &[char]) -> bool {
        characters.iter().all(|character| self.face.glyph_index(*character).is_some_and(|glyph| glyph.0 != 0))
    }
}

/// The first font of a file.
pub(super) struct FontFile {
    path: PathBuf,
    /// 400 is regular, 700 is bold.
    pub weight: u16,
    /// Neither slanted nor monospaced.
    pub is_plain: bool,
    cmap: Vec<u8>,
    typeface: OnceLock<Option<Typeface>>,
}

impl FontFile {
    /// The fonts in `folder` and below it, ordered by path. Files with other extensions are skipped.
    pub(super) fn all_in(folder: &Path) -> impl Iterator<Item = Result<FontFile, FontError>> {
        let is_font = |path: &Path| {
            path.extension().is_some_and(|found| EXTENSIONS.iter().any(|known| found.eq_ignore_ascii_case(known)))
        };
        WalkDir::new(folder).follow_links(true).sort_by_file_name().into_iter().filter_map(move |entry| match entry {
            Ok(entry) => (entry.file_type().is_file() && is_font(entry.path())).then(|| FontFile::open(entry.path())),
            Err(error) => {
                let cause = error.io_error().map_or_else(|| error.to_string(), ToString::to_string);
                Some(Err(FontError { path: error.path().unwrap_or(folder).to_owned(), cause }))
            }
        })
    }

    fn open(path: &Path) -> Result<FontFile, FontError> {
        let refused = |cause: &str| FontError { path: path.to_owned(), cause: cause.to_owned() };
        let data = std::fs::read(path).map_err(|error| refused(&error.to_string()))?;
        let face = Face::parse(&data, 0).map_err(|_| refused("not a TrueType or OpenType font; remove the file"))?;
        let has_outlines = face.tables().glyf.is_some() || face.tables().cff.is_some();
        let cmap = face.raw_face().table(Tag::from_bytes(b"cmap")).filter(|_| has_outlines);
        let cmap = cmap.ok_or_else(|| refused("the font has no TrueType or CFF outlines; use its static edition"))?;
        if face.permissions() == Some(Permissions::Restricted) {
            return Err(refused("the font's licence forbids embedding it in a PDF; use another font"));
        }
        Ok(FontFile {
            path: path.to_owned(),
            weight: face.weight().to_number(),
            is_plain: !(face.is_italic() || face.is_oblique() || face.is_monospaced()),
            cmap: cmap.to_vec(),
            typeface: OnceLock::new(),
        })
    }

    pub(super) fn name(&self) -> &str {
        self.path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    pub(super) fn lists(&self, characters: &[char]) -> bool {
        let Some(table) = cmap::Table::parse(&self.cmap) else { return false };
        characters.iter().all(|character| {
            let mut maps = table.subtables.into_iter().filter(cmap::Subtable::is_unicode);
            maps.any(|map| map.glyph_index(u32::from(*character)).is_some())
        })
    }

    /// Reads the file once and never frees its bytes. `None`: the file was removed or damaged since it was opened.
    pub(super) fn typeface(&self) -> Option<&Typeface> {
        self.typeface.get_or_init(|| Typeface::new(std::fs::read(&self.path).ok()?.leak())).as_ref()
    }
}
