//! Loading and checking a configuration.

mod bounds;
mod defaults;
mod files;
mod reference;
mod rules;
mod secrets;

use clicktally_node::config::{Config, ConfigError};

fn load(text: &str) -> Result<Config, ConfigError> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node.toml");
    std::fs::write(&path, text).unwrap();
    Config::load(Some(&path))
}
