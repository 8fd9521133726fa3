//! How commands find their installation.

use std::path::PathBuf;
use std::process::Command;

use clicktally_node::config::Config;
use clicktally_program::installation::node_url;
use serde_json::json;

use super::program;
use crate::mock_node::MockNode;

fn said(command: &mut Command) -> String {
    let output = command.output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

fn config_file(folder: &tempfile::TempDir, text: &str) -> PathBuf {
    let file = folder.path().join("node.toml");
    std::fs::write(&file, text).unwrap();
    file
}

#[test]
fn every_command_that_needs_an_installation_reads_the_variable() {
    let mut program = clicktally_program::command();
    program.build();
    let mut commands: Vec<_> = program.get_subcommands().filter(|command| command.get_name() != "load").collect();
    while let Some(command) = commands.pop() {
        commands.extend(command.get_subcommands());
        let option = |name| command.get_arguments().find(|option| option.get_long() == Some(name));
        if option("url").or(option("config")).is_some() {
            let variable = option("config").and_then(clap::Arg::get_env);
            assert_eq!(variable, Some("CLICKTALLY_CONFIG".as_ref()), "{:?}", command.get_bin_name());
        }
    }
}

#[test]
fn an_option_overrides_a_variable_and_a_url_overrides_a_file() {
    let [by_file, by_url] = ["by_file", "by_url"].map(|name| MockNode::answering(json!({ "campaign_id": name })));
    let folder = tempfile::tempdir().unwrap();
    let file = config_file(&folder, &format!("node.http_listen = '{}'", by_file.address));
    let (file, url) = (file.to_str().unwrap(), by_url.url.as_str());
    let (file_variable, url_variable) = (("CLICKTALLY_CONFIG", file), ("CLICKTALLY_URL", url));
    let cases: [(&[_], &[_], _); 8] = [
        (&[], &[file_variable], "by_file"),
        (&["--config", file], &[], "by_file"),
        (&["--config", file], &[url_variable], "by_file"),
        (&["--config", file], &[("CLICKTALLY_CONFIG", "absent.toml")], "by_file"),
        (&[], &[file_variable, url_variable], "by_url"),
        (&["--config", file, "--url", url], &[], "by_url"),
        (&[], &[("CLICKTALLY_CONFIG", ""), url_variable], "by_url"),
        (&[], &[("CLICKTALLY_CONFIG", "absent.toml")], "absent.toml"),
    ];
    for (options, variables, expected) in cases {
        let said = said(program("budget status spring").args(options).envs(variables.iter().copied()));
        assert!(said.contains(expected), "{options:?} {variables:?}: {said}");
    }
}

#[test]
fn the_file_names_the_files_of_keys_and_the_address_of_links() {
    let folder = tempfile::tempdir().unwrap();
    let (here, node) = (folder.path().display(), MockNode::answering(json!({})));
    let text = format!(
        "access.file = '{here}/people.toml'\ncapture.link_keys = '{here}/links.toml'\n\
         node.public_url = 'https://clicks.example.com'\nnode.http_listen = '{}'",
        node.address
    );
    let file = config_file(&folder, &text);
    let run = |line: &str| said(program(line).env("CLICKTALLY_CONFIG", &file).current_dir(folder.path()));
    for (line, made) in [("link add-key", "links.toml"), ("access create ann --role operator", "people.toml")] {
        let said = run(line);
        assert!(folder.path().join(made).exists(), "{said}");
    }
    let link = run("link postback --advertiser acme");
    assert!(link.starts_with("https://clicks.example.com/"), "{link}");
    assert!(run("config show").contains("people.toml"));

    assert!(!run("access list").contains("has no"));
    config_file(&folder, "");
    assert!(run("access list").contains("has no [access] file"));
    assert!(run("link add-key").contains("has no [capture] link_keys"));
    assert!(!run("access list --file people.toml").contains("has no"));
}

#[test]
fn a_key_file_keeps_its_key_until_that_is_revoked_and_nothing_else_is_overwritten() {
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str| said(program(line).current_dir(folder.path()));
    let text_of = |file: &str| std::fs::read_to_string(folder.path().join(file)).unwrap();
    let create = "access create ops --role operator --key-file ops.key";
    assert!(!run(create).contains("ctk_"));
    let (key, access) = (text_of("ops.key"), text_of("access.toml"));
    assert!(run(create).contains("is kept"));
    for line in [create.replace("operator", "finance"), create.replace("ops.key", "access.toml")] {
        assert!(run(&line).contains("choose another --key-file"), "{line}");
    }
    assert_eq!((text_of("ops.key"), text_of("access.toml")), (key.clone(), access));
    run(&format!("access revoke {}", key.split('_').nth(1).unwrap()));
    run(create);
    assert!(text_of("ops.key").starts_with("ctk_") && text_of("ops.key") != key);
}

#[test]
fn a_node_is_reached_by_the_name_in_its_certificate_and_at_the_port_that_admits_the_command() {
    let mut config = Config::default();
    config.node.http_listen = "0.0.0.0:8443".to_owned();
    assert_eq!(node_url(&config, true), "http://127.0.0.1:8443");
    config.node.http_advertise = "node1.example.com:9443".to_owned();
    config.node.tls_certificate = "public.crt".to_owned();
    config.admin.listen = "0.0.0.0:9443".to_owned();
    config.admin.tls_certificate = "public.crt".to_owned();
    assert_eq!(node_url(&config, false), "https://node1.example.com:8443");
    assert_eq!(node_url(&config, true), "https://node1.example.com:9443");
}

#[test]
fn a_stopped_node_is_reported_with_a_remedy() {
    // A socket that is bound and does not listen refuses connections, and no other test can take its port.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    let complaint = said(program("account credit-limit acme").args(["--url", &url]));
    assert!(complaint.contains("start the node, or correct its URL"), "{complaint}");
}
