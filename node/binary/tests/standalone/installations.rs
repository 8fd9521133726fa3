//! The five ways to install give the same settings for money and lifetimes.
//!
//! These tests need neither Helm nor OpenTofu nor Compose. They read the manual's first installation, and every literal
//! setting in the templates, whatever its condition. `make test-deploy` compares what the real tools render.

use std::collections::BTreeMap;
use std::process::Command;

use clicktally_node::config::Config;
use clicktally_program::tools::up::settings::{production_settings, up_settings};
use regex::Regex;

use crate::project::{PROGRAM, root};

const PREFIXES: [&str; 8] =
    ["event_time.", "budget.", "fraud.", "billing.", "nightly.", "reports.", "privacy.", "log.window_counts_days"];

/// Values as TOML, by `section.key`.
type Settings = BTreeMap<String, String>;

fn money_and_lifetimes(config: &Config) -> Settings {
    let mut settings = Settings::new();
    for (section, keys) in toml::Table::try_from(config).unwrap() {
        let keys = keys.as_table().into_iter().flatten();
        settings.extend(keys.map(|(key, value)| (format!("{section}.{key}"), value.to_string())));
    }
    settings.retain(|key, _| PREFIXES.iter().any(|prefix| key.starts_with(prefix)) && !key.contains("executors"));
    settings
}

fn differences(settings: &Settings, wanted: &Settings) -> Vec<String> {
    let differing = settings.iter().filter(|(key, value)| wanted[*key] != **value);
    differing.map(|(key, value)| format!("{key} = {value}")).collect()
}

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap()
}

/// The first group of the pattern, which the file must have.
fn find(path: &str, pattern: &str) -> String {
    let text = read(path);
    let found = Regex::new(&format!("(?m){pattern}")).unwrap().captures(&text);
    found.unwrap_or_else(|| panic!("{path} lacks {pattern}"))[1].to_owned()
}

fn printed(command: &mut Command) -> Settings {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    money_and_lifetimes(&Config::from_toml(&String::from_utf8(output.stdout).unwrap()).unwrap())
}

fn by_package() -> Settings {
    let arguments = find("docs/operating/packages.md", r"^clicktally (.*) > /etc/clicktally/node.toml");
    printed(Command::new(PROGRAM).args(arguments.split(' ')))
}

fn by_compose() -> Settings {
    let dotenv = format!("deploy/compose/{}", find("docs/operating/packages.md", r"^cp (\S+) \.env"));
    let mut show = Command::new(PROGRAM);
    show.args(["config", "show"]).arg(root().join("deploy/compose/node.toml"));
    let variable = Regex::new(r#"(CLICKTALLY_\w+__\w+): "?([^"\n]*)"#).unwrap();
    for file in find(&dotenv, "^COMPOSE_FILE=(.*)").split(':') {
        for found in variable.captures_iter(&read(&format!("deploy/compose/{file}"))) {
            show.env(&found[1], &found[2]);
        }
    }
    printed(&mut show)
}

/// The defaults, overridden by the literal settings of the templates.
fn by_templates(page: &str, templates: &[&str]) -> Settings {
    assert_eq!(find(page, r"^lifetimes *[:=] (\w+)"), "true", "{page}");
    let mut settings = money_and_lifetimes(&Config::default());
    let literal = Regex::new(r#"(?m)(\w+) *[:=] ("[^"$]*"|\w+) *(?:[,}]|$)"#).unwrap();
    for template in templates {
        for found in literal.captures_iter(&read(template)) {
            let ending = format!(".{}", &found[1]);
            for (_, value) in settings.iter_mut().filter(|(key, _)| key.ends_with(&ending)) {
                found[2].clone_into(value);
            }
        }
    }
    settings
}

#[test]
fn all_five_ways_to_install_give_the_same_settings_for_money_and_lifetimes() {
    let defaults = money_and_lifetimes(&Config::default());
    let package = by_package();
    let erasing = [
        "privacy.archive_days = 1096",
        "privacy.personal_days = 90",
        "privacy.set_aside_days = 30",
        "reports.details_kept_days = 35",
    ];
    assert_eq!(differences(&package, &defaults), erasing);

    let chart = "deploy/chart/templates/_config.tpl";
    for (way, settings) in [
        ("chart", by_templates("docs/operating/kubernetes.md", &[chart])),
        ("Terraform", by_templates("docs/operating/aws.md", &[chart, "deploy/terraform/outputs.tf"])),
        ("Compose", by_compose()),
    ] {
        assert_eq!(differences(&settings, &package), [""; 0], "{way}");
    }

    let one_machine = production_settings(tempfile::tempdir().unwrap().path(), None).unwrap();
    assert_eq!(differences(&money_and_lifetimes(&one_machine), &package), ["privacy.old_versions_days = 2"]);
    let up = up_settings(tempfile::tempdir().unwrap().path(), None, false).unwrap();
    assert_eq!(differences(&money_and_lifetimes(&up), &defaults), [""; 0]);
}
