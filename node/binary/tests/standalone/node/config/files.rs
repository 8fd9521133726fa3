//! The files that a configuration names.

use clicktally_node::config::{Config, Key};

#[test]
fn every_key_for_a_file_is_among_the_named_files() {
    for (section, keys) in Config::keys() {
        for Key { name: key, allowed, .. } in keys {
            let value = match allowed.as_str() {
                "a file, or empty" => "'x'",
                "a list of files" => "['x']",
                _ => continue,
            };
            let config: Config = toml::from_str(&format!("[{section}]\n{key} = {value}")).unwrap();
            assert_eq!(config.named_files(), [(format!("{section}.{key}"), "x".to_owned())], "add it to files.rs");
        }
    }
}

#[test]
fn a_node_reads_only_the_files_of_its_roles() {
    let settings = ["access.file", "invoices.key_file", "webhooks.secret_file", "anomalies.webhook_url_file"];
    for (role, expected) in
        [("capture", [true, false, false, false]), ("archive", [true, true, false, false]), ("serve", [true; 4])]
    {
        let config: Config =
            toml::from_str(&format!("[node]\nroles = ['{role}']\n[anomalies]\nenabled = true")).unwrap();
        assert_eq!(settings.map(|setting| config.reads_file(setting)), expected, "{role}");
    }
}
