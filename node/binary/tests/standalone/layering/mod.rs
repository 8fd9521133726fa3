//! What `ARCHITECTURE.md` says must be absent is absent: crates depend in one direction, libraries stay in their room,
//! and modules with the same parent form no import cycle.

mod build_cost;
mod dependency_table;
mod import_circles;
mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use self::sources::{Source, production_sources};
use crate::project::root;

/// Crates that may not see a library of [`IO_CRATES`], directly or through anything they depend on, because it could
/// do I/O or tell the time.
const FREE_OF_IO: [&str; 8] = [
    "proto/attribution",
    "proto/anomaly",
    "raft-store/state",
    "proto/budget",
    "proto/fraud",
    "proto/privacy",
    "proto",
    "node/foreign-logs",
];

const IO_CRATES: &[&str] = &[
    "tokio",
    "mio",
    "axum",
    "hyper",
    "reqwest",
    "openraft",
    "raft-engine",
    "rdkafka",
    "sqlx",
    "object_store",
    "actix",
    "rand",
    "tempfile",
    "socket2",
];

/// Libraries that only one crate may name among its dependencies.
const ONLY_IN: [(&str, &[&str]); 9] = [
    // The checks read PostgreSQL by SQL of their own: they would prove nothing through the code they check.
    ("sqlx", &["clicktally-database", "clicktally-chaos"]),
    ("openraft", &["clicktally-raft-store"]),
    ("raft-engine", &["clicktally-raft-store"]),
    ("bincode", &["clicktally-proto"]),
    ("kafka-protocol", &["clicktally-kafka"]),
    ("datafusion", &["clicktally-sql", "clicktally-ballista"]),
    ("ballista-core", &["clicktally-ballista"]),
    (
        "parquet",
        &["clicktally-billing", "clicktally-sql", "clicktally-archive", "clicktally-archive-file", "clicktally-forms"],
    ),
    ("actix", &["clicktally-runtime", "clicktally-stream"]),
];

/// Text that production code may contain only in these files or folders, and why.
const TEXT_ONLY_IN: [(&str, &[&str], &str); 9] = [
    (
        "bootstrap.servers",
        &["proto/kafka/src/connection", "deploy/embedded/src/mirror.rs"],
        "Kafka clients are made in one room",
    ),
    ("ClientConfig::new", &["proto/kafka/src/connection"], "Kafka clients are made in one room"),
    ("sqlx::query", &["billing/database/src", "chaos-tests/suites/src/database.rs"], "one crate owns the SQL schema"),
    ("sqlx::raw_sql", &["billing/database/src"], "one crate owns the SQL schema"),
    (
        "ProjectionMask",
        &["billing/archive-file/src", "billing/archive/src/report_files/parquet_rows.rs"],
        "one crate names the archive's columns; the second takes those of reports by position",
    ),
    (
        "column_by_name",
        &["billing/archive-file/src", "billing/sql/src/result_rows.rs"],
        "the second reads results of SQL",
    ),
    ("bincode::", &["proto/src/codec.rs"], "one codec"),
    (
        "std::fs::",
        &["raft-store/src/disk_storage", "node", "billing", "deploy", "chaos-tests", "proto/kafka/src/connection"],
        "replicas reach the disk through the Storage seam",
    ),
    ("SystemTime::now", &["proto/src/clock.rs"], "time comes from the Clock seam"),
];

struct Package {
    name: String,
    /// The folder of the crate below the root, for example `proto/kafka`.
    folder: String,
    /// Normal dependencies by name, without dev- and build-dependencies.
    direct: BTreeSet<String>,
    id: String,
    targets: Vec<Target>,
}

struct Target {
    /// `lib`, `bin`, `test`, …
    kind: String,
    /// `cargo test` makes a test program of it.
    is_tested: bool,
}

struct Workspace {
    packages: Vec<Package>,
    /// Every package's normal dependencies, by package id.
    arrows: BTreeMap<String, Vec<String>>,
    names: BTreeMap<String, String>,
}

