//! Bounds on what the demo and the tests build.

use std::process::Command;

use super::sources::{production_sources, rust_files};
use super::workspace;
use crate::project::root;

const PROGRAMS_MAX: usize = 25;

/// Crates with async functions that other crates call. The routes of `api` are public, but only `api` calls them.
const BOXING: [&str; 13] = [
    "proto/kafka",
    "raft-store",
    "billing",
    "billing/archive",
    "billing/database",
    "billing/fraud",
    "billing/privacy",
    "node",
    "node/agent",
    "node/listener",
    "node/runtime",
    "node/spool",
    "node/stream",
];

#[test]
fn the_demo_is_built_without_the_engines_and_only_the_whole_binary_links_them() {
    let workspace = workspace();
    let is_heavy =
        |name: &&str| ["datafusion", "ballista", "tikv-jemalloc"].iter().any(|heavy| name.starts_with(heavy));
    let heavy_below = |folder: &str| Vec::from_iter(workspace.closure(folder).into_iter().filter(is_heavy));
    assert_eq!(heavy_below("chaos-tests"), [""; 0], "the package of the demo");
    let mut linking = workspace.folders();
    linking.retain(|folder| !heavy_below(folder).is_empty());
    linking.sort_unstable();
    assert_eq!(linking, ["billing/ballista", "billing/sql", "chaos-tests/features", "node/binary"]);
}

#[test]
fn the_tests_link_few_programs() {
    let mut programs = Vec::new();
    for package in workspace().packages {
        // Cargo builds the binaries of a package for its integration tests.
        let builds_binaries = package.targets.iter().any(|target| target.kind == "test");
        let linked =
            package.targets.iter().filter(|target| target.is_tested || builds_binaries && target.kind == "bin");
        programs.extend(linked.map(|target| format!("{} of {}", target.kind, package.folder)));
    }
    assert!(programs.len() <= PROGRAMS_MAX, "{} programs; add a module to one instead: {programs:#?}", programs.len());
}

#[test]
fn a_crate_without_a_program_of_unit_tests_has_no_test_that_would_never_run() {
    for package in workspace().packages {
        if !package.targets.iter().any(|target| target.is_tested && target.kind != "test") {
            let mut files = rust_files(&root().join(&package.folder).join("src"));
            let has_test =
                |text: String| ["#[test]", "::test]", "::test(", "#[cfg(test)]"].iter().any(|mark| text.contains(mark));
            files.retain(|file| has_test(std::fs::read_to_string(file).unwrap()));
            assert!(files.is_empty(), "docs/internals/testing.md names the place for the tests of {files:?}");
        }
    }
}

/// A generic function is compiled where it is called, boxed or not.
#[test]
fn a_public_async_function_is_compiled_in_its_own_crate() {
    let function = regex::Regex::new(r"(boxed\]\s*)?pub async fn (\w+)([^{]*)").unwrap();
    let generic = regex::Regex::new(r"\bimpl\b|^<[^(]*\b[A-Z]").unwrap();
    let mut unboxed = Vec::new();
    for source in production_sources(&BOXING) {
        let plain = function.captures_iter(&source.code).filter(|found| !generic.is_match(&found[3]));
        unboxed.extend(
            plain.filter(|found| found.get(1).is_none()).map(|found| format!("{}: {}", source.path, &found[2])),
        );
    }
    assert!(unboxed.is_empty(), "put #[clicktally_proto::boxed] before {unboxed:#?}");
}

#[test]
fn a_name_selects_only_the_programs_that_have_such_a_test() {
    let script = "import sys, test_programs\n\
                  programs = test_programs.all_programs()\n\
                  for name in sys.argv[1:]: print(*(each.name for each in programs if each.tests_named(name)))";
    let names = ["payment_claims::one_key_is", "exact_after_dying_before_an_apply", "topic_id::tests", "no_such_name"];
    let mut python = Command::new("python3");
    let output =
        python.args(["-B", "-c", script]).args(names).current_dir(root().join("chaos-tests")).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(String::from_utf8_lossy(&output.stdout), "nightly\nlive\nproto/kafka\n\n", "{errors}");
}
