//! What a node's settings lack against the recommended profile.

use clicktally_node::config::{Config, RECOMMENDED_PROFILE};
use clicktally_node::profile_gaps::profile_gaps;

fn keys(text: &str) -> Vec<String> {
    profile_gaps(&Config::from_toml(text).unwrap()).into_iter().map(|gap| gap.key).collect()
}

#[test]
fn following_every_gap_of_the_defaults_gives_the_profile() {
    let mut gaps = profile_gaps(&Config::default());
    assert_eq!(gaps[0].consequence, "suspected fraud is billed to advertisers");
    assert_eq!(gaps.pop().unwrap().setting, "profile = \"0.4\"");
    let text: String = gaps.iter().map(|gap| gap.setting.replace('[', "\n").replace("] ", ".")).collect();
    assert_eq!(keys(&text), [""; 0]);
    let followed = Config { profile: RECOMMENDED_PROFILE.to_owned(), ..Config::from_toml(&text).unwrap() };
    assert_eq!(toml::to_string(&followed), toml::to_string(&Config::recommended()));
}

#[test]
fn an_override_is_a_gap_only_if_it_weakens_the_profile() {
    assert_eq!(keys("profile = '0.3'\nreports.postgres_days = 4\nnightly.schedule = '0 1 * * *'"), [""; 0]);
    assert_eq!(keys("profile = '0.3'\nfraud.mode = 'off'"), ["fraud.mode"]);
    assert_eq!(keys("profile = '0.3'\nnightly.not_before_ms = 4102444800000"), ["nightly.not_before_ms"]);
    assert_eq!(keys("profile = '0.3'\nprivacy.log_days_max = 0"), ["privacy.log_days_max"]);
}

#[test]
fn a_node_that_never_bills_needs_no_schedule() {
    let unscheduled = |more: &str| keys(&format!("profile = '0.3'\nnightly.schedule = ''\n{more}"));
    assert_eq!(unscheduled(""), ["nightly.schedule"]);
    assert_eq!(unscheduled("node.roles = ['capture']"), [""; 0]);
    assert_eq!(unscheduled("region = { name = 'us', number = 1, primary = 'eu' }"), [""; 0]);
}
