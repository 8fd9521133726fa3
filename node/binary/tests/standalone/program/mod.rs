//! The command line. The program runs against mock nodes, and its pure rules are called directly.

mod access;
mod bench;
mod cluster;
mod help;
mod import;
mod impressions;
mod installation;
mod link_address;
mod log_output;
mod options;
mod private_files;
mod reference;
mod sample;
mod tables;
mod terms_file;
mod up_ports;
mod up_settings;
mod upgrade;
mod upgrade_comparison;

use std::process::Command;

use crate::mock_node::MockNode;
use crate::project::PROGRAM;

/// The program with these words, and without the environment, which could name other nodes or files.
fn program(line: &str) -> Command {
    let mut command = Command::new(PROGRAM);
    command.args(line.split(' ')).env_clear();
    command
}

/// What a subcommand prints when it asks this node: the standard output, and then the standard error.
fn printed(line: &str, node: &MockNode) -> String {
    let output = program(line).args(["--url", &node.url]).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// The cells of each row of the printed tables, headers included.
fn rows(printed: &str) -> Vec<Vec<&str>> {
    let rows = printed.lines().filter_map(|line| line.strip_prefix("| ")?.strip_suffix(" |"));
    rows.map(|row| row.split(" | ").map(str::trim).collect()).collect()
}
