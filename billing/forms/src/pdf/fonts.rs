//! Which font draws a character: the built-in Noto Sans, else one of the operator, else one of the system.

use std::path::Path;
use std::sync::OnceLock;

use unicode_script::Script;

use super::font_file::{FontError, FontFile, Typeface};

const REGULAR: &[u8] = include_bytes!("../../fonts/NotoSans-Regular.ttf");
const BOLD: &[u8] = include_bytes!("../../fonts/NotoSans-Bold.ttf");
const SYSTEM_FOLDERS: [&str; 2] = ["/usr/local/share/fonts", "/usr/share/fonts"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Weight {
    Regular = 400,
    Bold = 700,
}

/// A process needs one of these. The default has only the built-in font: Latin, Greek and Cyrillic.
pub struct Fonts {
    regular: Typeface,
    bold: Typeface,
    added: Vec<FontFile>,
    system_folders: &'static [&'static str],
    /// Read when the first text needs more than the other fonts have.
    system: OnceLock<Vec<FontFile>>,
}

impl Default for Fonts {
    fn default() -> Fonts {
        let [regular, bold] = [REGULAR, BOLD].map(|data| Typeface::new(data).expect("the built-in font is valid"));
        Fonts { regular, bold, added: Vec::new(), system_folders: &[], system: OnceLock::new() }
    }
}

impl Fonts {
    /// The built-in font and those that are installed. Installed fonts that a PDF cannot embed are skipped.
    pub fn of_system() -> Fonts {
        Fonts { system_folders: &SYSTEM_FOLDERS, ..Fonts::default() }
    }

    /// Adds the fonts in `folder` and below it.
    ///
    /// # Errors
    /// [`FontError`] if the folder has no font, or one that a PDF cannot embed.
    pub fn with_folder(mut self, folder: &Path) -> Result<Fonts, FontError> {
        let files = FontFile::all_in(folder).collect::<Result<Vec<_>, _>>()?;
        if files.is_empty() {
            let cause = "no font found; put .ttf, .otf or .ttc files into this folder".to_owned();
            return Err(FontError { path: folder.to_owned(), cause });
        }
        self.added.extend(files);
        Ok(self)
    }

    pub(super) fn built_in(&self, weight: Weight) -> &Typeface {
        if weight == Weight::Bold { &self.bold } else { &self.regular }
    }

    /// The best font besides the built-in one that has all `characters`, which are in a text of `script`.
    pub(super) fn fallback(&self, characters: &[char], script: Script, weight: Weight) -> Option<&Typeface> {
        let installed = || {
            let files = self.system_folders.iter().flat_map(|folder| FontFile::all_in(Path::new(folder)));
            files.flatten().collect()
        };
        best(&self.added, characters, script, weight)
            .or_else(|| best(self.system.get_or_init(installed), characters, script, weight))
    }
}

fn best<'a>(files: &'a [FontFile], characters: &[char], script: Script, weight: Weight) -> Option<&'a Typeface> {
    // Fonts have some letters of related scripts, but only the script's own font has all its letters and joins them.
    let of_script = format!("{}-", script.full_name().replace('_', ""));
    let mut files: Vec<&FontFile> = files.iter().filter(|file| file.lists(characters)).collect();
    files.sort_by_key(|file| {
        let (is_of_script, matches_built_in) = (file.name().contains(&of_script), file.name().starts_with("NotoSans"));
        (!is_of_script, !file.is_plain, !matches_built_in, file.weight.abs_diff(weight as u16))
    });
    files.into_iter().filter_map(FontFile::typeface).find(|typeface| typeface.has(characters))
}
