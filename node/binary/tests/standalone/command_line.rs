//! What the program does without a cluster.

use std::process::Command;

use clicktally_node::config::Config;
use regex::Regex;

use crate::project::{PROGRAM, root};

#[test]
fn bash_completes_subcommands_options_and_their_values() {
    let completed = |before: &str, word: &str| {
        let script = format!(
            r#"source <("$0" completions bash); COMP_WORDS=(clicktally {before} {word})
            COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1)); _clicktally clicktally {word} "${{COMP_WORDS[-2]}}"
            echo "${{COMPREPLY[@]}}""#
        );
        String::from_utf8(Command::new("bash").args(["-c", &script, PROGRAM]).output().unwrap().stdout).unwrap()
    };
    assert_eq!(completed("", "repo"), "report\n");
    assert_eq!(completed("report", "--gran"), "--granularity\n");
    assert_eq!(completed("report --output", "c"), "csv\n");
}

#[test]
fn a_subcommand_that_has_no_csv_refuses_it() {
    let output = Command::new(PROGRAM).args(["config", "init", "--output", "csv"]).output().unwrap();
    assert!(!output.status.success() && output.stdout.is_empty());
    assert!(
        String::from_utf8_lossy(&output.stderr)
            .contains("only report, publishers, query, privacy export and account statement print CSV"),
        "{output:?}"
    );
}

fn init(arguments: &[&str]) -> String {
    let output = Command::new(PROGRAM).args(["config", "init"]).args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn config_init_takes_the_smallest_size_of_terraform_that_covers_the_rate() {
    let terraform = std::fs::read_to_string(root().join("deploy/terraform/sizes.tf")).unwrap();
    let column = Regex::new(r"(?s)(\d+) = \{(.*?)\}").unwrap();
    let mut rate_max = 0;
    for size in column.captures_iter(&terraform) {
        let keys: toml::Table = size[2].parse().unwrap();
        let wanted = |key: &str| u64::try_from(keys[key].as_integer().unwrap()).unwrap();
        let rate_min = rate_max + 1;
        rate_max = size[1].parse::<u64>().unwrap();
        let least = Config::from_toml(&init(&["--clicks-per-s", &rate_min.to_string()])).unwrap();
        let most: toml::Table = serde_json::from_str(&init(&["--clicks-per-s", &size[1], "--output=json"])).unwrap();
        for config in [least, Config::from_toml(&most.to_string()).unwrap()] {
            config.check().unwrap();
            assert_eq!(u64::from(config.cluster.groups), wanted("groups"));
            assert_eq!(config.cluster.state_bytes_max, wanted("group_state_gib") << 30);
            assert_eq!(config.billing.shards_at_once as u64, wanted("shards_at_once"));
            assert_eq!(config.fraud.slice_clicks_max as u64, wanted("slice_clicks_max"));
            assert_eq!(config.event_time.retain_final_ms, wanted("retain_final_ms"));
            let has_large_days = rate_max > 10_000;
            assert_eq!(config.reports.postgres_days, 7);
            assert_eq!(config.reports.postgres_hours, if has_large_days { 6 } else { 0 });
            assert_eq!(config.fraud.publishes_nightly_verdicts, !has_large_days);
            assert_eq!(config.nightly.defers_late_clicks, has_large_days);
        }
    }
    for (rate, remedy) in [("500001", format!("largest size is {rate_max}")), ("0", "above 0".to_owned())] {
        let output = Command::new(PROGRAM).args(["config", "init", "--clicks-per-s", rate]).output().unwrap();
        assert!(output.stdout.is_empty() && String::from_utf8_lossy(&output.stderr).contains(&remedy), "{output:?}");
    }
}

#[test]
fn the_environment_overrides_the_file_and_may_name_no_key_that_is_gone() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let shown = |text: &str, name: &str, value: &str| {
        std::fs::write(&file, text).unwrap();
        let output = Command::new(PROGRAM).args(["config", "show"]).arg(file.path()).env(name, value).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let config: Config = toml::from_str(&String::from_utf8(output.stdout).unwrap()).unwrap();
        config.fraud.mode.as_str()
    };
    assert_eq!(shown("fraud.mode = 'observe'", "CLICKTALLY_PROFILE", ""), "observe");
    assert_eq!(shown("fraud.mode = 'observe'", "CLICKTALLY_FRAUD__MODE", "off"), "off");
    for (variable, key) in [("CLICKTALLY_PROFILE", "profile"), ("CLICKTALLY_NIGHTLY__NOT_BEFORE_MS", "not_before_ms")] {
        let doctor = Command::new(PROGRAM).args(["doctor", "--config"]).arg(file.path()).env(variable, "1").output();
        let doctor = doctor.unwrap();
        let says = String::from_utf8_lossy(&doctor.stdout).contains(&format!("{key} is gone: remove it"));
        assert!(says && !doctor.status.success(), "{doctor:?}");
    }
}

