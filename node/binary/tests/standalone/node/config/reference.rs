//! `docs/configuration.md` follows from the declarations of the keys.

use clicktally_node::config::{Config, Key};

use crate::project::require_generated;

/// The generated part of the page begins below this line.
const TABLES: &str = "<!-- Generated from node/src/config: see its documentation. -->\n";

fn tables() -> String {
    let defaults = serde_json::to_value(Config::default()).unwrap();
    let mut page = String::new();
    for (section, keys) in Config::keys() {
        page += &format!("\n## `[{section}]`\n\n| key | default | allowed | meaning |\n|---|---|---|---|\n");
        for Key { name: key, allowed, meaning } in keys {
            let default = &defaults[section][key];
            page += &format!("| `{key}` | `{default}` | {allowed} | {meaning} |\n");
        }
    }
    page
}

#[test]
fn the_reference_page_lists_every_key_with_its_default_and_no_other() {
    require_generated("docs/configuration.md", TABLES, &tables());
}

#[test]
fn every_section_of_the_file_is_in_the_reference() {
    let defaults = serde_json::to_value(Config::default()).unwrap();
    assert_eq!(defaults.as_object().unwrap().len(), Config::keys().len() + 1, "and the sources");
    for (section, keys) in Config::keys() {
        let found: Vec<&String> = defaults[section].as_object().unwrap().keys().collect();
        assert_eq!(found.len(), keys.len(), "{section}");
        assert!(keys.iter().all(|key| found.contains(&&key.name.to_owned())), "{section}: {found:?}");
    }
}