fn workspace() -> Workspace {
    let output = Command::new(env!("CARGO"))
        // Packages for other platforms need not be on this machine.
        .args(["metadata", "--format-version", "1", "--locked", "--offline", "--filter-platform", "host-tuple"])
        .current_dir(root())
        .output()
        .unwrap();
    assert!(output.status.success(), "cargo metadata: {}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let members: BTreeSet<String> = metadata["workspace_members"].as_array().unwrap().iter().map(text).collect();
    let mut names = BTreeMap::new();
    let mut packages = Vec::new();
    for package in metadata["packages"].as_array().unwrap() {
        let (id, name) = (text(&package["id"]), text(&package["name"]));
        if members.contains(&id) {
            let manifest = text(&package["manifest_path"]);
            let folder = Path::new(&manifest).parent().unwrap().strip_prefix(root()).unwrap();
            let folder = folder.to_string_lossy().replace('\\', "/");
            let normal = package["dependencies"].as_array().unwrap().iter().filter(|found| found["kind"].is_null());
            let direct = normal.map(|found| text(&found["name"])).collect();
            let target = |found: &Value| Target { kind: text(&found["kind"][0]), is_tested: found["test"] == true };
            let targets = package["targets"].as_array().unwrap().iter().map(target).collect();
            packages.push(Package { name: name.clone(), folder, direct, id: id.clone(), targets });
        }
        names.insert(id, name);
    }
    let mut arrows = BTreeMap::new();
    for node in metadata["resolve"]["nodes"].as_array().unwrap() {
        let is_normal =
            |dependency: &&Value| dependency["dep_kinds"].as_array().unwrap().iter().any(|kind| kind["kind"].is_null());
        let targets = node["deps"].as_array().unwrap().iter().filter(is_normal).map(|found| text(&found["pkg"]));
        arrows.insert(text(&node["id"]), targets.collect());
    }
    Workspace { packages, arrows, names }
}

impl Workspace {
    fn in_folder(&self, folder: &str) -> &Package {
        self.packages.iter().find(|package| package.folder == folder).unwrap_or_else(|| panic!("no crate in {folder}"))
    }

    /// The folders of our own crates that a crate names in its `[dependencies]`.
    fn folders_below(&self, package: &Package) -> BTreeSet<&str> {
        let ours = self.packages.iter().filter(|other| package.direct.contains(&other.name));
        ours.map(|other| other.folder.as_str()).collect()
    }

    fn folders(&self) -> Vec<&str> {
        self.packages.iter().map(|package| package.folder.as_str()).collect()
    }

    /// Names of everything a crate is built from, itself included.
    fn closure(&self, folder: &str) -> BTreeSet<&str> {
        let mut reached = BTreeSet::from([self.in_folder(folder).id.as_str()]);
        let mut waiting: Vec<&str> = reached.iter().copied().collect();
        while let Some(id) = waiting.pop() {
            for next in &self.arrows[id] {
                if reached.insert(next) {
                    waiting.push(next);
                }
            }
        }
        reached.into_iter().map(|id| self.names[id].as_str()).collect()
    }
}

#[test]
fn crates_depend_in_one_direction() {
    let workspace = workspace();
    let allowed = dependency_table::of_architecture();
    let listed: BTreeSet<&str> = allowed.keys().map(String::as_str).collect();
    let found: BTreeSet<&str> = workspace.folders().into_iter().collect();
    assert_eq!(found, listed, "the table of ARCHITECTURE.md lists every crate of the workspace");
    for package in &workspace.packages {
        let strays: Vec<&str> = workspace
            .folders_below(package)
            .into_iter()
            .filter(|below| !allowed[&package.folder].contains(*below))
            .collect();
        assert!(strays.is_empty(), "ARCHITECTURE.md does not allow {} to depend on {strays:?}", package.folder);
    }
}

#[test]
fn apply_and_the_other_pure_rules_are_built_from_nothing_that_does_io() {
    let workspace = workspace();
    for folder in FREE_OF_IO {
        let closure = workspace.closure(folder);
        let found: Vec<&&str> = IO_CRATES.iter().filter(|banned| closure.contains(**banned)).collect();
        assert!(found.is_empty(), "{folder} is built from {found:?}");
    }
}

#[test]
fn each_library_stays_in_its_room() {
    let workspace = workspace();
    for (library, allowed) in ONLY_IN {
        for package in &workspace.packages {
            let is_allowed = !package.direct.contains(library) || allowed.contains(&package.name.as_str());
            assert!(is_allowed, "{} names {library}: only {allowed:?} may", package.name);
        }
    }
}

#[test]
fn what_has_one_home_is_written_nowhere_else() {
    let sources = production_sources(&workspace().folders());
    for (text, homes, reason) in TEXT_ONLY_IN {
        let offends =
            |source: &&Source| source.code.contains(text) && !homes.iter().any(|home| source.path.starts_with(home));
        let strays: Vec<&str> = sources.iter().filter(offends).map(|source| source.path.as_str()).collect();
        assert!(strays.is_empty(), "`{text}` belongs to {homes:?} ({reason}), and is also in {strays:?}");
        let is_used = sources.iter().any(|source| source.code.contains(text));
        assert!(is_used, "`{text}` is nowhere: this line of TEXT_ONLY_IN checks nothing");
    }
}

/// Each circle would tie its members together: none could be understood, tested or moved without the others.
#[test]
fn modules_with_the_same_parent_form_no_import_cycle() {
    let circles = import_circles::all(&production_sources(&workspace().folders()));
    assert!(circles.is_empty(), "import circles:\n{}", circles.join("\n"));
}

/// A change of a query, a route or a threshold rebuilds few crates, and the agent stays small.
#[test]
fn crates_are_built_without_what_they_do_not_need() {
    let workspace = workspace();
    for (folder, absent) in [
        ("node/stream", ["clicktally-api", "clicktally-billing"]),
        ("node/agent", ["clicktally-database", "openraft"]),
        ("billing/fraud", ["clicktally-billing", "openraft"]),
        ("billing/privacy", ["clicktally-billing", "clicktally-fraud"]),
        ("api", ["clicktally-fraud", "clicktally-anomaly"]),
    ] {
        let closure = workspace.closure(folder);
        let found: Vec<&str> = absent.into_iter().filter(|name| closure.contains(name)).collect();
        assert!(found.is_empty(), "{folder} is built from {found:?}");
    }
}