#[test]
fn config_check_refuses_a_wrong_tax_rate_and_names_the_file_of_each_gone_key() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let refusal = |text: &str| {
        std::fs::write(&file, text).unwrap();
        let output = Command::new(PROGRAM).args(["config", "check"]).arg(file.path()).output().unwrap();
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    for rate in ["", "vat_basis_points = 19"] {
        assert!(refusal(&format!("[invoices]\nseller_country = 'DE'\n{rate}")).contains("vat_basis_points"));
    }
    let said = refusal("profile = '0.4'\naccess.covers_capture = false");
    for key in ["profile", "access.covers_capture = false"] {
        assert!(said.contains(&format!("{}: {key} is gone", file.path().display())), "{said}");
    }
}

#[test]
fn doctor_names_each_missing_file_once_under_its_own_setting() {
    let folder = tempfile::tempdir().unwrap();
    let here = folder.path().display().to_string();
    // Takes the place of every example host. No check gets as far as calling it.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap().to_string();
    let text = init(&[]).replace("/etc/clicktally", &here).replace("/var/lib/clicktally", &here);
    let text = text.replace("s3://example-clicks/production", &here);
    let text = text.replace("\npeers =", "\n# peers =");
    let text = Regex::new(r"\w+\.example\.com:\d+").unwrap().replace_all(&text, address.as_str());
    let mut config = Config::from_toml(&text).unwrap();
    config.invoices.key_file = format!("{here}/signing.key");
    config.fraud.relay_files = vec![format!("{here}/relays.txt")];
    std::fs::create_dir(folder.path().join("node.key")).unwrap();
    let file = folder.path().join("node.toml");
    std::fs::write(&file, toml::to_string(&config).unwrap()).unwrap();

    let output = Command::new(PROGRAM).args(["doctor", "--config"]).arg(file).output().unwrap();
    let said = String::from_utf8(output.stdout).unwrap().replace(&format!("cannot read {here}/"), "");
    let named: Vec<String> = said.lines().map(|line| line.split(": ").take(3).collect::<Vec<_>>().join(": ")).collect();
    let expected = [
        "access: access.file: access.toml",
        "kafka: log.password_file: kafka.password",
        "files: capture.link_keys: link-keys.toml",
        "peers: cluster.tls_certificate: node.crt",
        "peers: cluster.tls_key: node.key",
        "peers: cluster.tls_ca: nodes-ca.crt",
        "files: admin.tls_ca: operators-ca.crt",
        "postgres: postgres.url (password_file): postgres.password",
        "files: node.tls_certificate, admin.tls_certificate: public.crt",
        "files: node.tls_key, admin.tls_key: public.key",
        "files: fraud.relay_files: relays.txt",
        "files: invoices.key_file: signing.key",
    ];
    assert_eq!(named, expected, "{said}");
    assert_eq!(output.status.code(), Some(1));
}
