//! The manual is true: every link, path, make target, subcommand, configuration key and metric that a page names exists.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clicktally_node::config::Config;
use regex::Regex;

use crate::project::{files, root};

/// The first group of each match in any page, with its page.
fn found_in_pages(pattern: &str) -> Vec<(PathBuf, String)> {
    let pattern = Regex::new(pattern).unwrap();
    let mut found = Vec::new();
    for (page, text) in files("md") {
        let text = text.replace("\\\n", " ");
        found.extend(pattern.captures_iter(&text).map(|groups| (page.clone(), groups[1].to_owned())));
    }
    assert!(!found.is_empty(), "no page has {pattern}");
    found
}

/// Fails with every match that `fault_of` objects to.
pub(crate) fn check_pages(pattern: &str, fault_of: impl Fn(&PathBuf, &str) -> Option<String>) {
    let faults = found_in_pages(pattern).into_iter().filter_map(|(page, text)| {
        Some(format!("\n{}: {text}: {}", page.strip_prefix(root()).unwrap().display(), fault_of(&page, &text)?))
    });
    let faults: String = faults.collect();
    assert!(faults.is_empty(), "{faults}");
}

fn absent_unless(exists: bool) -> Option<String> {
    (!exists).then(|| "it does not exist".to_owned())
}

/// The sources, except those whose paths contain one of these words.
fn code_without(words: &[&str]) -> String {
    let is_left_out = |path: &str| words.iter().any(|word| path.contains(word));
    let is_wanted = |path: &PathBuf| !is_left_out(&path.strip_prefix(root()).unwrap().to_string_lossy());
    files("rs").into_iter().filter(|(path, _)| is_wanted(path)).map(|(_, text)| text).collect()
}

/// As GitHub makes it of a heading.
fn anchor(heading: &str) -> String {
    let letters = heading.trim_start_matches('#').trim().chars();
    letters.filter(|letter| letter.is_alphanumeric() || " -_".contains(*letter)).collect::<String>().replace(' ', "-")
}

#[test]
fn links_lead_to_files_and_headings() {
    check_pages(r"\]\(([^):]+)\)", |page, link| {
        let (file, heading) = link.split_once('#').unwrap_or((link, ""));
        let file = if file.is_empty() { page.clone() } else { page.parent().unwrap().join(file) };
        let has_heading =
            |text: String| text.lines().any(|line| line.starts_with('#') && anchor(line).eq_ignore_ascii_case(heading));
        absent_unless(file.exists() && (heading.is_empty() || std::fs::read_to_string(file).is_ok_and(has_heading)))
    });
}

#[test]
fn paths_in_pages_exist() {
    let path = r"`((?:proto|raft-store|billing|api|node|deploy|chaos-tests|docs|bench|\.ci)/[^` ]*)[` ]";
    check_pages(path, |_, path| absent_unless(root().join(path).exists()));
}

#[test]
fn pages_that_the_code_names_exist() {
    let page = Regex::new(r"\bdocs/[\w/-]+\.md\b").unwrap();
    for (file, text) in [files("rs"), files("toml")].concat() {
        for named in page.find_iter(&text) {
            assert!(root().join(named.as_str()).exists(), "{}: no {}", file.display(), named.as_str());
        }
    }
}

#[test]
fn make_targets_exist() {
    let makefile = std::fs::read_to_string(root().join("Makefile")).unwrap();
    check_pages(r"(?m)(?:^|^\$ |`)make ([a-z-]+)", |_, name| absent_unless(makefile.contains(&format!("\n{name}:"))));
}

/// What is wrong with the subcommands and options of a command line. Values are not looked at.
fn fault_of_command(mut command: &clap::Command, line: &str) -> Option<String> {
    let mut words = line.split_whitespace().take_while(|word| !["|", ">", "#", "&&", "&", ";"].contains(word));
    while let Some(word) = words.next() {
        if let Some(option) = word.strip_prefix("--") {
            let name = option.split('=').next().unwrap();
            let Some(known) = command.get_arguments().find(|known| known.get_long() == Some(name)) else {
                return Some(format!("{} has no --{name}", command.get_name()));
            };
            if known.get_action().takes_values() && name == option {
                words.next();
            }
        } else if let Some(subcommand) = command.find_subcommand(word) {
            command = subcommand;
        } else if command.is_subcommand_required_set() && word.starts_with(char::is_lowercase) {
            return Some(format!("{} has no subcommand {word}", command.get_name()));
        }
    }
    None
}

