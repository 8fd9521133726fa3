//! Where the project's files are.

use std::path::{Path, PathBuf};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_clicktally");

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap().to_owned()
}

/// Every file of the project with this extension, and its text. Hidden folders and build products are left out.
pub(crate) fn files(extension: &str) -> Vec<(PathBuf, String)> {
    let (mut folders, mut found) = (vec![root()], Vec::new());
    while let Some(folder) = folders.pop() {
        for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            let name = path.file_name().unwrap().to_string_lossy();
            if path.is_dir() && name != "target" && !name.starts_with('.') {
                folders.push(path);
            } else if path.extension().is_some_and(|found| found == extension) {
                found.push((path.clone(), std::fs::read_to_string(path).unwrap()));
            }
        }
    }
    assert!(!found.is_empty(), "no .{extension} file below {}", root().display());
    found
}

/// Compares the part of a page below its line `marker` with the text that the code gives.
pub(crate) fn require_generated(page: &str, marker: &str, generated: &str) {
    let path = root().join(page);
    let text = std::fs::read_to_string(&path).unwrap();
    let (introduction, written) = text.split_once(marker).unwrap();
    if std::env::var_os("CLICKTALLY_WRITE_DOCS").is_some() {
        std::fs::write(&path, [introduction, marker, generated].concat()).unwrap();
    } else {
        assert!(written == generated, "{page} is outdated: run this test with CLICKTALLY_WRITE_DOCS=1");
    }
}
