//! Finds import cycles among the modules of a crate that have the same parent.
//!
//! A folder counts as one module, with the imports of all its files. A module and its own descendants may use each
//! other. A name that a module only imports or re-exports belongs to the module that defines it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::Regex;

use super::sources::Source;

/// The parts of a simulated world or of the demo all act on one shared state. Only the top-level modules of these
/// crates are checked.
const SCENARIO_CRATES: [&str; 2] = ["chaos-tests", "chaos-tests/simulation"];
/// How many re-exports of one name are followed.
const REEXPORTS_MAX: usize = 8;

/// Comments and literals are single tokens, so that a path inside them does not count.
static TOKEN: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r##"(?s)//[^\n]*|r#".*?"#|"(?:\\.|[^"\\])*"|'\\?.'|\w+|::|\S"##).unwrap());

/// From the root of the crate.
type ItemPath<'a> = Vec<&'a str>;
type Arrows = BTreeMap<String, BTreeSet<String>>;

/// What one file names of its own crate.
#[derive(Default)]
struct Imports<'a> {
    paths: Vec<ItemPath<'a>>,
    /// The paths of its `use` declarations, by the names that they introduce.
    names: BTreeMap<&'a str, ItemPath<'a>>,
}

/// One line for each cycle of any crate.
pub(crate) fn all(sources: &[Source]) -> Vec<String> {
    let folders: BTreeSet<&str> = sources.iter().map(|source| source.crate_folder.as_str()).collect();
    let mut circles = Vec::new();
    for folder in folders {
        let mut arrows = arrows_of(sources.iter().filter(|source| source.crate_folder == folder));
        arrows.retain(|module, _| !(SCENARIO_CRATES.contains(&folder) && module.contains("::")));
        circles.extend(circles_of(&arrows).into_iter().map(|circle| format!("{folder}: {}", circle.join(", "))));
    }
    circles
}

/// `sink/window_rows.rs` is the module `sink::window_rows`.
fn module_of(source: &Source) -> ItemPath<'_> {
    let inside = source.path.split_once("/src/").map_or("", |(_, inside)| inside);
    inside.trim_end_matches(".rs").split('/').filter(|part| !matches!(*part, "mod" | "lib")).collect()
}

/// An import connects the two modules at which the paths of its user and of its definition part.
fn arrows_of<'a>(sources: impl Iterator<Item = &'a Source>) -> Arrows {
    let files: BTreeMap<_, _> = sources.map(|source| (module_of(source), source.code.as_str())).collect();
    let modules: BTreeMap<_, _> = files.keys().map(|module| (module.clone(), imports_of(module, &files))).collect();
    let mut arrows = Arrows::new();
    for (from, imports) in &modules {
        for path in &imports.paths {
            let to = defining_module(path.clone(), &modules);
            if let Some(fork) = from.iter().zip(&to).position(|(own, other)| own != other) {
                arrows.entry(from[..=fork].join("::")).or_default().insert(to[..=fork].join("::"));
            }
        }
    }
    arrows
}

fn imports_of<'a>(module: &[&'a str], files: &BTreeMap<ItemPath<'a>, &'a str>) -> Imports<'a> {
    let tokens: Vec<&str> = TOKEN.find_iter(files[module]).map(|token| token.as_str()).collect();
    let is_local = |first: &'a str| {
        matches!(first, "crate" | "super" | "self") || files.contains_key(&[module, &[first]].concat())
    };
    let (mut imports, mut rest) = (Imports::default(), tokens.as_slice());
    while let Some(&previous) = rest.split_off_first() {
        if previous != "::" && matches!(rest, [first, "::", ..] if is_local(first)) {
            for (name, path) in take_tree(&mut rest, module.to_vec()) {
                if previous == "use" {
                    imports.names.insert(name, path.clone());
                }
                imports.paths.push(path);
            }
        }
    }
    imports
}

/// Takes a path such as `super::a::{b, c::D as E}` off the tokens. Returns its leaves, each with its local name.
fn take_tree<'a>(tokens: &mut &[&'a str], mut path: ItemPath<'a>) -> Vec<(&'a str, ItemPath<'a>)> {
    match *tokens.split_off_first().unwrap() {
        "{" => {
            let mut leaves = Vec::new();
            while !skip(tokens, "}") {
                leaves.extend(take_tree(tokens, path.clone()));
                skip(tokens, ",");
            }
            return leaves;
        }
        "crate" => path.clear(),
        "super" => path.truncate(path.len().saturating_sub(1)),
        "self" => {}
        name => path.push(name),
    }
    if skip(tokens, "::") {
        return take_tree(tokens, path);
    }
    let name = if skip(tokens, "as") { tokens.split_off_first() } else { path.last() };
    vec![(name.copied().unwrap_or_default(), path)]
}

