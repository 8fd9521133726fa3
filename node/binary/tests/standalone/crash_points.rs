//! A test or a chaos suite kills a process at every crash point of the product (`proto/src/fault.rs`).
//!
//! A point counts as armed if its name is a whole string in the code of a file that kills processes. The names of
//! stages are computed, so `billing/tests/nightly/stage_claims.rs` accounts for each stage.

use std::collections::BTreeSet;
use std::path::Path;

use regex::{Captures, Regex};

use crate::project::{files, root};

/// A comment, a raw string, a character, or a string with its content. Each may contain the first signs of the others.
const TOKEN: &str = r##"(?s)//[^\n]*|/\*.*?\*/|\br#".*?"#|\br"[^"]*"|'(?:\\.|[^'\\])'|"((?:\\.|[^"\\])*)""##;

struct Patterns {
    token: Regex,
    /// A use of `fault::point`, with the name if that is a string or a format.
    point: Regex,
    /// The ways to set `CLICKTALLY_FAIL_AT`.
    kill: Regex,
    /// The argument in a format, or the number of the visit after a name.
    variable_part: Regex,
}

impl Patterns {
    fn new() -> Patterns {
        Patterns {
            token: Regex::new(TOKEN).unwrap(),
            point: Regex::new(r#"fault::(?:\{[^}]*)?\bpoint\b(?:\(\s*(?:&format!\()?"([^"]+)")?"#).unwrap(),
            kill: Regex::new(r"FAIL_AT|is_killed_at\(|kill_at\(").unwrap(),
            variable_part: Regex::new(r"\{\w*\}|:\d+$").unwrap(),
        }
    }

    fn without_comments(&self, source: &str) -> String {
        let kept = |token: &Captures<'_>| if token[0].starts_with('/') { String::new() } else { token[0].to_owned() };
        self.token.replace_all(source, kept).into_owned()
    }

    /// `task.{stage}` becomes `task.{}`, and `raft.after_apply:25` loses its number.
    fn name(&self, text: &str) -> String {
        self.variable_part
            .replace_all(text, |part: &Captures<'_>| if part[0].starts_with('{') { "{}" } else { "" })
            .into()
    }

    fn planted(&self, path: &Path, source: &str) -> Vec<String> {
        let name = |call: Captures<'_>| match call.get(1) {
            Some(name) => self.name(name.as_str()),
            None => panic!("{}: write fault::point(\"NAME\"), so that this test finds the name", path.display()),
        };
        self.point.captures_iter(&self.without_comments(source)).map(name).collect()
    }

    fn armed(&self, source: &str) -> Vec<String> {
        if !self.kill.is_match(source) || !self.kill.is_match(&self.without_comments(source)) {
            return Vec::new();
        }
        self.token.captures_iter(source).filter_map(|token| Some(self.name(token.get(1)?.as_str()))).collect()
    }
}

#[test]
fn every_crash_point_is_armed() {
    let (patterns, mut planted, mut armed) = (Patterns::new(), BTreeSet::new(), BTreeSet::new());
    for (path, source) in files("rs").iter().filter(|(path, _)| !path.ends_with(file!())) {
        let path = path.strip_prefix(root()).unwrap();
        if path.starts_with("chaos-tests") || path.iter().any(|folder| folder == "tests") {
            armed.extend(patterns.armed(source));
        } else if source.contains("fault::") {
            planted.extend(patterns.planted(path, source));
        }
    }
    assert!(planted.contains("archive.after_upload") && planted.contains("task.{}"), "{planted:?}");
    let unarmed = Vec::from_iter(planted.difference(&armed));
    assert!(unarmed.is_empty(), "no test kills a process at {unarmed:?}: set CLICKTALLY_FAIL_AT in one");
}

#[test]
fn a_mention_arms_no_crash_point() {
    let patterns = Patterns::new();
    let source = r#"
        // is_killed_at("in.comment", child)
        /* "in.block" */
        let (quote, url) = ('"', "http://host");
        assert!(is_killed_at("a.point:3", child), "dies at in.message");
        job.kill_at(&format!("stage.{stage}"));"#;
    assert_eq!(patterns.armed(source), ["http://host", "a.point", "dies at in.message", "stage.{}"]);
    assert!(patterns.armed("let name = \"a.point\"; // For CLICKTALLY_FAIL_AT.").is_empty());
}
