//! The rules of money and deletion belong to the installation.

use clicktally_node::config::{Config, InstallationRules};

fn file(text: &str) -> Config {
    Config::from_toml(text).unwrap()
}

/// Members with these files, and the ids 1, 2, ….
fn members(files: &[&str]) -> InstallationRules {
    InstallationRules((1..).zip(files.iter().map(|text| file(text).rules())).collect())
}

const NODE: &str = "fraud = { mode = 'observe', clicks_per_second = 3, denied_user_files = ['/etc/denied'] }
    invoices = { seller_name = 'Example Ads', series = 'EX' }
    privacy = { personal_days = 90, truncate_addresses = true }
    event_time.max_ahead_ms = 1000
    billing.memory_mib = 64";

#[test]
fn a_file_that_lacks_the_rules_gets_those_of_the_members_and_keeps_its_other_keys() {
    let (rules, command) = (members(&[NODE, NODE]), file("billing.memory_mib = 32"));
    let ruled = rules.over(&command).unwrap();
    assert_eq!(ruled.rules(), file(NODE).rules());
    assert_eq!((ruled.fraud.clicks_per_second, &*ruled.invoices.series), (3, "EX"));
    assert_eq!((ruled.batch_options().max_ahead_ms, ruled.billing.memory_mib), (1_000, 32));
    assert_eq!((rules.refusal(&command), rules.refusal(&ruled), rules.findings()), (None, None, Vec::new()));
}

#[test]
fn a_command_gives_no_tax_rate_to_the_seller_of_the_members() {
    let (rules, command) = (members(&[NODE]), file("invoices.vat_basis_points = 0"));
    assert_eq!(rules.over(&command).unwrap().invoices.vat_basis_points, None);
    assert!(rules.refusal(&command).unwrap().ends_with("invoices.vat_basis_points: restart the nodes with it"));
}

#[test]
fn the_longest_period_applies_and_stops_no_bill() {
    let rules = members(&[
        "privacy = { personal_days = 30, archive_days = 400 }\nreports.minutes_kept_days = 100",
        "privacy.personal_days = 90\nreports.minutes_kept_days = 10",
    ]);
    let command = file("privacy = { personal_days = 1, archive_days = 1 }");
    let Config { privacy, reports, .. } = rules.over(&command).unwrap();
    assert_eq!((privacy.personal_days, privacy.archive_days, reports.minutes_kept_days), (90, 0, 100));
    assert_eq!((rules.findings().len(), rules.refusal(&command)), (3, None));
}

#[test]
fn members_that_differ_in_a_rule_of_money_bill_nothing() {
    let refusal = members(&["", "fraud.mode = 'off'", ""]).refusal(&file("")).unwrap();
    assert!(refusal.contains(r#"fraud.mode is "enforce" on node 1, 3, but "off" on node 2"#), "{refusal}");
    let refusal = members(&["", "fraud.allowed_users = ['ann']"]).refusal(&file("")).unwrap();
    assert!(refusal.contains("fraud.allowed_users") && !refusal.contains("ann"), "{refusal}");
}

#[test]
fn only_a_restart_with_the_value_of_another_member_is_a_step_of_a_change() {
    let (old, new) = ("", "fraud.mode = 'off'");
    let rules = members(&[new, old, "reports.minutes_kept_days = 100"]);
    let restarts = [(2, new), (1, old), (2, old), (1, new), (2, "fraud.mode = 'observe'"), (4, new)];
    let steps = restarts.map(|(member, text)| rules.is_step_to_agreement(member, &file(text)));
    assert_eq!(steps, [true, true, false, false, false, false]);
    // Status ranks a finding by these words.
    assert!(matches!(&rules.disagreements()[..], [only] if only.starts_with("nothing is billed")));
}

#[test]
fn only_a_dry_run_may_name_another_rule_than_the_members_have() {
    let (rules, command) = (members(&[NODE]), file("fraud.mode = 'enforce'"));
    assert!(rules.refusal(&command).unwrap().contains("for this command"));
    assert_eq!(rules.over(&command).unwrap().fraud.mode.as_str(), "observe");
    let tried = rules.under(&command).unwrap();
    assert_eq!((tried.fraud.mode.as_str(), tried.fraud.clicks_per_second), ("enforce", 3));
}

#[test]
fn a_command_keeps_its_own_paths_and_may_name_the_seller_that_no_member_has() {
    let command = file("fraud.denied_user_files = ['copy']\ninvoices.seller_name = 'Own'");
    let rules = members(&["fraud.denied_user_files = ['/etc/denied']", "fraud.denied_user_files = ['/srv/denied']"]);
    let ruled = rules.over(&command).unwrap();
    assert_eq!((&*ruled.fraud.denied_user_files[0], &*ruled.invoices.seller_name), ("copy", "Own"));
    assert_eq!(rules.refusal(&command), None);
}
