//! The layout of `--help`.

use super::program;

fn help(line: &str) -> String {
    String::from_utf8(program(line).output().unwrap().stdout).unwrap()
}

#[test]
fn every_subcommand_has_one_short_line_in_one_group() {
    let printed = help("--help");
    for command in clicktally_program::command().get_subcommands() {
        let start = format!("  {} ", command.get_name());
        let lines: Vec<&str> = printed.lines().filter(|line| line.starts_with(&start)).collect();
        assert_eq!(lines.len(), 1, "name{start}once in GROUPS of node/program/src/help.rs");
        assert!(lines[0].chars().count() <= 100, "shorten the first sentence: {}", lines[0]);
    }
}

#[test]
fn own_options_come_before_those_of_the_installation_and_the_global_ones() {
    for (line, last_own) in
        [("campaign create -h", "--effective-from <"), ("billing run -h", "--by-sql"), ("load -h", "--speed <")]
    {
        let printed = help(line);
        let places = [last_own, "\nInstallation:", "\nGlobal options:", "--output <", "-h, --help"];
        assert!(places.map(|text| printed.find(text).expect(text)).is_sorted(), "{printed}");
    }
}