fn skip(tokens: &mut &[&str], expected: &str) -> bool {
    tokens.first() == Some(&expected) && tokens.split_off_first().is_some()
}

fn defining_module<'a>(mut path: ItemPath<'a>, modules: &BTreeMap<ItemPath<'a>, Imports<'a>>) -> ItemPath<'a> {
    for _ in 0..REEXPORTS_MAX {
        let length = (0..=path.len()).rfind(|length| modules.contains_key(&path[..*length])).unwrap_or(0);
        let (module, item) = path.split_at(length);
        match item.first().and_then(|name| modules.get(module)?.names.get(name)) {
            Some(origin) => path = [origin, &item[1..]].concat(),
            None => return module.to_vec(),
        }
    }
    panic!("{} is re-exported more than {REEXPORTS_MAX} times", path.join("::"))
}

/// Members of a circle reach each other; a module that reaches itself through others is in one.
fn circles_of(arrows: &Arrows) -> BTreeSet<Vec<String>> {
    let reach: BTreeMap<&String, BTreeSet<&String>> = arrows.keys().map(|from| (from, reached(from, arrows))).collect();
    let mut circles = BTreeSet::new();
    for (from, targets) in &reach {
        if targets.contains(*from) {
            let is_tied = |other: &&&String| reach.get(**other).is_some_and(|back| back.contains(*from));
            circles.insert(targets.iter().filter(is_tied).map(|member| (*member).clone()).collect());
        }
    }
    circles
}

fn reached<'a>(from: &String, arrows: &'a Arrows) -> BTreeSet<&'a String> {
    let mut reached = BTreeSet::new();
    let mut waiting: Vec<&String> = arrows.get(from).into_iter().flatten().collect();
    while let Some(next) = waiting.pop() {
        if reached.insert(next) {
            waiting.extend(arrows.get(next).into_iter().flatten());
        }
    }
    reached
}

/// The cycles of a crate in which `sink::b` and `top` use `sink::a`, which has this code.
fn circles_with(crate_folder: &str, code: &str) -> Vec<String> {
    let files = [
        ("lib.rs", "pub use sink::Renamed; pub use top::Top;"),
        ("top.rs", "use crate::sink::a::A;"),
        ("sink/mod.rs", "pub use self::a::A; pub use b::{B, B as Renamed}; struct Shared;"),
        ("sink/a.rs", code),
        ("sink/b/mod.rs", ""),
        ("sink/b/deep.rs", "use super::super::a::A;"),
        ("sink/c.rs", "use super::b::B;"),
        ("sink/leaf.rs", ""),
    ];
    all(&files.map(|(path, code)| Source {
        path: format!("{crate_folder}/src/{path}"),
        crate_folder: crate_folder.to_owned(),
        code: code.to_owned(),
    }))
}

#[test]
fn a_planted_circle_is_found_in_each_spelling() {
    for code in [
        "use crate::sink::b::B;",
        "use super::b::B;",
        "use super::b;",
        "use super::b::*;",
        "use super::super::sink::b::deep::Deep;",
        "use super::{leaf::{self, Leaf as Other}, b::B,};",
        "use crate::{sink::{leaf, b::{self}}};",
        "use super::B;",
        "use crate::Renamed;",
        "fn call() { quote('\"'); super::b::run::<u8>(\"\") }",
    ] {
        assert_eq!(circles_with("planted", code), ["planted: sink::a, sink::b"], "{code}");
    }
    assert_eq!(circles_with("planted", "use super::c::C;"), ["planted: sink::a, sink::b, sink::c"]);
    assert_eq!(circles_with("planted", "use crate::Top;"), ["planted: sink, top"]);
    assert_eq!(circles_with("chaos-tests", "use crate::{Top, Renamed};"), ["chaos-tests: sink, top"]);
}

#[test]
fn a_chain_a_parents_own_item_and_a_path_in_a_text_are_no_circle() {
    for code in ["use super::leaf::Leaf;", "use super::Shared;", "say(\"super::b::B\"); // super::b::B"] {
        assert!(circles_with("planted", code).is_empty(), "{code}");
    }
}
