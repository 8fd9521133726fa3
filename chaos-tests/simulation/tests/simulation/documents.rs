//! The tables of invariants and mutants agree with the code and with the manual.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clicktally_chaos::checks::Invariant;
use clicktally_simulation::mutant_table::Mutant;
use clicktally_simulation::mutants::{row_head, seeds_max};
use regex::Regex;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap().to_owned()
}

/// One space for every run of spaces and line breaks.
fn in_one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn the_invariants_of_the_manual_are_those_of_the_table() {
    let text = std::fs::read_to_string(root().join("docs/internals/invariants.md")).unwrap();
    let (_, list) = text.split_once("\n1. CT-1: ").expect("docs/internals/invariants.md lists the invariants");
    let list = list.split("\n\n").next().unwrap();
    let line = |invariant: &Invariant| format!("{}. {invariant}: {}", invariant.number(), invariant.statement());
    let expected: Vec<String> = Invariant::ALL.iter().map(line).collect();
    assert_eq!(in_one_line(&format!("1. CT-1: {list}")), in_one_line(&expected.join(" ")));
}

#[test]
fn every_invariant_has_a_file_of_its_number() {
    let folder = root().join("chaos-tests/suites/src/checks");
    let names = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let numbered = names.filter_map(|name| Some(name.strip_prefix("ct")?.split_once('_')?.0.parse::<u8>().unwrap()));
    let in_table = Invariant::ALL.iter().map(|invariant| invariant.number());
    assert_eq!(numbered.collect::<BTreeSet<_>>(), in_table.collect::<BTreeSet<_>>());
}

#[test]
fn the_mutants_of_the_document_are_those_of_the_table() {
    let text = std::fs::read_to_string(root().join("docs/internals/simulation.md")).unwrap();
    let (_, table) = text.split_once("<!-- mutants: ").expect("the document has a table of mutants");
    let (table, _) = table.split_once("<!-- end of mutants -->").expect("the table has an end");
    let rows: Vec<&str> = table.lines().skip(3).collect();
    assert_eq!(rows.len(), Mutant::ALL.len(), "run make sim-mutants");
    for (row, &mutant) in rows.iter().zip(Mutant::ALL) {
        let (head, budget) = (row_head(mutant), format!(" {} |", seeds_max(mutant)));
        assert!(row.starts_with(&head) && row.ends_with(&budget), "run make sim-mutants: {row}");
    }
}

/// A check that has never failed may be unable to. `make sim-mutants` writes the first table from its hunts, and
/// `make chaos-mutants` fails unless the second one is true.
#[test]
fn every_invariant_kills_a_mutant() {
    let read = |document: &str| std::fs::read_to_string(root().join(document)).unwrap();
    let tables = ["docs/internals/simulation.md", "docs/operating/chaos.md"].map(read).concat();
    let mut unproven = Vec::from_iter(Invariant::ALL.iter().map(Invariant::to_string));
    unproven.retain(|invariant| !tables.contains(&format!("| {invariant} |")));
    assert_eq!(unproven, [""; 0], "add a mutant: see docs/internals/simulation.md");
}

/// Every Rust source file below a folder.
fn sources(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() && name != "target" && !name.starts_with('.') {
            sources(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
}

/// A mutant that is not planted cannot be found, and one that is not in the table is never hunted.
#[test]
fn the_planted_mutants_are_those_of_the_table() {
    let mut files = Vec::new();
    sources(&root(), &mut files);
    let code: String = files.iter().map(|path| std::fs::read_to_string(path).unwrap()).collect();
    let call = Regex::new(r#"is_broken\("([^"]+)"\)"#).unwrap();
    let planted: BTreeSet<&str> = call.captures_iter(&code).map(|found| found.get(1).unwrap().as_str()).collect();
    // The histories of `billing/tests/nightly`, the live journey and a chaos suite hunt these, on real services.
    let of_archive =
        ["older-version-ignored", "parts-deleted-unchecked", "outdated-copy-reused", "last-record-unarchived"];
    assert_eq!(planted, Mutant::ALL.iter().map(|mutant| mutant.name()).chain(of_archive).collect());
}
