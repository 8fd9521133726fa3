//! The layout of `--help`: subcommands by task, and a command's own options before those that commands share.

use std::fmt::Write;

use clap::{Arg, ArgAction, Command};

/// The subcommands by task. Everyday tasks come first.
pub const GROUPS: [(&str, &[&str]); 7] = [
    ("Everyday", &["up", "campaign", "budget", "report", "billing", "account", "link", "doctor"]),
    ("Bring data in", &["watch", "import", "catalog", "conversions", "impressions"]),
    ("Analyse", &["query", "trace", "publishers", "attribution", "fraud", "anomaly"]),
    ("Correct and prove", &["recalc", "quarantine", "audit", "privacy"]),
    ("Set up", &["config", "access", "node", "completions"]),
    ("Operate", &["cluster", "region", "backup", "restore", "archive"]),
    ("Test", &["load", "bench", "chaos"]),
];

pub const INSTALLATION_HEADING: &str = "Installation";
const INSTALLATION_OPTIONS: [&str; 5] = ["config", "url", "token", "token-file", "client-certificate"];
pub const GLOBAL_HEADING: &str = "Global options";

pub(crate) fn arranged(program: Command) -> Command {
    // clap would list its own two flags among each command's own options.
    let flag = |name, letter| Arg::new(name).long(name).short(letter).global(true);
    let program = program
        .disable_help_flag(true)
        .disable_version_flag(true)
        .arg(flag("help", 'h').action(ArgAction::Help).help("Prints the help; -h prints a summary"))
        .arg(flag("version", 'V').action(ArgAction::Version).help("Prints the version"))
        .mut_args(|option| option.help_heading(GLOBAL_HEADING))
        .mut_subcommands(arranged_subcommand);
    let template = template_of(&program);
    program.help_template(template)
}

fn arranged_subcommand(mut command: Command) -> Command {
    // A list of subcommands shows only the first sentence of each.
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    if let Some((first, _)) = about.split_once(". ") {
        let whole = command.get_long_about().map_or_else(|| about.clone(), ToString::to_string);
        command = command.about(first.to_owned()).long_about(whole);
    }
    for (place, name) in INSTALLATION_OPTIONS.into_iter().enumerate() {
        let id = command.get_arguments().find(|option| option.get_long() == Some(name)).map(Arg::get_id).cloned();
        if let Some(id) = id {
            // `mut_arg` also moves the option to the end, and so its heading behind the command's own headings.
            command = command.mut_arg(id, |option| option.help_heading(INSTALLATION_HEADING).display_order(place));
        }
    }
    command.mut_subcommands(arranged_subcommand)
}

/// clap has only one list of subcommands, so the groups are text in the template.
fn template_of(program: &Command) -> String {
    let (header, literal) = (program.get_styles().get_header(), program.get_styles().get_literal());
    let mut text = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (task, names) in GROUPS {
        let _ = writeln!(text, "\n{header}{task}:{header:#}");
        // A build may lack `up`, `bench` and `chaos`.
        for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(text, "  {literal}{:<12}{literal:#} {about}", command.get_name());
        }
    }
    format!(
        "{text}\n{header}{GLOBAL_HEADING}:{header:#}\n{{options}}\n\n\
         Commands find their installation by a node's configuration file: --config, or CLICKTALLY_CONFIG.\n\
         `clicktally COMMAND --help` explains a command."
    )
}
