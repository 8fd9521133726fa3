//! `docs/reference/commands.md` follows from the declarations of the subcommands.

use clap::{Arg, Command};
use clicktally_program::help::{GLOBAL_HEADING, GROUPS, INSTALLATION_HEADING};

use crate::project::require_generated;

/// The generated part of the page begins below this line.
const COMMANDS: &str = "<!-- Generated from the texts of --help: see docs/internals/testing.md. -->\n";

/// A text of the help as one line of Markdown.
fn markdown(text: Option<impl ToString>) -> String {
    let text = text.map(|text| text.to_string()).unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ");
    let escaped = |(place, part): (usize, &str)| match place % 2 {
        0 => part.replace('<', "\\<").replace('*', "\\*").replace('$', "\\$"),
        _ => part.to_owned(),
    };
    let end = if text.is_empty() || text.ends_with('.') { "" } else { "." };
    text.split('`').enumerate().map(escaped).collect::<Vec<_>>().join("`").replace('|', "\\|") + end
}

fn row(option: &Arg) -> String {
    let mut meaning = vec![markdown(option.get_long_help().or(option.get_help()))];
    if option.get_action().takes_values() {
        let choices: Vec<String> =
            option.get_possible_values().iter().map(|one| format!("`{}`", one.get_name())).collect();
        meaning.extend((!choices.is_empty()).then(|| format!("One of {}.", choices.join(", "))));
        let defaults: Vec<_> = option.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
        let is_shown = !defaults.concat().is_empty() && !option.is_hide_default_value_set();
        meaning.extend(is_shown.then(|| format!("Default: `{}`.", defaults.join(","))));
    }
    meaning.extend(option.get_env().map(|name| format!("Variable: `{}`.", name.display())));
    let meaning = meaning.join(" ");
    if meaning.is_empty() && option.is_positional() {
        return String::new();
    }
    assert!(!meaning.is_empty(), "{option} has no description");
    format!("| `{}` | {} |\n", option.to_string().replace('|', "\\|"), meaning.trim())
}

fn table<'a>(options: impl Iterator<Item = &'a Arg>) -> String {
    let rows: String = options.map(row).collect();
    if rows.is_empty() { rows } else { format!("\n| option | meaning |\n|---|---|\n{rows}") }
}

fn section(command: &Command, path: &str) -> String {
    let level = if path.contains(' ') { "####" } else { "###" };
    let mut text = format!("\n{level} `{path}`\n\n{}\n", markdown(command.get_long_about().or(command.get_about())));
    if !command.is_subcommand_required_set() {
        let usage = command.clone().render_usage().to_string().replace("Usage: ", "").replace("\n       ", "\n");
        text += &format!("\n```text\n{usage}\n```\n");
        let shown = command.get_arguments().filter(|option| !option.is_hide_set());
        let under = |heading| move |option: &&Arg| option.get_help_heading() == Some(heading);
        let (shared, own): (Vec<&Arg>, Vec<&Arg>) =
            shown.filter(|option| !under(GLOBAL_HEADING)(option)).partition(under(INSTALLATION_HEADING));
        text += &table(own.into_iter());
        let mut names: Vec<String> =
            shared.iter().filter_map(|option| Some(format!("`--{}`", option.get_long()?))).collect();
        names.sort();
        if !names.is_empty() {
            text += &format!("\n[Installation](#name-the-installation): {}.\n", names.join(", "));
        }
    }
    if let Some(after) = command.get_after_help().map(ToString::to_string) {
        text += &match after.strip_prefix("Example:\n  ") {
            Some(examples) => format!("\nExample:\n\n```sh\n{}\n```\n", examples.replace("\n  ", "\n")),
            None => format!("\n```text\n{after}\n```\n"),
        };
    }
    for inner in command.get_subcommands().filter(|inner| inner.get_name() != "help" && !inner.is_hide_set()) {
        text += &section(inner, &format!("{path} {}", inner.get_name()));
    }
    text
}

#[test]
fn the_reference_page_has_every_subcommand_with_its_options_and_no_other() {
    let mut program = clicktally_program::command();
    program.build();
    let mut page = "\n## All commands\n\n| task | commands |\n|---|---|\n".to_owned();
    for (task, names) in GROUPS {
        let links: Vec<String> = names.iter().map(|name| format!("[`{name}`](#{name})")).collect();
        page += &format!("| {task} | {} |\n", links.join(", "));
    }
    page += &format!("\nEvery command takes these options:\n{}", table(program.get_arguments()));
    for (task, names) in GROUPS {
        page += &format!("\n## {task}\n");
        page.extend(names.iter().map(|name| section(program.find_subcommand(name).unwrap(), name)));
    }
    require_generated("docs/reference/commands.md", COMMANDS, &page);
}
