//! The options that many subcommands share. These tests parse command lines, and run none.

use clap::{CommandFactory, FromArgMatches, Parser};
use clicktally_program::Cli;
use clicktally_program::base_url::{Refusal, check};
use clicktally_program::log_output::LogFormat;

fn refusal(line: &str) -> Option<Refusal> {
    let matches = Cli::command().try_get_matches_from(format!("clicktally {line}").split(' ')).unwrap();
    check(&Cli::from_arg_matches(&matches).unwrap().verb, &matches).err()
}

#[test]
fn a_url_without_a_scheme_is_refused_with_the_url_to_write() {
    for subcommand in [
        "backup --to folder",
        "budget status spring",
        "catalog import ads.csv",
        "cluster status",
        "cluster upgrade check",
        "conversions import orders.csv",
        "load",
        "region status",
        "report --campaign spring --from 2026-11-01 --to 2026-12-01",
        "watch access.log",
    ] {
        for host in ["localhost:8080", "127.0.0.1:8080", "node1"] {
            let Refusal { fault: said, exit_code } = refusal(&format!("{subcommand} --url {host}")).unwrap();
            let is_usage_error = subcommand.starts_with("report") && host != "localhost:8080";
            assert_eq!(exit_code, if is_usage_error { 2 } else { 1 }, "{subcommand} --url {host}");
            assert!(said.contains(&format!("no scheme: write https://{host}, or")), "{subcommand}: {said}");
        }
    }
    assert!(refusal("cluster --url [::1]:8080 status").unwrap().fault.contains("https://[::1]:8080"));
    for url in ["", "ftp://me:hunter2@node1", "http://node1:port", "me:hunter2@node1"] {
        let said = refusal(&format!("cluster status --url={url}")).unwrap().fault;
        assert!(said.contains("https://") && !said.contains("hunter2"), "{said}");
    }
}

#[test]
fn a_url_that_can_work_is_not_refused() {
    for line in [
        "cluster status --url HTTPS://node1/behind/a/proxy/",
        "watch access.log --url node1 --url http://node2",
        "link postback --advertiser acme --url //clicks.example.com",
        "link postback --advertiser acme --url https://clicks.example.com:{PORT}",
        "link postback --advertiser acme --url clicks.example.com",
        "import old.log --url node1",
        "config init",
    ] {
        assert!(refusal(line).is_none(), "{line}");
    }
}

/// A global option replaces a subcommand's own option of the same name, which then fails only when it is read.
#[test]
fn global_options_leave_the_options_of_subcommands_alone() {
    for verb in ["import --format nginx", "watch --url http://127.0.0.1:1 --format nginx"] {
        let line = format!("clicktally {verb} a.log --log-format $uri --log-output json");
        assert_eq!(Cli::try_parse_from(line.split(' ')).unwrap().log_output, LogFormat::Json);
    }
}

#[test]
fn every_option_for_an_amount_refuses_a_negative_one_and_one_with_two_meanings() {
    let lines = [
        "campaign set spring --budget",
        "campaign set spring --cost-per-click",
        "campaign set spring --tolerance",
        "campaign set spring --daily-budget",
        "account credit-limit acme --amount",
        "link make --price",
        "link sign-price",
        "fraud evaluate --cost-per-click",
    ];
    let amounts = [("-5", "must not be negative"), ("1.125", "write 1125 or 1.1250")];
    for (line, (amount, reason)) in lines.into_iter().flat_map(|line| amounts.map(|amount| (line, amount))) {
        let said = Cli::command().try_get_matches_from(format!("clicktally {line} {amount}").split(' ')).unwrap_err();
        assert!(said.to_string().contains(reason), "{line}: {said}");
    }
}