#[test]
fn subcommands_and_options_in_pages_and_in_help_exist() {
    let mut program = clicktally_program::command();
    program.build();
    assert!(fault_of_command(&program, "billing rnu").is_some() && fault_of_command(&program, "up --nods").is_some());
    check_pages(r"(?m)(?:^ *\$ |`)clicktally ([^`\n]+)", |_, line| fault_of_command(&program, line));
    check_pages(r"(?s)```sh\n(.*?)```", |_, block| {
        block.lines().find_map(|line| fault_of_command(&program, line.trim().strip_prefix("clicktally ")?))
    });
    let mut commands = vec![&program];
    while let Some(command) = commands.pop() {
        commands.extend(command.get_subcommands());
        let examples = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        for line in examples.lines().filter_map(|line| line.trim().strip_prefix("clicktally ")) {
            assert_eq!(fault_of_command(&program, line), None, "the help of {}: {line}", command.get_name());
        }
    }
}

#[test]
fn configuration_keys_exist() {
    let mut known = serde_json::to_value(Config::default()).unwrap();
    known["sources"] = serde_json::json!({ "name": "", "token": "" });
    let has = |section: &str, key: &str| known[section].get(key).is_some();
    check_pages(r"`\[(\w+\] \w+)[` ]", |_, name| {
        absent_unless(name.split_once("] ").is_some_and(|(section, key)| has(section, key)))
    });
    check_pages(r"\bCLICKTALLY_([A-Z_]+__[A-Z_]+)", |_, name| {
        let name = name.to_lowercase();
        absent_unless(name == "section__key" || name.split_once("__").is_some_and(|(section, key)| has(section, key)))
    });
}

#[test]
fn the_reference_lists_every_metric_and_no_page_names_another() {
    let name = Regex::new(r#""(clicktally_[a-z0-9_]+)""#).unwrap();
    // The names in the second are those of PostgreSQL's channels.
    let code = code_without(&["tests", "billing/database"]);
    let metrics: BTreeSet<String> = name.captures_iter(&code).map(|found| found[1].to_owned()).collect();
    let reference = std::fs::read_to_string(root().join("docs/reference/metrics.md")).unwrap();
    let unlisted: Vec<&String> = metrics.iter().filter(|metric| !reference.contains(*metric)).collect();
    assert!(unlisted.is_empty(), "docs/reference/metrics.md lacks {unlisted:?}");
    check_pages(r"\b(clicktally_[a-z0-9]+_[a-z0-9_]*[a-z0-9]|clicktally_halted)[`{\[ )]", |_, name| {
        let series = ["", "_bucket", "_sum", "_count"].iter().filter_map(|ending| name.strip_suffix(ending));
        absent_unless(series.into_iter().any(|metric| metrics.contains(metric)))
    });
}

#[test]
fn the_reference_lists_every_problem_type() {
    let reference = std::fs::read_to_string(root().join("docs/reference/http.md")).unwrap();
    for kind in clicktally_capture::problem_kind::ProblemKind::ALL {
        let name = kind.uri().rsplit('/').next().unwrap();
        assert!(reference.contains(&format!("{name}`")), "docs/reference/http.md lacks {name}");
    }
}

/// A message is in double quotes within its backticks, and may end early.
#[test]
fn messages_that_runbooks_quote_are_in_the_code() {
    let code = code_without(&["tests"]);
    check_pages(r#"`"([^`]+?)"?`"#, |page, message| {
        absent_unless(!page.starts_with(root().join("docs/runbooks")) || code.contains(message))
    });
}

/// clippy reads the nearest `clippy.toml` alone.
#[test]
fn a_crates_own_lints_repeat_the_bans_of_all() {
    let bans = |file: &str| -> toml::Table { std::fs::read_to_string(root().join(file)).unwrap().parse().unwrap() };
    let pairs = [("clippy.toml", "raft-store/clippy.toml"), ("raft-store/clippy.toml", "raft-store/state/clippy.toml")];
    for (outer, inner) in pairs {
        let (all, own) = (bans(outer), bans(inner));
        for (key, value) in &all {
            let Some(banned) = value.as_array() else {
                assert_eq!(own[key], *value, "{inner}: {key}");
                continue;
            };
            banned.iter().for_each(|ban| assert!(own[key].as_array().unwrap().contains(ban), "{inner}: {ban}"));
        }
    }
}
